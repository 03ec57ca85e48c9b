package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// refuseAsAgent simulates an agent that refuses every request at once, without reading the body.
func refuseAsAgent(w http.ResponseWriter, _ *http.Request) {
	_ = http.NewResponseController(w).EnableFullDuplex()
	w.Header().Set("Backhand-Refused", "busy")
	w.Header().Set("Connection", "close")
	w.WriteHeader(503)
}

const pausingPost = "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n3\r\nabc\r\n"

// If a member's agent refuses a request, the front reacts even while the client has paused in the
// middle of the request body.
func TestRefusalWhileTheClientPauses(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		for i, name := range []string{"one", "two", "three"} {
			l.addNode(name, fmt.Sprintf("10.0.0.%d:80", 2+i), "web")
		}
		l.serve("10.0.0.2:80", http.HandlerFunc(refuseAsAgent))
		l.serve("10.0.0.3:80", http.HandlerFunc(refuseAsAgent))
		l.serve("10.0.0.4:80", http.HandlerFunc(echo))
		l.serveAgent("front", frontAddr, l.webSite("order one two three"))
		c := l.conn(clientAddr, frontAddr)
		write(t, c, pausingPost)
		time.Sleep(time.Second) // fake time; net/http waits 50 ms for the refusing members to read the rest
		if l.net.DialCount("10.0.0.4:80") != 1 {
			t.Error("the third member was not asked while the client was silent")
		}
		write(t, c, "3\r\ndef\r\n")
		write(t, c, "0\r\nX-Sum: 42\r\n\r\n")
		got := l.read(c, "POST")
		if got.StatusCode != 200 || !strings.Contains(got.body, "\nabcdef\n") || len(echoedHeader(got.body, "X-Sum")) != 1 {
			t.Errorf("%d, the third member sees\n%s", got.StatusCode, got.body)
		}
		if o := l.outcome(); o.Refusals != 2 || o.Attempts != 1 || o.Took != time.Second || o.Err != nil {
			t.Errorf("%d refusals, %d attempts, took %v, %v", o.Refusals, o.Attempts, o.Took, o.Err)
		}
	})
}

// If a member responds without reading the request body, the client gets the response even while it
// has paused its upload.
func TestResponseWhileTheClientPauses(t *testing.T) {
	for _, tc := range []struct {
		what   string
		member http.HandlerFunc
		status int
	}{
		{"the only member refuses", refuseAsAgent, 503},
		{"the member answers without the body", func(w http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			w.Header().Set("Connection", "close")
			w.WriteHeader(413)
			_, _ = io.WriteString(w, "too much")
			_ = http.NewResponseController(w).Flush()
			time.Sleep(3 * time.Second) // the headers must not wait for the end of the body
		}, 413},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.streams = true
			l.addNode("one", "10.0.0.2:80", "web")
			l.serve("10.0.0.2:80", tc.member)
			h := l.serveAgent("front", frontAddr, l.webSite("order one"))
			c := l.conn(clientAddr, frontAddr)
			write(t, c, pausingPost)
			r, start := bufio.NewReader(c), time.Now()
			res, err := http.ReadResponse(r, nil)
			if err != nil || res.StatusCode != tc.status || time.Since(start) > time.Second {
				t.Fatalf("%s: %+v, %v after %v", tc.what, res, err, time.Since(start))
			}
			_, _ = io.Copy(io.Discard, res.Body)
			// The rest of the body must not be parsed as a request. If the connection stays open,
			// the next request is served.
			go func() {
				_, _ = io.WriteString(c, "3\r\ndef\r\n0\r\n\r\nGET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
			}()
			rest, _ := io.ReadAll(r)
			if next := fmt.Sprintf("HTTP/1.1 %d ", tc.status); len(rest) != 0 && !strings.HasPrefix(string(rest), next) {
				t.Errorf("%s: on the same connection follows %q", tc.what, rest)
			}
			if n := l.outcomeCount(); n > 2 || h.InFlight() != 0 {
				t.Errorf("%s: %d outcomes, %d requests in flight", tc.what, n, h.InFlight())
			}
		})
	}
}

// The front acts on the headers of an agent's refusal, even if the body of that response never
// arrives.
func TestRefusalWithoutItsBody(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("mute", "10.0.0.2:80", "web")
		l.addNode("two", "10.0.0.3:80", "web")
		l.serveConns("10.0.0.2:80", func(_ int, c net.Conn, r *bufio.Reader) {
			if _, err := http.ReadRequest(r); err != nil {
				return
			}
			_, _ = io.WriteString(c, "HTTP/1.1 503 Busy\r\nBackhand-Refused: busy\r\nContent-Length: 100\r\n\r\nso")
			_, _ = r.ReadByte()
		})
		l.serve("10.0.0.3:80", respondWithName("two"))
		l.serveAgent("front", frontAddr, l.webSite("order mute two"))
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		_ = c.SetReadDeadline(time.Now().Add(time.Hour))
		if got := l.read(c, "GET"); got.body != "two" {
			t.Errorf("got %d %q", got.StatusCode, got.body)
		}
		if o := l.outcome(); o.Took != discardTimeout || o.Refusals != 1 || o.Err != nil {
			t.Errorf("%d refusals, took %v, %v", o.Refusals, o.Took, o.Err)
		}
		if live := l.liveOf("web", "mute"); live.Refused() != 1 || live.Failed() != 0 || live.Outstanding() != 0 {
			t.Errorf("refused %d, failed %d, outstanding %d", live.Refused(), live.Failed(), live.Outstanding())
		}
	})
}

func TestSilentClients(t *testing.T) {
	for _, tc := range []struct {
		what, request string
		status        int
		reason        string
		took          time.Duration
		asked         uint64
	}{
		{"in a small body", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\n1234", 408, "slow", time.Minute, 0},
		{"in a large body", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 99999\r\n\r\n1234", 408, "slow", time.Minute, 1},
		{"in a chunked body", pausingPost, 408, "slow", time.Minute + shortBodyTimeout, 1},
		{"in a body without a route", "POST /else HTTP/1.1\r\nHost: none\r\nContent-Length: 5\r\n\r\n1234", 404, "route", 0, 0},
		{"in a body that the status page gets", "POST /backhand/ HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\n1234", 200, "status", 0, 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.streams = true
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
			l.serveAgent("front", frontAddr, &Settings{
				Routes:     l.routes(route.Route{Host: []string{"x"}, Farm: "web", Chain: l.chain()}),
				StatusPath: "/backhand/", Status: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
			})
			c, start := l.conn(clientAddr, frontAddr), time.Now()
			go func() { _, _ = io.WriteString(c, tc.request) }()
			_ = c.SetReadDeadline(start.Add(time.Hour))
			r := bufio.NewReader(c)
			res, err := http.ReadResponse(r, nil)
			if err != nil {
				t.Fatalf("%s: %v after %v", tc.what, err, time.Since(start))
			}
			_, _ = io.Copy(io.Discard, res.Body)
			if _, err := r.ReadByte(); err != io.EOF || time.Since(start) > tc.took+lingerIdleTimeout+time.Second {
				t.Errorf("%s: the connection is closed with %v after %v", tc.what, err, time.Since(start))
			}
			o, live := l.outcome(), l.liveOf("web", "p")
			if res.StatusCode != tc.status || o.Reason != tc.reason || o.Took != tc.took {
				t.Errorf("%s: %d, %q after %v (%v)", tc.what, res.StatusCode, o.Reason, o.Took, o.Err)
			}
			if live.Failed() != 0 || live.Outstanding() != 0 || live.Chosen() != tc.asked {
				t.Errorf("%s: failed %d, outstanding %d, chosen %d", tc.what, live.Failed(), live.Outstanding(), live.Chosen())
			}
		})
	}
}

// Client timeouts must not affect a client that sends slowly but steadily, a request that runs for
// a long time, or the next request on the same connection.
func TestSlowClientsAreServed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			time.Sleep(5 * time.Minute)
			if r.Context().Err() != nil {
				t.Error("the origin is told that the client is gone")
			}
			for _, part := range []string{"<", string(body), ">"} {
				_, _ = io.WriteString(w, part)
				_ = http.NewResponseController(w).Flush()
				time.Sleep(5 * time.Minute)
			}
		}))
		s := l.webSite()
		s.ResponseHead, s.KeepAlive = time.Hour, time.Hour
		l.serveAgent("front", frontAddr, s)
		c := l.conn(clientAddr, frontAddr)
		r := bufio.NewReader(c)
		for _, head := range []string{"Content-Length: 4\r\n\r\n", "Content-Length: 4\r\nExpect: 100-continue\r\n\r\n"} {
			write(t, c, "POST / HTTP/1.1\r\nHost: x\r\n"+head)
			if strings.Contains(head, "100") {
				if res, err := http.ReadResponse(r, nil); err != nil || res.StatusCode != 100 {
					t.Fatalf("got %+v, %v", res, err)
				}
			}
			for _, b := range "slow" {
				time.Sleep(50 * time.Second)
				write(t, c, string(b))
			}
			res, err := http.ReadResponse(r, nil)
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for b := make([]byte, 1); err == nil; time.Sleep(40 * time.Second) {
				var n int
				n, err = res.Body.Read(b)
				got += string(b[:n])
			}
			if got != "<slow>" || err != io.EOF || l.outcome().Err != nil {
				t.Errorf("%q, %v; outcome %v", got, err, l.outcome().Err)
			}
			time.Sleep(10 * time.Minute) // the body timeout does not run between requests
		}
		if l.outcomeCount() != 2 {
			t.Errorf("got %d outcomes", l.outcomeCount())
		}
	})
}

func TestClientThatDoesNotRead(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				_, _ = io.WriteString(w, strings.Repeat("x", 1000))
			}
		}))
		s := l.webSite()
		own := newTestOrigin("web", "127.0.0.1:8080")
		s.Origins, s.ClientIdle = []*Origin{own}, 10*time.Second
		h := l.serveAgent("front", frontAddr, s)
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		if _, err := io.ReadFull(c, make([]byte, 5000)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		o, live := l.outcome(), l.liveOf("web", "front")
		if o.Reason != "slow" || o.Status != 200 || o.Err == nil || o.Took != 10*time.Second || h.InFlight() != 0 {
			t.Errorf("outcome %d, %q, %v after %v; %d in flight", o.Status, o.Reason, o.Err, o.Took, h.InFlight())
		}
		if live.Failed() != 0 || live.Outstanding() != 0 {
			t.Errorf("failed %d, outstanding %d", live.Failed(), live.Outstanding())
		}
		var m node.Service
		own.Meter.Read(&m, time.Now())
		if m.Errors != 0 || m.InFlight != 0 {
			t.Errorf("unexpected meter reading %+v", m)
		}
	})
}

// An upgraded connection has a longer idle timeout, but still a finite one.
func TestTunnelsMayIdleForLong(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serveConns("127.0.0.1:8080", upperCaseTunnel("websocket"))
		s := l.webSite()
		s.TunnelIdle = time.Hour
		l.serveAgent("front", frontAddr, s)
		c := l.conn(clientAddr, frontAddr)
		write(t, c, webSocketRequest)
		r := bufio.NewReader(c)
		if res, err := http.ReadResponse(r, nil); err != nil || res.StatusCode != 101 {
			t.Fatalf("got %+v, %v", res, err)
		}
		readLine(t, r, "hello")
		time.Sleep(59 * time.Minute)
		write(t, c, "one\n")
		readLine(t, r, "ONE")
		time.Sleep(59 * time.Minute)
		write(t, c, "two\n")
		readLine(t, r, "TWO")
		since := time.Now()
		if _, err := r.ReadByte(); err != io.EOF || time.Since(since) != time.Hour {
			t.Errorf("the connection ends with %v after %v of silence, want an hour", err, time.Since(since))
		}
	})
}

// The front checks whether a node is alive while an idempotent request is still being uploaded to
// that node. With -race, this test detects data races between the check and the upload.
func TestNodeIsWatchedDuringUpload(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(echo))
		l.startAgentChain(2)
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
		for range 20 {
			write(t, c, "1\r\nx\r\n")
			time.Sleep(100 * time.Millisecond)
		}
		write(t, c, "0\r\n\r\n")
		if r := l.read(c, "PUT"); r.StatusCode != 200 || !strings.Contains(r.body, strings.Repeat("x", 20)) {
			t.Errorf("got %d %q", r.StatusCode, r.body)
		}
	})
}

// halfCloseListener is a listener whose connections have a CloseWrite method, like TCP connections.
// The method does not notify the peer.
type halfCloseListener struct{ net.Listener }

func (l halfCloseListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return closeWriteConn{c}, err
}

type closeWriteConn struct{ net.Conn }

func (closeWriteConn) CloseWrite() error { return nil }

// The proxy discards a request body that it does not need, either to reuse the connection or to let
// the client read the response. In both cases, one deadline limits the total time.
func TestUnwantedBody(t *testing.T) {
	for _, tc := range []struct {
		what  string
		send  func(c net.Conn) (sent int) // until the connection is closed
		took  time.Duration
		least int // bytes
	}{
		{"that pauses", func(c net.Conn) int { return 0 }, lingerIdleTimeout, 0},
		{"that trickles", func(c net.Conn) (sent int) {
			for ; ; sent++ {
				time.Sleep(time.Second / 2)
				if _, err := io.WriteString(c, "1\r\nx\r\n"); err != nil {
					return sent
				}
			}
		}, lingerTotalTimeout, 59},
		{"that does not end", func(c net.Conn) (sent int) {
			chunk := "10000\r\n" + strings.Repeat("x", 1<<16) + "\r\n"
			for ; ; sent += 1 << 16 {
				time.Sleep(50 * time.Millisecond)
				if _, err := io.WriteString(c, chunk); err != nil {
					return sent
				}
			}
		}, lingerTotalTimeout, 2 * maxDiscardBytes},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.serveConns(localOriginAddr, func(_ int, c net.Conn, r *bufio.Reader) {
					if _, err := http.ReadRequest(r); err == nil {
						_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
					}
				})
				h := l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, Routes: l.streamingRoutes()})
				const addr = "10.0.0.1:81"
				srv, ln := h.NewServer(ServerConfig{}), l.net.Listen(addr)
				go func() { _ = srv.Serve(halfCloseListener{ln}) }()
				t.Cleanup(func() { _ = srv.Close() })
				c := l.conn(clientAddr, addr)
				write(t, c, "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
				r := bufio.NewReader(c)
				if res, err := http.ReadResponse(r, nil); err != nil || res.StatusCode != 200 {
					t.Fatalf("got %+v, %v", res, err)
				}
				_, _ = io.ReadFull(r, make([]byte, 2))
				begun, sent := time.Now(), make(chan int, 1)
				go func() { sent <- tc.send(c) }()
				_, _ = r.ReadByte()
				if took := time.Since(begun); took != tc.took {
					t.Errorf("draining took %v, want %v", took, tc.took)
				}
				if n := <-sent; n < tc.least {
					t.Errorf("%d bytes were drained, want at least %d", n, tc.least)
				}
			})
		})
	}
}
