package h2

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/internal/codec/stream"

	"golang.org/x/net/http2"
)

const testBudget = 16 << 20

// withBudget runs test with a memory budget of the given size, and checks that all memory is
// released afterwards.
func withBudget(t *testing.T, limit int64, test func(t *testing.T, b *stream.Budget)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := new(stream.Budget)
		b.SetLimit(limit)
		t.Cleanup(func() {
			if used, queued, accounts := b.Usage(); used != 0 || queued != 0 || accounts != 0 {
				t.Errorf("at the end: %d used, %d queued, %d accounts", used, queued, accounts)
			}
		})
		test(t, b)
	})
}

// uploader is a client that sends as much body data as HTTP/2 flow control allows.
type uploader struct {
	*client
	roundTrip     time.Duration
	connWindow    int
	initialWindow int
	streams       []*upload // indexed by stream ID / 2
	sent          int       // body bytes
	chunk         []byte
}

type upload struct {
	window, remaining int
	answered, refused bool
}

// newUploader returns a client that has not seen the server's SETTINGS.
func newUploader(t *testing.T, a *stream.Account, serve func(*Stream)) *uploader {
	return &uploader{
		client: connect(t, a, serve), connWindow: initialWindow, initialWindow: initialWindow,
		chunk: make([]byte, maxFrameSize),
	}
}

// open starts n requests with bodies of the given size. If size is 0, the requests are GETs.
func (u *uploader) open(n, size int, headers ...string) (last *upload) {
	for range n {
		id := uint32(2*len(u.streams) + 1)
		if size == 0 {
			u.get(id, headers...)
		} else {
			u.post(id, headers...)
		}
		last = &upload{window: u.initialWindow, remaining: size}
		u.streams = append(u.streams, last)
	}
	return last
}

// send writes as much data as the flow-control windows allow, and returns the number of bytes.
func (u *uploader) send() (total int) {
	for i, s := range u.streams {
		for n := 0; ; total += n {
			n = min(s.window, s.remaining, u.connWindow, maxFrameSize)
			if n <= 0 {
				break
			}
			s.window, s.remaining, u.connWindow = s.window-n, s.remaining-n, u.connWindow-n
			_ = u.WriteData(uint32(2*i+1), s.remaining == 0, u.chunk[:n])
			if !u.isClosed() { // let the handler keep up, as with a real network
				_, _ = u.unsent.WriteTo(u.to)
			}
		}
	}
	_, _ = u.unsent.WriteTo(u.to)
	u.sent += total
	return total
}

// receive waits for one round trip, processes the server's frames, and reports whether there were
// any.
func (u *uploader) receive() (got bool) {
	synctest.Sleep(u.roundTrip)
	u.wire.mu.Lock()
	defer u.wire.mu.Unlock()
	for ; u.wire.out.Len() > 0; got = true {
		f, err := u.ReadFrame()
		if err != nil {
			u.t.Fatal(err)
		}
		id := f.Header().StreamID
		switch f := f.(type) {
		case *http2.SettingsFrame:
			if v, ok := f.Value(http2.SettingInitialWindowSize); ok {
				for _, s := range u.streams {
					s.window += int(v) - u.initialWindow
				}
				u.initialWindow = int(v)
			}
			if !f.IsAck() {
				_ = u.WriteSettingsAck()
			}
		case *http2.WindowUpdateFrame:
			if id == 0 {
				u.connWindow += int(f.Increment)
			} else {
				u.streams[id/2].window += int(f.Increment)
			}
		case *http2.MetaHeadersFrame:
			u.streams[id/2].answered = true
		case *http2.RSTStreamFrame:
			if f.ErrCode != http2.ErrCodeRefusedStream {
				u.t.Fatalf("stream %d was reset: %v", id, f.ErrCode)
			}
			u.streams[id/2].refused, u.streams[id/2].remaining = true, 0
		}
	}
	return got
}

// settle runs rounds in which all clients send and then receive, until no client makes progress.
func settle(clients ...*uploader) {
	for round, busy := 0, true; busy && round < 10_000; round++ {
		busy = false
		for _, u := range clients {
			busy = u.send() > 0 || busy
		}
		for _, u := range clients {
			busy = u.receive() || busy
		}
	}
}

func countUploads(clients ...*uploader) (answered, refused int) {
	for _, u := range clients {
		for _, s := range u.streams {
			if s.answered {
				answered++
			} else if s.refused {
				refused++
			}
		}
	}
	return answered, refused
}

func readAndAnswer(s *Stream) {
	if _, err := io.Copy(io.Discard, s); err == nil {
		_ = s.WriteHeader(200, nil)
		_ = s.Finish(nil)
	}
}

// stallUploads returns a handler that answers GETs at once, but does not read the body of any other
// request until resume is closed.
func stallUploads(resume chan struct{}) func(*Stream) {
	return func(s *Stream) {
		if !s.noBody {
			gone := make(chan struct{})
			s.OnAbort(func() { close(gone) })
			select {
			case <-gone:
			case <-resume:
			}
		}
		readAndAnswer(s)
	}
}

// Uploads must stay within the memory budget, even if clients start to send before they have
// received the server's SETTINGS.
func TestFlowControlKeepsUploadsWithinBudget(t *testing.T) {
	for name, headers := range map[string][]string{
		"with length":    {"content-length", "70000"},
		"without length": nil,
		"gRPC":           {"content-type", "application/grpc"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withBudget(t, testBudget, func(t *testing.T, b *stream.Budget) {
				const conns, streams = 6, 100
				resume := make(chan struct{})
				var hog []*uploader
				for range conns {
					hog = append(hog, newUploader(t, b.Open(1), stallUploads(resume)))
					hog[len(hog)-1].open(streams, 70_000, headers...)
				}
				settle(hog...)
				held := 0
				for _, u := range hog {
					held += u.sent
				}
				if used, _, _ := b.Usage(); held > testBudget*3/4 || used > testBudget || b.Delayed() == 0 {
					t.Errorf("%d bytes were sent, %d charged, %d streams delayed", held, used, b.Delayed())
				}

				hog[0].open(1, 0)
				other := newUploader(t, b.Open(2), readAndAnswer)
				other.open(8, 200_000)
				other.open(20, 0)
				settle(hog[0], other)
				if answered, _ := countUploads(hog[0], other); answered != 29 {
					t.Errorf("%d of 29 other requests were answered", answered)
				}

				close(resume)
				settle(hog...)
				if answered, refused := countUploads(hog...); answered != conns*streams+1 {
					t.Errorf("in the end %d requests were answered and %d refused", answered, refused)
				}
				time.Sleep(2 * minThrottleTime)
				settle(hog...)
				if hog[0].initialWindow != initialWindow {
					t.Errorf("the initial window stays at %d", hog[0].initialWindow)
				}
			})
		})
	}
}

func TestEveryConnectionProgressesWithoutBudget(t *testing.T) {
	withBudget(t, 1, func(t *testing.T, b *stream.Budget) {
		u := newUploader(t, b.Open(1), readAndAnswer)
		u.open(5, 300_000)
		u.open(5, 100_000, "content-type", "application/grpc")
		u.open(10, 0)
		settle(u)
		if answered, refused := countUploads(u); answered != 20 {
			t.Errorf("%d of 20 requests were answered and %d refused", answered, refused)
		}
	})
}

func TestIdleConnectionsUseNoBudget(t *testing.T) {
	withBudget(t, testBudget, func(t *testing.T, b *stream.Budget) {
		for client := range uint64(100) {
			u := newUploader(t, b.Open(client%2), func(s *Stream) {
				if s.noBody {
					waitForDisconnect(s) // an event stream
				}
				readAndAnswer(s)
			})
			u.open(1, 80_000)
			u.open(1, 0)
			settle(u)
		}
		if used, _, _ := b.Usage(); used != 0 || b.Delayed() != 0 {
			t.Errorf("%d bytes are charged, and %d streams were delayed", used, b.Delayed())
		}
	})
}

func TestQueuedStreamsStartWhenAnotherConnectionFreesMemory(t *testing.T) {
	withBudget(t, testBudget, func(t *testing.T, b *stream.Budget) {
		var running atomic.Int64
		first := newUploader(t, b.Open(1), waitForDisconnect)
		second := newUploader(t, b.Open(1), func(s *Stream) { running.Add(1); waitForDisconnect(s) })
		first.open(100, 1<<20)
		settle(first)
		second.open(10, 1<<20)
		settle(second)
		if running.Load() != 1 {
			t.Errorf("%d streams run, want 1", running.Load())
		}
		_ = first.to.Close()
		time.Sleep(2 * admissionInterval)
		settle(second)
		if running.Load() != 10 {
			t.Errorf("%d streams run, want 10", running.Load())
		}
	})
}

func TestQueuedStreamsAreRefusedAfterTimeout(t *testing.T) {
	withBudget(t, 1, func(t *testing.T, b *stream.Budget) {
		u := newUploader(t, b.Open(1), waitForDisconnect)
		u.open(3, 1<<20)
		settle(u)
		for _, want := range []int{0, 2} {
			time.Sleep(testLimits.StallTimeout * 2 / 3)
			settle(u)
			if _, refused := countUploads(u); refused != want {
				t.Errorf("%d streams were refused, want %d", refused, want)
			}
		}
	})
}

func TestClientThatIgnoresThrottleIsRefused(t *testing.T) {
	withBudget(t, 4<<20, func(t *testing.T, b *stream.Budget) {
		c := connect(t, b.Open(1), waitForDisconnect)
		for i := range uint32(200) {
			c.post(2*i + 1)
			c.upload(2*i+1, initialWindow)
		}
		got := c.readFrames()
		used, queued, _ := b.Usage()
		if total := used + queued; total > 4<<20 || !strings.Contains(got, "REFUSED_STREAM") {
			t.Errorf("%d bytes are charged; frames: %.300s", total, got)
		}
	})
}

func TestWindowGrowsWithRoundTrip(t *testing.T) {
	slowly := func(s *Stream) {
		for buf := make([]byte, maxFrameSize); ; time.Sleep(20 * time.Millisecond) {
			if _, err := s.Read(buf); err != nil {
				return
			}
		}
	}
	for _, tc := range []struct {
		name      string
		budget    int64
		roundTrip time.Duration
		serve     func(*Stream)
		min, max  int // bytes in flight
	}{
		{"long", 1 << 30, 100 * time.Millisecond, readAndAnswer, 6 << 20, maxStreamWindow},
		{"long, 128 MiB of memory", 48 << 20, 100 * time.Millisecond, readAndAnswer, 4 << 20, maxStreamWindow},
		{"long, small budget", 3 << 20, 100 * time.Millisecond, readAndAnswer, 512 << 10, 1<<20 + initialWindow},
		{"long, slow member", 1 << 30, 100 * time.Millisecond, slowly, 0, shortStreamWindow},
		{"short", 1 << 30, 0, readAndAnswer, 512 << 10, shortStreamWindow},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			withBudget(t, tc.budget, func(t *testing.T, b *stream.Budget) {
				u := newUploader(t, b.Open(1), tc.serve)
				u.roundTrip = tc.roundTrip
				u.open(1, 1<<30)
				var inFlight []int
				for range 7 {
					inFlight = append(inFlight, u.send())
					u.receive()
				}
				t.Log("bytes per round trip:", fmt.Sprint(inFlight))
				if last := inFlight[len(inFlight)-1]; last < tc.min || last > tc.max {
					t.Errorf("%d bytes are in flight, want %d to %d", last, tc.min, tc.max)
				}
				_ = u.to.Close()
				time.Sleep(time.Second)
			})
		})
	}
}

func TestGrownWindowShrinksWhenMemoryIsShort(t *testing.T) {
	withBudget(t, testBudget, func(t *testing.T, b *stream.Budget) {
		u := newUploader(t, b.Open(1), readAndAnswer)
		u.open(1, 1<<30)
		rounds := func(n int) (inFlight int) {
			for range n {
				inFlight = u.send()
				u.receive()
			}
			return inFlight
		}
		before := rounds(5)
		b.SetLimit(256 << 10)
		if after := rounds(12); after == 0 || after > before/4 {
			t.Errorf("%d bytes were in flight, and then %d", before, after)
		}
	})
}

func TestStalledSince(t *testing.T) {
	streams := make(chan *Stream, 2)
	withClient(t, func(s *Stream) {
		streams <- s
		_ = respondText(s, strings.Repeat("x", 1<<20))
	}, func(c *client) {
		c.setWindow(1 << 20)
		c.get(1, "priority", "u=0")
		c.readFrames()
		c.get(3)
		c.readFrames()
		<-streams
		behind := <-streams
		for _, step := range []struct {
			window uint32
			want   time.Duration
		}{{maxFrameSize, 0}, {1, time.Second}, {1, 2 * time.Second}, {maxFrameSize, 0}} {
			time.Sleep(time.Second)
			_ = c.WriteWindowUpdate(0, step.window)
			c.readFrames()
			if got := time.Since(behind.StalledSince()); got != step.want {
				t.Errorf("after a window of %d: stalled for %v, want %v", step.window, got, step.want)
			}
		}
	})
}
