package proxy

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"

	hosts "backhand/gossip/gossiptest/lab"
)

func TestHTTP3WithMinimalMTU(t *testing.T) {
	for family, headers := range map[string]int{"IPv4": 20 + 8, "IPv6": 40 + 8} {
		inHTTP3(t, serveTransfers, nil, func(t *testing.T, l *http3Lab) {
			l.udp.drop.Store(new(func(p memPacket) bool { return headers+len(p.data) > 1280 }))
			conn, _, err := l.dialFrom(t.Context(), clientAddr, &quic.Config{InitialPacketSize: 1200})
			if err != nil {
				t.Fatalf("%s: %v", family, err)
			}
			if _, got := fetch(http3Client(conn), l.request("GET", "/download?50000", nil)); len(got) != 50000 {
				t.Errorf("%s: received %d bytes", family, len(got))
			}
		})
	}
}

// Like Chromium, this client reads the response only after it has sent the whole request.
func TestHTTP3DiscardsRefusedUpload(t *testing.T) {
	overLink(t, distantLink, 3, func(t *testing.T, c *linkClient) {
		for want, headers := range map[string][]byte{
			"403": http3Request("POST", "/refuse"),
			"413": http3Request("POST", "/", "content-length", "1000000000"),
			"431": http3Request("POST", "/", "cookie", strings.Repeat("x", 200_000)),
		} {
			if got := readStatus(c.sendFrames(c.dial(), headers, http3Frame(0, make([]byte, 500_000)))); got != want {
				t.Errorf("status %s, want %s", got, want)
			}
		}
		for _, tc := range []struct {
			length      string
			pause, want time.Duration
		}{
			{"1000000", time.Minute, lingerIdleTimeout},
			{"1000000", time.Second, lingerTotalTimeout},
			{"200000", time.Second, 5 * time.Minute}, // it could have ended in time, but goes on
		} {
			str, start := c.sendFrames(c.dial(), http3Request("POST", "/refuse", "content-length", tc.length)), time.Now()
			for i := 0; i < 400 && str.Context().Err() == nil; i++ {
				_, _ = str.Write(http3Frame(0, make([]byte, 1000)))
				select {
				case <-time.After(tc.pause):
				case <-str.Context().Done():
				}
			}
			if got := time.Since(start); got < tc.want || got > tc.want+time.Second {
				t.Errorf("%s bytes with pauses of %v: stopped after %v, want %v", tc.length, tc.pause, got, tc.want)
			}
		}
	})
}

func TestHTTP3PriorityUpdate(t *testing.T) {
	for _, isEarly := range []bool{true, false} {
		overLink(t, narrowLink, 3, func(t *testing.T, c *linkClient) {
			conn := c.dial()
			control, _ := conn.OpenUniStream()
			update := func() {
				_, _ = control.Write(append([]byte{0, 4, 0}, http3Frame(0xf0700, append(quicvarint.Append(nil, 4), "u=1"...))...))
			}
			if isEarly {
				update()
				time.Sleep(time.Second)
			} else {
				time.AfterFunc(time.Second/2, update)
			}
			ended := make(chan quic.StreamID)
			for _, priority := range []string{"u=3", "u=5"} {
				str := c.sendFrames(conn, http3Request("GET", "/download?150000", "priority", priority))
				_ = str.Close()
				go func() {
					_, _ = io.Copy(io.Discard, str)
					ended <- str.StreamID()
				}()
			}
			if first, second := <-ended, <-ended; first != 4 {
				t.Errorf("early update %t: stream %d ended before %d", isEarly, first, second)
			}
		})
	}
}

// Uploads reach full speed, and then their member stops reading. This test also notices if a new
// version of quic-go enlarges windows sooner.
func TestHTTP3WindowsStayWithinBudget(t *testing.T) {
	hosts.Long(t)
	overLink(t, fastLink, 3, func(t *testing.T, c *linkClient) {
		const budget, uploads, accepted = 8 << 20, 12, 1 << 20
		c.front.SetRoom(Room{StreamMemory: budget})
		var body blankBody
		var wg sync.WaitGroup
		for i := range uploads {
			conn, _, err := c.dialFrom(t.Context(), fmt.Sprint("192.0.2.", 100+i), nil)
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				time.Sleep(time.Second) // all connections open while memory is plentiful
				_, _ = fetch(http3Client(conn), c.request("POST", fmt.Sprint("/pause?", accepted), &body))
				_ = conn.CloseWithError(0, "")
			})
		}
		time.Sleep(10 * time.Second)
		charged, _, _ := c.front.connLimiter.streams.Usage()
		if unread := body.read.Load() - uploads*accepted; unread < 0 || unread > charged+uploads*128<<10 || charged > budget {
			t.Errorf("%d bytes are unread and %d are charged, with a budget of %d", unread, charged, budget)
		}
		wg.Wait()
		time.Sleep(time.Second)
		if running, queued, _ := c.front.connLimiter.streams.Usage(); running != 0 || queued != 0 {
			t.Errorf("%d and %d bytes remain charged", running, queued)
		}
	})
}

// With enough memory, only slow start limits an upload. When its member stops reading, its full
// window must not block other requests.
func TestHTTP3UploadWithPlentifulMemory(t *testing.T) {
	hosts.Long(t)
	overLink(t, fastLink, 3, func(t *testing.T, c *linkClient) {
		const accepted = 12 << 20
		c.front.SetRoom(Room{StreamMemory: 96 << 20})
		conn := c.dial()
		c.transport = http3Client(conn)
		var body blankBody
		go fetch(c.transport, c.request("POST", fmt.Sprint("/pause?", accepted), &body))
		time.Sleep(14 * fastLink.roundTrip)
		if body.read.Load() < accepted {
			t.Errorf("%d bytes were sent in 14 round trips", body.read.Load())
		}
		time.Sleep(5 * time.Second)
		if body.read.Load() < accepted+4<<20 {
			t.Errorf("the window holds only %d bytes", body.read.Load()-accepted)
		}
		if took := c.upload(60_000); took >= 2*fastLink.roundTrip {
			t.Errorf("a short upload beside a stalled one took %v", took)
		}
		_ = conn.CloseWithError(0, "")
		time.Sleep(time.Minute)
	})
}

// These responses wait for their turns for longer than the stall timeout, and must not be reset.
func TestHTTP3WaitingForUrgentResponsesIsNoStall(t *testing.T) {
	overLink(t, narrowLink, 3, func(t *testing.T, c *linkClient) {
		var wg sync.WaitGroup
		defer wg.Wait()
		for range 8 {
			wg.Go(func() { c.download(t.Context(), 300_000, "u=1") })
			time.Sleep(7 * time.Millisecond)
		}
		for range 30 {
			wg.Go(func() { c.download(t.Context(), 40_000, "u=5") })
		}
	})
}
