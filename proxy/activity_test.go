package proxy

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// respondAfterDelay returns a handler that responds after 100 ms with a body of the given size. The
// response has a Content-Length if the parameter length is true, and is chunked otherwise.
func respondAfterDelay(size int, length bool) http.HandlerFunc {
	body := strings.Repeat("x", size)
	return func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(100 * time.Millisecond)
		if length {
			w.Header().Set("Content-Length", strconv.Itoa(size))
		}
		_, _ = io.WriteString(w, body)
	}
}

// readSlowly reads a body in pieces, and takes 300 ms in total.
func readSlowly(t *testing.T, body io.Reader, size int) {
	t.Helper()
	for range 30 {
		time.Sleep(10 * time.Millisecond)
		if _, err := io.CopyN(io.Discard, body, int64(size/30)); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = io.Copy(io.Discard, body)
	synctest.Wait()
}

// An origin that takes 100 ms per request must be measured at 10 requests per second, however
// slowly the client reads the response.
func TestSlowClientsDoNotCountAsOriginLoad(t *testing.T) {
	const size = 3 << 20
	check := func(t *testing.T, what string, m *admit.Meter) {
		t.Helper()
		if mu := m.Load(time.Now()).Mu; mu < 9.5 || mu > 11.5 {
			t.Errorf("%s: got a service rate of %v requests per second per slot, want about 10", what, mu)
		}
	}
	for _, length := range []bool{false, true} {
		inLab(t, func(t *testing.T, l *lab) {
			_, member := startTwoAgents(l)
			l.serve("127.0.0.1:8081", respondAfterDelay(size, length))
			own := newTestOrigin("web", "127.0.0.1:8081")
			member.SetSite(&Settings{Origins: []*Origin{own}})
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			readSlowly(t, res.Body, size)
			check(t, "over a hop", own.Meter)
			wantServerTime(t, l.outcome(), 100*time.Millisecond)
		})
		inHTTP2(t, respondAfterDelay(size, length), func(t *testing.T, l *lab, tr *http.Transport) {
			tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
			res, err := tr.RoundTrip(newRequest(t, "GET", "/", nil))
			if err != nil {
				t.Fatal(err)
			}
			readSlowly(t, res.Body, size)
			check(t, "in HTTP/2", l.handler["front"].site.Load().Origins[0].Meter)
			wantServerTime(t, l.outcome(), 100*time.Millisecond)
		})
	}
}

func wantServerTime(t *testing.T, o *Outcome, want time.Duration) {
	t.Helper()
	if (o.ServerTime - want).Abs() > want/5 {
		t.Errorf("the server's time is %v of %v, want about %v", o.ServerTime, o.Took, want)
	}
}

// The time that an origin takes to write a response body must count toward its load.
func TestSlowOriginsCountAsLoad(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for range 10 {
				_, _ = io.WriteString(w, strings.Repeat("x", 10<<10))
				time.Sleep(50 * time.Millisecond)
			}
		}))
		own := newTestOrigin("web", localOriginAddr)
		l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{own}})
		l.get("/")
		synctest.Wait()
		if mu := own.Meter.Load(time.Now()).Mu; mu < 1.9 || mu > 2.3 {
			t.Errorf("got a service rate of %v requests per second per slot, want about 2", mu)
		}
		wantServerTime(t, l.outcome(), 500*time.Millisecond)
	})
}

// A slow reader must not count as origin load over real sockets, where the kernel buffers and
// splices data. To simulate the stall, the test advances the handler's clock by one minute.
func TestSlowReadersOverTCP(t *testing.T) {
	skipUnlessFullSuite(t)
	const size = 64 << 20
	for what, head := range map[string]string{
		"by splice": "HTTP/1.1 200 X\r\nContent-Length: " + strconv.Itoa(size) + "\r\n\r\n",
		"by copy":   "HTTP/1.1 200 X\r\n\r\n",
	} {
		start := time.Now()
		var later atomic.Int64
		stuck := make(chan struct{})
		server := listenLoopback(t, func(c net.Conn) {
			_, _ = http.ReadRequest(bufio.NewReader(c))
			_, _ = io.WriteString(c, head)
			part := make([]byte, 1<<20)
			for sent := 0; sent < size; {
				_ = c.SetWriteDeadline(time.Now().Add(500 * time.Millisecond))
				n, err := c.Write(part[:min(len(part), size-sent)])
				sent += n
				if errors.Is(err, os.ErrDeadlineExceeded) && later.Load() == 0 {
					later.Store(int64(time.Minute))
					close(stuck)
				} else if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
					return
				}
			}
		})
		own := &Origin{Farm: "web", URL: mustURL("http://" + server.Addr().String()), Meter: admit.NewMeter(4, start)}
		snap := node.NewSnapshot(node.Parts{Taken: start, Live: node.NewLiveSet()})
		h := New(Config{
			Snapshot: func() *node.Snapshot { return snap },
			Now:      func() time.Time { return time.Now().Add(time.Duration(later.Load())) },
		}, &Settings{Origins: []*Origin{own}, ClientIdle: time.Hour})
		ln := serveLoopback(t, h)
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		<-stuck
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		if n := readMeter(own.Meter, h.cfg.Now()).InFlight; n != 1 {
			t.Errorf("%s: got %v requests in flight, want 1", what, n)
		}
		if n, err := io.Copy(io.Discard, res.Body); n != size || err != nil {
			t.Errorf("%s: %d bytes, %v", what, n, err)
		}
		_ = c.Close()
		if err := h.Drain(t.Context()); err != nil {
			t.Error(err)
		}
		if mu := own.Meter.Load(h.cfg.Now()).Mu; mu < 1/max(1, time.Since(start).Seconds()) {
			t.Errorf("%s: got a service rate of %v requests per second: the stalled minute counted as work", what, mu)
		}
	}
}

// serveLoopback serves clients on loopback until the test ends.
func serveLoopback(t *testing.T, h *Proxy) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(ServerConfig{})
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close(); <-done; h.pools.CloseIdle() })
	return ln
}

func readMeter(m *admit.Meter, now time.Time) (s node.Service) {
	m.Read(&s, now)
	return s
}
