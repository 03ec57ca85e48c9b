package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

const deadAddr = "10.0.0.66:80" // nothing listens here

func TestRefusals(t *testing.T) {
	big := strings.Repeat("x", 100<<10)
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		for i, name := range []string{"full1", "full2", "full3", "full4", "proud"} {
			addr := fmt.Sprintf("10.0.0.%d:80", 10+i)
			l.addNode(name, addr, "web")
			l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body) // read the whole body before refusing
				if name == "proud" {
					w.Header().Set("Backhand-Refused", "hop")
					w.WriteHeader(421)
					return
				}
				w.Header().Set("Backhand-Refused", "busy")
				w.WriteHeader(503)
			}))
		}
		var served atomic.Int64
		l.addNode("ok", "10.0.0.20:80", "web")
		l.serve("10.0.0.20:80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b, _ := io.ReadAll(r.Body)
			served.Add(1)
			fmt.Fprintf(w, "%s %d", r.Method, len(b))
		}))
		h := l.serveAgent("front", frontAddr, &Settings{})
		post := func(body string) string {
			return fmt.Sprintf("POST / HTTP/1.1\nHost: x\nContent-Length: %d\n\n%s", len(body), body)
		}
		chunked := func(body string) string {
			return fmt.Sprintf("POST / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n%x\n%s\n0\n\n", len(body), body)
		}
		for _, tc := range []struct {
			what, chain, request string
			status               int
			body                 string
			refusals, attempts   int
		}{
			{"a refused request is retried", "order full1 ok", post("12345"), 200, "POST 5", 1, 1},
			{"a chunked body is buffered for the retry", "order full1 full2 ok", chunked("12345"), 200, "POST 5", 2, 1},
			{"without a body", "order full1 full2 ok", rawRequest("DELETE", "/"), 200, "DELETE 0", 2, 1},
			{"refusals use up all tries", "order full1 full2 full3 ok", post("12345"), 503, "not accepting requests", 3, 0},
			{"no other member", "order full1", post("12345"), 503, "not accepting requests", 1, 0},
			{"a body that is too long", "order full1 ok", post(big), 503, "too much of the body had been sent", 1, 0},
			{"so is a long one", "order full1 ok", chunked(big), 200, "POST 102400", 1, 1},
			{"a long body to a member that accepts it", "order ok", post(big), 200, "POST 102400", 0, 1},
			{"a node that distrusts the front is skipped", "order proud ok", post("1"), 200, "POST 1", 1, 1},
			{"the only node distrusts the front", "order proud", post("1"), 502, "do not accept", 1, 0},
			{"refusing and dead members", "order dead full1 ok", post("12"), 200, "POST 2", 1, 1},
		} {
			served.Store(0)
			h.SetSite(l.webSite(tc.chain))
			got := l.send(tc.request)
			o := l.outcome()
			if got.StatusCode != tc.status || !strings.Contains(got.body, tc.body) || o.Refusals != tc.refusals || o.Attempts != tc.attempts {
				t.Errorf("%s: %d %q after %d refusals and %d attempts (%v)", tc.what, got.StatusCode, got.body, o.Refusals, o.Attempts, o.Err)
			}
			if n := served.Load(); n > 1 || (n == 1) != (tc.status == 200) {
				t.Errorf("%s: it was served %d times", tc.what, n)
			}
			if got.Header.Get("Backhand-Refused") != "" {
				t.Errorf("%s: the client received the refusal", tc.what)
			}
		}
		full := l.liveOf("web", "full1")
		if full.Failed() != 0 || full.Refused() != 8 || full.Outstanding() != 0 {
			t.Errorf("full1: got failed %d, refused %d, outstanding %d; want 0, 8, 0", full.Failed(), full.Refused(), full.Outstanding())
		}
	})
}

// The first member refuses a request with "Expect: 100-continue", and the second accepts it. The
// client must get 100 Continue only from the second.
func TestExpectContinue(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("down", "10.0.0.2:80", "web")
		l.addNode("up", "10.0.0.3:80", "web")
		l.serve("127.0.0.1:8083", http.HandlerFunc(echo))
		l.serveAgent("front", frontAddr, l.webSite("order down up"))
		down := newTestOrigin("web", "127.0.0.1:8082")
		down.Ready = func() (bool, string) { return false, "test" }
		l.serveAgent("down", "10.0.0.2:80", &Settings{Origins: []*Origin{down}})
		l.serveAgent("up", "10.0.0.3:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8083")}})
		c := l.conn(clientAddr, frontAddr)
		go func() {
			_, _ = fmt.Fprint(c, "PUT / HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n")
		}()
		r := bufio.NewReader(c)
		res, err := http.ReadResponse(r, nil)
		if err != nil || res.StatusCode != 100 {
			t.Fatalf("before the body: %+v, %v", res, err)
		}
		write(t, c, "hello")
		res, err = http.ReadResponse(r, nil)
		if err != nil || res.StatusCode != 200 {
			t.Fatalf("after the body: %+v, %v", res, err)
		}
		if b, _ := io.ReadAll(res.Body); !strings.Contains(string(b), "\nhello\n") {
			t.Errorf("the origin sees\n%s", b)
		}
		if o := l.outcome(); o.Refusals != 1 || o.Took != 0 {
			t.Errorf("%d refusals, took %v", o.Refusals, o.Took)
		}
	})
}

func TestLocalOriginDown(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.addPhysical("web", "p", "http://127.0.0.1:8081")
		l.serve("127.0.0.1:8081", respondWithName("p"))
		own := newTestOrigin("web", "127.0.0.1:8080")
		var failed int
		own.ConnectFailed = func() { failed++ }
		ready := true
		own.Ready = func() (bool, string) { return ready, "" }
		s := l.webSite("withSelf", "order front p")
		s.Origins = []*Origin{own}
		h := l.serveAgent("front", frontAddr, s)
		if got := l.send("POST / HTTP/1.1\nHost: x\nContent-Length: 2\n\nhi"); got.body != "p" || failed != 1 || l.outcome().Attempts != 2 {
			t.Errorf("POST: got %d %q after %d attempts and %d reported failures", got.StatusCode, got.body, l.outcome().Attempts, failed)
		}
		h.SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain("order front")}), Origins: s.Origins})
		if got := l.get("/"); got.StatusCode != 502 || failed != 2 || l.outcome().Attempts != 1 {
			t.Errorf("only member: got %d after %d attempts and %d reported failures", got.StatusCode, l.outcome().Attempts, failed)
		}
		h.SetSite(s)
		ready = false
		if l.get("/").body != "p" || failed != 2 || l.outcome().Attempts != 1 {
			t.Errorf("a request was sent to an origin that is down")
		}
		hopField := "Backhand-Hop: " + string(hop.Info{Sender: idOf("www1"), Farm: "web", Client: l.outcome().Client, Proto: "http"}.Append(nil))
		l.addNode("www1", "10.0.0.2:80")
		snap := l.snapshot("front")
		h.cfg.Snapshot = func() *node.Snapshot { return snap }
		for _, ready = range []bool{true, false} {
			got := l.sendTo(frontAddr, "10.0.0.2", rawRequest("POST", "/", hopField, "Content-Length: 0"))
			if got.StatusCode != 503 || got.Header.Get("Backhand-Refused") != "origin" || !strings.Contains(got.body, "web server") {
				t.Errorf("on a hop, health check result %v: got %d %q %q", ready, got.StatusCode, got.Header.Get("Backhand-Refused"), got.body)
			}
		}
		time.Sleep(time.Second)
		var m node.Service
		own.Meter.Read(&m, time.Now())
		if math.Round(m.Refusals) != 2 || math.Round(m.Errors) != 3 || m.Served != 0 {
			t.Errorf("unexpected meter reading %+v", m)
		}
	})
}

// A failed dial must mark a member as unreachable, and a successful dial must clear the mark at
// once. The connection must be reused even if the member's agent refuses the requests on it.
func TestDialResultsAreRecorded(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		h := l.serveAgent("front", frontAddr, l.webSite())
		l.get("/")
		live := l.liveOf("web", "www1")
		if !live.Unreachable(time.Now()) {
			t.Error("the member is not marked unreachable after a failed dial")
		}
		down := newTestOrigin("web", "127.0.0.1:8080")
		down.Ready = func() (bool, string) { return false, "" }
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{down}})
		before := l.net.DialCount("10.0.0.2:80")
		for range 3 {
			if got := l.get("/"); got.StatusCode != 503 {
				t.Errorf("got %d %q, want a refusal", got.StatusCode, got.body)
			}
		}
		if live.Unreachable(time.Now()) {
			t.Error("the member is still marked unreachable after a successful dial")
		}
		if n := l.net.DialCount("10.0.0.2:80") - before; n != 1 {
			t.Errorf("three refusals took %d connections, want 1", n)
		}
		// A reload keeps connections unless it changes a timeout. A new timeout applies to the next
		// request.
		h.SetSite(l.webSite())
		l.get("/")
		if n := l.net.DialCount("10.0.0.2:80") - before; n != 1 {
			t.Errorf("after a reload there were %d connections, want 1", n)
		}
		s := l.webSite()
		s.Connect = 5 * time.Second
		h.SetSite(s)
		h.pools.CloseIdle()
		l.net.SetBlackholed("10.0.0.2:80", true)
		l.get("/")
		if l.outcome().Took != 5*time.Second {
			t.Errorf("connecting was tried for %v, want 5s", l.outcome().Took)
		}
	})
}

// A request from another agent must not count as served if it never reached the origin. Here, the
// only idle connection to the origin is closed, and the new dial times out.
func TestClosedConnectionIsNotReused(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "own")
		l.addNode("one", "10.0.0.2:80", "own")
		own := newTestOrigin("own", "127.0.0.1:8080")
		h := l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{own}, Total: time.Second})
		near, far := net.Pipe()
		defer near.Close()
		dials := 0
		h.pools.Config.Dial = func(ctx context.Context, _ netip.Addr, _ string) (net.Conn, error) {
			dials++
			if dials == 1 {
				return near, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		go func() {
			defer far.Close() // after the first response
			if _, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
				_, _ = io.WriteString(far, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
			}
		}()
		hopField := "Backhand-Hop: " + string(hop.Info{Sender: idOf("one"), Farm: "own", Client: netip.MustParseAddr(clientAddr), Proto: "http"}.Append(nil))
		for i, want := range []int{200, 504} {
			if got := l.sendTo(frontAddr, "10.0.0.2", rawRequest("GET", "/own", hopField)); got.StatusCode != want {
				t.Errorf("request %d: %d, want %d", i+1, got.StatusCode, want)
			}
			synctest.Wait()
		}
		var m node.Service
		own.Meter.Read(&m, time.Now())
		if m.Served != 1 || dials != 2 {
			t.Errorf("%d were served, want 1; %d dials", m.Served, dials)
		}
	})
}

// serveConns accepts connections at addr. It calls f for each connection, with that connection's
// sequence number.
func (l *lab) serveConns(addr string, f func(n int, c net.Conn, r *bufio.Reader)) {
	ln := l.net.Listen(addr)
	go func() {
		for n := 1; ; n++ {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				f(n, c, bufio.NewReader(c))
			}()
		}
	}()
	l.t.Cleanup(func() { _ = ln.Close() })
}

// When a reused connection turns out to be closed, only idempotent requests are sent again.
func TestOnlyIdempotentRequestsAreResent(t *testing.T) {
	for _, tc := range []struct {
		request string
		times   int32
	}{
		{rawRequest("GET", "/"), 2},
		{rawRequest("DELETE", "/"), 2},
		{"PUT / HTTP/1.1\nHost: x\nContent-Length: 2\n\nhi", 2},
		{"POST / HTTP/1.1\nHost: x\nContent-Length: 2\n\nhi", 1},
		{"POST / HTTP/1.1\nHost: x\nContent-Length: 0\n\n", 1},
		{"POST / HTTP/1.1\nHost: x\nContent-Length: 2\nIdempotency-Key: 1\nX-Idempotency-Key: 2\n\nhi", 1},
		{"PATCH / HTTP/1.1\nHost: x\nContent-Length: 0\nIdempotency-Key: 1\n\n", 1},
		{"PUT / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n2\nhi\n0\n\n", 2},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			var runs atomic.Int32
			l.serveConns("127.0.0.1:8080", func(n int, c net.Conn, r *bufio.Reader) {
				for i := 1; ; i++ {
					req, err := http.ReadRequest(r)
					if err != nil {
						return
					}
					_, _ = io.Copy(io.Discard, req.Body)
					if req.Header.Get("X-First") == "" {
						runs.Add(1)
						if n == 1 {
							return // the request ran, but its response is lost
						}
					}
					_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
				}
			})
			l.serveAgent("front", frontAddr, l.webSite())
			if got := l.get("/", "X-First: 1"); got.body != "ok" {
				t.Fatalf("the first request: %+v", got)
			}
			synctest.Wait()
			got := l.send(tc.request)
			if runs.Load() != tc.times || (got.StatusCode == 200) != (tc.times == 2) {
				t.Errorf("%q ran %d times and got %d, want %d times", tc.request, runs.Load(), got.StatusCode, tc.times)
			}
			failed := l.liveOf("web", "p").Failed()
			if o := l.outcome(); o.Attempts != 1 || (tc.times == 1 && (o.Reason != "closed" || failed != 1)) {
				t.Errorf("%q: outcome %q after %d attempts, %d failures", tc.request, o.Reason, o.Attempts, failed)
			}
		})
	}
}

func TestFailedResponses(t *testing.T) {
	for _, tc := range []struct {
		what, method string
		answer       string // the member sends this and closes; if empty, it hangs
		status       int
		reason       string
		took         time.Duration
	}{
		{"closed before the response", "POST", "-", 502, "closed", 0},
		{"closed within the headers", "POST", "HTTP/1.1 200 OK\r\nX: y\r\n", 502, "closed", 0},
		{"no HTTP at all", "POST", "220 mail.example ESMTP\r\n\r\n", 502, "malformed", 0},
		{"headers too long", "POST", "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 1<<20), 502, "malformed", 0},
		{"response timeout", "POST", "", 504, "timeout", DefaultResponseHead},
		{"truncated body", "GET", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhi", 200, "broken", 0},
		{"unrequested protocol switch", "GET", "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n", 502, "malformed", 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.addPhysical("web", "other", "http://127.0.0.1:8081")
			l.serve("127.0.0.1:8081", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				t.Errorf("%s: the request was retried on another member", tc.what)
			}))
			l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
				if _, err := http.ReadRequest(r); err != nil {
					return
				}
				if tc.answer != "-" {
					_, _ = io.WriteString(c, tc.answer)
				}
				if tc.answer == "" {
					_, _ = r.ReadByte() // until the front closes the connection
				}
			})
			l.serveAgent("front", frontAddr, l.webSite("order p other"))
			got := l.send(rawRequest(tc.method, "/", "Content-Length: 0"))
			o, live := l.outcome(), l.liveOf("web", "p")
			if got.StatusCode != tc.status || o.Status != tc.status || o.Reason != tc.reason || o.Took != tc.took || o.Err == nil {
				t.Errorf("%s: %d; outcome %d, %q, %v, %v", tc.what, got.StatusCode, o.Status, o.Reason, o.Took, o.Err)
			}
			if live.Failed() != 1 || live.Outstanding() != 0 || live.Unreachable(time.Now()) {
				t.Errorf("%s: failed %d, outstanding %d, unreachable %v", tc.what, live.Failed(), live.Outstanding(), live.Unreachable(time.Now()))
			}
		})
	}
}

func TestClientFaults(t *testing.T) {
	for _, tc := range []struct {
		what, request string
		thenCloses    bool
		until         string // the client reads up to this text first
		status        int
		reason        string
		asked         uint64
	}{
		{"disconnects while waiting", "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n", true, "", 499, "client", 1},
		{"disconnects during a small request body", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhi", true, "", 499, "client", 0},
		{"disconnects during a large request body", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 99999\r\n\r\nhi", true, "", 499, "client", 1},
		{"sends a malformed chunk", "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", false, "read.\n", 400, "body", 0},
		{"sends a malformed chunk later", "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n" + strings.Repeat("1000\r\n"+strings.Repeat("x", 4096)+"\r\n", 40) + "zz\r\n", false, "read.\n", 400, "body", 1},
		{"disconnects during the response", "GET /drip HTTP/1.1\r\nHost: x\r\n\r\n", true, "x\n", 200, "client", 1},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr, "web")
			l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				switch r.URL.Path {
				case "/wait":
					<-r.Context().Done()
				case "/drip":
					for i := 0; r.Context().Err() == nil; i++ {
						_, _ = io.WriteString(w, strings.Repeat("x", 1000)+"\n")
						_ = http.NewResponseController(w).Flush()
						time.Sleep(time.Second)
					}
				}
			}))
			l.streams = true
			s := l.webSite()
			own := newTestOrigin("web", "127.0.0.1:8080")
			s.Origins = []*Origin{own}
			l.serveAgent("front", frontAddr, s)
			c := l.conn(clientAddr, frontAddr)
			go func() { _, _ = io.WriteString(c, tc.request) }()
			for r := bufio.NewReader(c); tc.until != ""; {
				if line, err := r.ReadString('\n'); err != nil || strings.HasSuffix(line, tc.until) {
					break
				}
			}
			synctest.Wait()
			if tc.thenCloses {
				_ = c.Close()
			} else {
				go func() { _, _ = io.Copy(io.Discard, c) }()
			}
			time.Sleep(3 * time.Second)
			o, live := l.outcome(), l.liveOf("web", "front")
			if o.Status != tc.status || o.Reason != tc.reason || o.Err == nil {
				t.Errorf("%s: outcome %d, %q, %v", tc.what, o.Status, o.Reason, o.Err)
			}
			if live.Failed() != 0 || live.Outstanding() != 0 || live.Chosen() != tc.asked {
				t.Errorf("%s: failed %d, outstanding %d, chosen %d", tc.what, live.Failed(), live.Outstanding(), live.Chosen())
			}
			var m node.Service
			own.Meter.Read(&m, time.Now())
			if m.Errors != 0 || m.Completions != 0 || m.InFlight != 0 {
				t.Errorf("%s: unexpected meter reading %+v", tc.what, m)
			}
		})
	}
}

func TestDeadMemberThenLiveOne(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("dead", deadAddr, "web")
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		l.streams = true
		l.serveAgent("front", frontAddr, l.webSite("order dead p"))
		got := l.send("POST /?a=1;b=2 HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\nTrailer: X-Sum\n\n5\nhello\n0\nX-Sum: 42\n\n")
		if !strings.HasPrefix(got.body, "POST /?a=1;b=2\n") || !strings.Contains(got.body, "\nhello\n") || len(echoedHeader(got.body, "X-Sum")) != 1 {
			t.Errorf("the second member sees:\n%s", got.body)
		}
		if strings.Contains(got.body, "Backhand-Hop") {
			t.Errorf("a static server received the hop header meant for a node:\n%s", got.body)
		}
		if o := l.outcome(); o.Attempts != 2 || o.Member.Name != "p" || o.Err != nil {
			t.Errorf("outcome %+v", o)
		}
		dead := l.liveOf("web", "dead")
		if !dead.Unreachable(time.Now()) || dead.Failed() != 1 || dead.Outstanding() != 0 {
			t.Errorf("the dead member: unreachable %v, failed %d, outstanding %d", dead.Unreachable(time.Now()), dead.Failed(), dead.Outstanding())
		}
		if p := l.liveOf("web", "p"); p.Failed() != 0 || p.Outstanding() != 0 || p.Chosen() != 1 {
			t.Errorf("the live member: failed %d, outstanding %d, chosen %d", p.Failed(), p.Outstanding(), p.Chosen())
		}
		// The dead member is now sorted last, so the default balancing chain must not try it again.
		l.handler["front"].SetSite(l.webSite())
		l.get("/")
		if l.outcome().Attempts != 1 {
			t.Error("the dead member was tried again within a second")
		}
	})
}

func TestFailedDials(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for i, name := range []string{"d1", "d2", "d3", "d4"} {
			l.addNode(name, fmt.Sprintf("10.0.0.%d:80", 60+i), "web")
		}
		l.net.SetBlackholed("10.0.0.63:80", true) // d4
		l.addPhysical("tls", "p", "https://127.0.0.1:8443")
		l.serve("127.0.0.1:8443", respondWithName("no TLS")) // the handshake fails
		h := l.serveAgent("front", frontAddr, &Settings{})
		for _, tc := range []struct {
			what, farm string
			chain      []string
			status     int
			attempts   int
			took       time.Duration
			reason     string
		}{
			{"all members are tried", "web", []string{"order d1 d2 d3"}, 502, 3, 0, "connect"},
			{"a single member is tried once", "web", []string{"order d1"}, 502, 1, 0, "connect"},
			{"the last member gets a longer connect timeout", "web", []string{"order d4"}, 504, 1, time.Second + pool.LastResortDialTimeout, "connect_timeout"},
			{"a TLS handshake failure is a connect failure", "tls", nil, 502, 1, 0, "connect"},
		} {
			h.SetSite(&Settings{Routes: l.routes(route.Route{Farm: tc.farm, Chain: l.chain(tc.chain...)})})
			got := l.get("/")
			o := l.outcome()
			if got.StatusCode != tc.status || o.Attempts != tc.attempts || o.Took != tc.took || o.Reason != tc.reason {
				t.Errorf("%s: %d after %d attempts and %v, %q (%v)", tc.what, got.StatusCode, o.Attempts, o.Took, o.Reason, o.Err)
			}
			if strings.Contains(got.body, "10.0") || !strings.Contains(got.body, `"`+tc.farm+`"`) {
				t.Errorf("%s: the client received %q", tc.what, got.body)
			}
		}
	})
}

// A refused connection fails at once, so it does not count toward the limit of tries while other
// members remain. If all members are dead, however, requests must not keep trying every member.
func TestManyDeadMembers(t *testing.T) {
	const dead = 40
	inLab(t, func(t *testing.T, l *lab) {
		order := "order"
		for i := range dead {
			name := fmt.Sprintf("dead%d", i)
			l.addPhysical("web", name, fmt.Sprintf("http://10.0.1.%d:80", i+1))
			order += " " + name
		}
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", respondWithName("p"))
		h := l.serveAgent("front", frontAddr, l.webSite(order+" p"))
		if got, o := l.send(sizedRequest("POST", 3)), l.outcome(); got.StatusCode != 200 || o.Attempts != dead+1 || o.Took != 0 {
			t.Errorf("healthy member after %d dead ones: got %d after %d attempts and %v (%v)", dead, got.StatusCode, o.Attempts, o.Took, o.Err)
		}
		time.Sleep(time.Minute)
		h.SetSite(l.webSite(order))
		for _, want := range []int{dead, 3, 3} {
			if got, o := l.get("/"), l.outcome(); got.StatusCode != 502 || o.Attempts != want {
				t.Errorf("only dead members: got %d after %d attempts, want 502 after %d", got.StatusCode, o.Attempts, want)
			}
		}
	})
}

// Just after a network partition, nodes that have not yet received a new heartbeat from the front
// reject its requests. The front must find a node that accepts them, and skip the other nodes for a
// second.
func TestNodesThatDoNotKnowTheFront(t *testing.T) {
	const unsure = 20
	inLab(t, func(t *testing.T, l *lab) {
		asked := 0
		for i := range unsure {
			addr := fmt.Sprintf("10.0.0.%d:80", 10+i)
			l.addNode(fmt.Sprintf("unsure%d", i), addr, "web")
			l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				asked++
				w.Header().Set("Backhand-Refused", "hop")
				w.WriteHeader(421)
			}))
		}
		l.addNode("well", "10.0.0.50:80", "web")
		l.serve("10.0.0.50:80", respondWithName("well"))
		l.serveAgent("front", frontAddr, l.webSite())
		for range 10 {
			if got := l.send(sizedRequest("POST", 3)); got.body != "well" {
				t.Errorf("got %d %q", got.StatusCode, got.body)
			}
		}
		if asked > unsure {
			t.Errorf("%d declining nodes received %d requests within a second", unsure, asked)
		}
		live := l.liveOf("web", "unsure0")
		if !live.Unreachable(time.Now()) || !live.Declines() || live.Failed() != 0 || live.Unreachable(time.Now().Add(time.Second)) {
			t.Errorf("declining node: got unreachable %v, declines %v, failed %d", live.Unreachable(time.Now()), live.Declines(), live.Failed())
		}
	})
}

// A dial to a member that drops packets takes a second to fail. The total time spent on such dials
// is limited by the number of allowed tries.
func TestManyMembersThatDropPackets(t *testing.T) {
	for _, tc := range []struct {
		dark, status int
		took         time.Duration
	}{
		{2, 200, 2 * time.Second},
		{3, 504, 3*time.Second + pool.LastResortDialTimeout},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			order := "order refuses"
			l.addPhysical("web", "refuses", "http://10.0.1.99:80")
			for i := range tc.dark {
				name, addr := fmt.Sprintf("dark%d", i), fmt.Sprintf("10.0.1.%d:80", i+1)
				l.addPhysical("web", name, "http://"+addr)
				l.net.SetBlackholed(addr, true)
				order += " " + name
			}
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serve("127.0.0.1:8080", respondWithName("p"))
			l.serveAgent("front", frontAddr, l.webSite(order+" p"))
			if got, o := l.get("/"), l.outcome(); got.StatusCode != tc.status || o.Took != tc.took {
				t.Errorf("%d members drop packets: got %d after %v and %d attempts (%v)", tc.dark, got.StatusCode, o.Took, o.Attempts, o.Err)
			}
		})
	}
}

// A dial that fails for lack of local resources is not a failure of the member or the local origin.
func TestDialWithoutLocalResources(t *testing.T) {
	for _, lack := range []error{syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENOBUFS, syscall.ENOMEM} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr, "own")
			l.addNode("one", "10.0.0.2:80", "web")
			l.addNode("two", "10.0.0.3:80", "web")
			own := newTestOrigin("own", "127.0.0.1:8080")
			blamed := 0
			own.ConnectFailed = func() { blamed++ }
			h := l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{own}, Routes: l.routes(
				route.Route{Path: "/", Farm: "web", Chain: l.chain("order one two")},
				route.Route{Path: "/own", Farm: "own", Chain: l.chain("order front")},
			)})
			dials, each := 0, 1
			if lack == syscall.EMFILE {
				each = 2 // the dial is repeated after closing idle connections
			}
			h.pools.Config.Dial = func(context.Context, netip.Addr, string) (net.Conn, error) {
				dials++
				return nil, &net.OpError{Op: "dial", Err: lack}
			}
			h.SetSite(&Settings{Origins: []*Origin{own}, Routes: h.site.Load().Routes, Connect: time.Minute}) // forces a new dial
			for i, target := range []string{"/", "/own"} {
				got := l.get(target)
				if got.StatusCode != 503 || got.Header.Get("Retry-After") != "1" || !strings.Contains(got.body, "out of file descriptors") {
					t.Errorf("%v: %s: %d %q", lack, target, got.StatusCode, got.body)
				}
				if o := l.outcome(); o.Reason != "resources" || o.Attempts != 1 || dials != (i+1)*each || !errors.Is(o.Err, lack) {
					t.Errorf("%v: %s: %q after %d attempts and %d dials, %v", lack, target, o.Reason, o.Attempts, dials, o.Err)
				}
			}
			// If the request came from another agent, the agent must refuse it, so that the sender
			// can try another member.
			hopField := "Backhand-Hop: " + string(hop.Info{Sender: idOf("one"), Farm: "own", Client: netip.MustParseAddr(clientAddr), Proto: "http"}.Append(nil))
			got := l.sendTo(frontAddr, "10.0.0.2", rawRequest("GET", "/own", hopField))
			if got.StatusCode != 503 || got.Header.Get("Backhand-Refused") != "busy" {
				t.Errorf("%v: on a hop: %d, refused %q", lack, got.StatusCode, got.Header.Get("Backhand-Refused"))
			}
			time.Sleep(time.Second)
			var m node.Service
			own.Meter.Read(&m, time.Now())
			if m.Errors != 0 || m.InFlight != 0 || m.Served != 0 || m.Refusals != 1 || blamed != 0 {
				t.Errorf("%v: got meter reading %+v and %d origin failures", lack, m, blamed)
			}
			for farm, name := range map[string]string{"web": "one", "own": "front"} {
				if live := l.liveOf(farm, name); live.Failed() != 0 || live.Outstanding() != 0 || live.Unreachable(time.Now()) {
					t.Errorf("%v: %s: failed %d, outstanding %d", lack, name, live.Failed(), live.Outstanding())
				}
			}
		})
	}
}

// If a client disconnects during a dial, the new connection is pooled for the next request.
func TestDisconnectDuringDial(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serveConns("127.0.0.1:8080", rawResponder(200, "p"))
		h := l.serveAgent("front", frontAddr, l.webSite("order p"))
		h.pools.Config.Dial = func(_ context.Context, from netip.Addr, addr string) (net.Conn, error) {
			time.Sleep(3 * time.Second)
			return l.net.Dial(t.Context(), from, addr)
		}
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		_ = c.Close()
		time.Sleep(3500 * time.Millisecond)
		l.outcomeCount()
		if s := h.pools.Stats(); len(s) != 1 || s[0].Idle != 1 {
			t.Fatalf("%+v, want one idle connection", s)
		}
		if got := l.get("/"); got.body != "p" || l.net.DialCount("127.0.0.1:8080") != 1 {
			t.Errorf("next request: got %q after %d dials, want one dial", got.body, l.net.DialCount("127.0.0.1:8080"))
		}
		l.outcomeCount()
	})
}
