package h2

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/stream"
)

func TestRequestBodies(t *testing.T) {
	const refused = "1 400 END, 1 RST PROTOCOL_ERROR"
	for _, tc := range []struct {
		what string
		send func(c *client)
		want string
	}{
		{"a body in two frames passes", func(c *client) { c.post(1); c.data(1, false, "a"); c.data(1, true, "b") }, "1 200, 1 'ab' END"},
		{"trailers pass, announced or not", func(c *client) {
			c.post(1)
			c.data(1, false, "a")
			c.headers(1, true, "x-sum", "1")
		}, "1 200, 1 'a', 1 x-sum=1 END"},
		{"a line in a trailer is refused", func(c *client) { c.post(1); c.headers(1, true, "x", "1\r\n\r\nGET /") }, refused},
		{"a length without a body is refused", func(c *client) { c.get(1, "content-length", "5") }, refused},
		{"a short body is refused", func(c *client) { c.post(1, "content-length", "5"); c.data(1, true, "abc") }, refused},
		{"a short body ended by trailers is refused", func(c *client) { c.post(1, "content-length", "5"); c.headers(1, true, "x", "1") }, refused},
		{"an overlong body is never read in full", func(c *client) {
			c.post(1, "content-length", "3")
			c.data(1, false, "abc")
			c.wantFrames("")
			c.data(1, true, "d")
		}, "1 400, 1 'ab' END, 1 RST PROTOCOL_ERROR"},
		{"data after a length of 0 resets the stream", func(c *client) { c.post(1, "content-length", "0"); c.data(1, true, "a") }, "1 RST PROTOCOL_ERROR"},
		{"100 Continue is sent once", func(c *client) {
			c.post(1, "expect", "100-Continue")
			c.wantFrames("1 100")
			c.data(1, false, "")
			c.wantFrames("")
			c.data(1, true, "a")
		}, "1 200, 1 'a' END"},
		{"padding goes back to the window", func(c *client) {
			c.post(1)
			for range 64 {
				_ = c.WriteDataPadded(1, false, nil, make([]byte, 255))
			}
		}, "1 WINDOW 16384"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			withClient(t, echo, func(c *client) {
				tc.send(c)
				c.wantFrames(tc.want)
				c.get(3)
				c.wantFrames("3 200 END")
			})
		})
	}
}

func TestEarlyResponseEndsBodyAndIgnoresInFlightData(t *testing.T) {
	withClient(t, respondHello, func(c *client) {
		c.post(1)
		c.wantFrames("1 200, 1 'hello' END, 1 RST NO_ERROR")
		c.upload(1, initialWindow)
		c.headers(1, true, "x-sum", "1")
		c.wantFrames("")
		c.wantFaultCounts("")
	})
}

func TestDiscardedBodyIsNotBufferedOrCompleted(t *testing.T) {
	withClient(t, func(s *Stream) {
		s.DiscardBody(1 << 20)
		respondHello(s)
		if b, err := io.ReadAll(s); len(b) > 0 || err == nil {
			t.Errorf("%d bytes are read, %v", len(b), err)
		}
	}, func(c *client) {
		c.post(1)
		c.data(1, false, "a")
		c.wantFrames("1 WINDOW 1048576, 1 200, 1 'hello' END")
		c.upload(1, 1<<20)
		c.data(1, true, "")
		c.wantFrames("0 WINDOW 1") // curl 7 notices the end of its upload only when another frame arrives
		c.post(3, "content-length", "2000000")
		c.wantFrames("3 200, 3 'hello' END, 3 RST NO_ERROR")
	})
}

func TestStalledUploadsDoNotBlockOtherStreams(t *testing.T) {
	const last = 2*stream.DefaultMaxStreams - 1
	withClient(t, func(s *Stream) {
		if s.id == last {
			n, _ := io.Copy(io.Discard, s)
			_ = respondText(s, fmt.Sprint(n))
			return
		}
		_, _ = io.CopyN(io.Discard, s, 100<<10) // so that its window grows
		waitForDisconnect(s)
	}, func(c *client) {
		windows := map[uint32]int{0: maxConnWindow}
		upload := func(id uint32, most int) (sent int) {
			c.post(id)
			for windows[id] = initialWindow; ; {
				n := min(windows[id], windows[0], most-sent)
				if n == 0 {
					return sent
				}
				c.upload(id, n)
				windows[id], windows[0], sent = windows[id]-n, windows[0]-n, sent+n
				for f := range strings.SplitSeq(c.readFrames(), ", ") {
					var of uint32
					if _, err := fmt.Sscanf(f, "%d WINDOW %d", &of, &n); err == nil {
						windows[of] += n
					}
				}
			}
		}
		held := 0
		for id := uint32(1); id < last; id += 2 {
			held += upload(id, 10<<20) - 100<<10
		}
		if held < 15<<20 || held > 20<<20 {
			t.Errorf("%d bytes are held", held)
		}
		upload(last, 10<<20)
		c.data(last, true, "")
		c.wantFrames("499 200, 499 '10485760' END")
		c.data(1, false, "x")
		c.wantFrames("1 RST FLOW_CONTROL_ERROR")
	})
}

func TestLargeHeadersUseContinuationFrames(t *testing.T) {
	long := strings.Repeat("x", 40<<10)
	withClient(t, func(s *Stream) {
		_ = s.WriteHeader(204, []h1.Field{{Name: []byte("X-Long"), Value: []byte(long)}})
		_ = s.Finish(nil)
	}, func(c *client) {
		c.get(1)
		c.wantFrames("1 204 x-long=" + long + " END")
	})
}

func TestReadyResponsesAreCoalesced(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // with idle processors, the writer does not wait for other streams
	withClient(t, respondHello, func(c *client) {
		for i := range uint32(1000) {
			c.get(2*i + 1)
			if i%10 == 9 {
				c.readFrames()
			}
		}
		if c.wire.sends > 600 {
			t.Errorf("1000 responses, ten at a time, took %d rounds", c.wire.sends)
		}
	})
}

func TestMostUrgentStreamGetsWindow(t *testing.T) {
	withClient(t, func(s *Stream) {
		if s.id == 1 {
			_ = respondText(s, strings.Repeat("x", initialWindow))
		} else {
			respondHello(s)
		}
	}, func(c *client) {
		for i, priority := range []string{"", "u=5", "i", "u=1, i", "u=9", "u=7"} {
			c.get(uint32(2*i+1), "priority", priority)
			c.readFrames()
		}
		_ = c.WriteRawFrame(priorityUpdateFrame, 0, 0, []byte("\x00\x00\x00\x0bu=0"))
		for _, id := range []string{"11", "7", "5", "9", "3"} {
			_ = c.WriteWindowUpdate(0, 5)
			if got := c.readFrames(); !strings.HasPrefix(got, id+" 'hello'") {
				t.Errorf("want data of stream %s, got %q", id, got)
			}
		}
	})
}

// An urgent response arrives in pieces, between which its handler does not wait for a turn. A less
// urgent response must leave the buffer to it.
func TestUrgentStreamKeepsTheBufferBetweenWrites(t *testing.T) {
	const piece = maxQueuedBytes / 4
	urgentPieces := 0
	withClient(t, func(s *Stream) {
		if s.id == 3 {
			_ = respondText(s, strings.Repeat("x", 4*maxQueuedBytes))
			return
		}
		_ = s.WriteHeader(200, nil)
		for range 3 {
			_ = s.Write(make([]byte, piece))
			urgentPieces++
			time.Sleep(time.Second)
		}
		_ = s.Finish(nil)
	}, func(c *client) {
		c.setWindow(1 << 20)
		_ = c.WriteWindowUpdate(0, 1<<20)
		c.stopReading()
		_ = c.WritePing(false, [8]byte{})
		c.wantFrames("PING")
		c.get(1, "priority", "u=1")
		c.wantFrames("")
		c.get(3, "priority", "u=5")
		c.wantFrames("")
		time.Sleep(5 * time.Second)
		c.wantFrames("")
		if urgentPieces != 3 {
			t.Errorf("the buffer took %d of 3 urgent pieces", urgentPieces)
		}
		close(c.wire.stuck)
		if got := c.readFrames(); !strings.HasSuffix(got, "3 (16384) END") {
			t.Errorf("the other response did not end: %q", got)
		}
	})
}

func TestClosedWindow(t *testing.T) {
	for what, test := range map[string]func(c *client){
		"times out the stream": func(c *client) {
			c.wantFramesAfter(time.Minute, "1 RST CANCEL")
			c.wantFaultCounts("window 1")
		},
		"times out even if opened byte by byte": func(c *client) {
			time.Sleep(40 * time.Second)
			_ = c.WriteWindowUpdate(1, 1)
			c.wantFrames("1 'h'")
			c.wantFramesAfter(20*time.Second, "1 RST CANCEL")
		},
		"does not time out while the client sends": func(c *client) {
			for range 20 {
				c.data(1, false, "x")
				c.wantFramesAfter(50*time.Second, "")
			}
			_ = c.WriteWindowUpdate(1, 5)
			c.wantFrames("1 'hello' END, 1 RST NO_ERROR")
		},
		"holds up no other stream": func(c *client) {
			c.get(3)
			_ = c.WriteWindowUpdate(3, 5)
			c.wantFrames("3 200, 3 'hello' END")
		},
	} {
		t.Run(what, func(t *testing.T) {
			withClient(t, respondHello, func(c *client) {
				c.setWindow(0)
				c.post(1)
				c.wantFrames("1 200")
				test(c)
			})
		})
	}
}

// If a client reads nothing, a write to it must fail at its deadline, and only a little data may be
// queued in the meantime.
func TestWriteDeadlineOnBlockedConn(t *testing.T) {
	withClient(t, func(s *Stream) {
		begun := time.Now()
		s.SetWriteDeadline(begun.Add(time.Second))
		if err := respondText(s, strings.Repeat("x", 1<<20)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(begun) != time.Second {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
	}, func(c *client) {
		_ = c.WriteWindowUpdate(0, 1<<30)
		c.setWindow(1 << 30)
		c.stopReading()
		c.get(1)
		c.get(3)
		c.readFrames()
		time.Sleep(time.Minute)
		if !c.isClosed() || c.conn.bodyBytesSent > 2*(maxQueuedBytes+maxFrameSize) {
			t.Errorf("%d bytes were taken; closed: %v", c.conn.bodyBytesSent, c.isClosed())
		}
	})
}

type panicObserver struct{}

func (panicObserver) SetWriteBlocked(bool) { panic("oops") }

func TestPanicEndsOneStreamEvenWithTheMutexHeld(t *testing.T) {
	withClient(t, func(s *Stream) {
		s.SetWriteObserver(panicObserver{})
		respondHello(s)
	}, func(c *client) {
		c.setWindow(0)
		c.get(1)
		c.wantFrames("1 200, 1 RST INTERNAL_ERROR")
		if r := <-c.panics; r != "oops" {
			t.Errorf("got panic %v, want oops", r)
		}
		c.setWindow(5)
		c.get(3)
		c.wantFrames("3 200, 3 'hello' END")
	})
}

func TestStoppedWatchIsNotCalled(t *testing.T) {
	withClient(t, func(s *Stream) {
		for s.Flush() == nil {
			watching := true // unsynchronized, so that the race detector also reports a late call
			s.OnAbort(func() {
				if !watching {
					t.Error("the callback ran after stop")
				}
			})
			runtime.Gosched()
			s.OnAbort(nil)
			watching = false
		}
	}, func(c *client) {
		for id := uint32(1); id < 400; id += 2 {
			c.get(id)
			_, _ = c.unsent.WriteTo(c.to)
			_ = c.WriteRSTStream(id, http2.ErrCodeCancel)
			c.wantFrames("")
		}
	})
}
