package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// startTwoServers starts the static servers p and q with the given handlers, and a front that tries
// p first.
func (l *lab) startTwoServers(p, q func(n int, c net.Conn, r *bufio.Reader), change func(*Settings, *route.Route)) *Proxy {
	l.addPhysical("web", "p", "http://127.0.0.1:8080")
	l.addPhysical("web", "q", "http://127.0.0.1:8081")
	l.serveConns("127.0.0.1:8080", p)
	l.serveConns("127.0.0.1:8081", q)
	rt := route.Route{Path: "/", Farm: "web", Chain: l.chain("order p q")}
	s := &Settings{}
	if change != nil {
		change(s, &rt)
	}
	s.Routes = l.routes(rt)
	return l.serveAgent("front", frontAddr, s)
}

// rawResponder returns a member that reads each request completely and responds with the given
// status and body.
func rawResponder(status int, body string) func(int, net.Conn, *bufio.Reader) {
	return func(_ int, c net.Conn, r *bufio.Reader) {
		for {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			if _, err := io.Copy(io.Discard, req.Body); err != nil {
				return
			}
			_, _ = fmt.Fprintf(c, "HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
		}
	}
}

// neverRespond is a member that reads all its input and never responds.
func neverRespond(_ int, _ net.Conn, r *bufio.Reader) { _, _ = io.Copy(io.Discard, r) }

// readAndClose reads a request with its body and closes the connection.
func readAndClose(_ int, _ net.Conn, r *bufio.Reader) {
	if req, err := http.ReadRequest(r); err == nil {
		_, _ = io.Copy(io.Discard, req.Body)
	}
}

func sizedRequest(method string, n int) string {
	return fmt.Sprintf("%s / HTTP/1.1\nHost: x\nContent-Length: %d\n\n%s", method, n, strings.Repeat("x", n))
}

// A status in retry_on is retried if the request is idempotent and another member is available.
func TestRetryOn(t *testing.T) {
	for _, tc := range []struct {
		what, request string
		status        int // status that member p returns
		other         int // status that member q returns
		want          string
		attempts      int
	}{
		{"503 is retried", rawRequest("GET", "/"), 503, 200, "200 q", 2},
		{"500 is retried", rawRequest("GET", "/"), 500, 200, "200 q", 2},
		{"a buffered body is sent again", sizedRequest("PUT", 64<<10), 503, 200, "200 q", 2},
		{"a body too long to buffer is not retried", sizedRequest("PUT", 64<<10+1), 503, 200, "503 p", 1},
		{"a non-idempotent request is not retried", sizedRequest("POST", 1), 503, 200, "503 p", 1},
		{"an unlisted status is not retried", rawRequest("GET", "/"), 502, 200, "502 p", 1},
		{"the last member's response passes, whatever it is", rawRequest("GET", "/"), 503, 503, "503 q", 2},
		{"a response to HEAD has no body to discard", rawRequest("HEAD", "/"), 503, 200, "200 ", 2},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.startTwoServers(rawResponder(tc.status, "p"), rawResponder(tc.other, "q"), func(_ *Settings, r *route.Route) { r.RetryOn = []int{500, 503, 504} })
			got := l.send(tc.request)
			o := l.outcome()
			if s := fmt.Sprint(got.StatusCode, " ", got.body); (s != tc.want && s != strings.TrimSpace(tc.want)) || o.Attempts != tc.attempts {
				t.Errorf("%s: got %q after %d attempts, want %q after %d", tc.what, s, o.Attempts, tc.want, tc.attempts)
			}
			failed := map[string]uint64{"p": 1}
			if tc.other >= 500 {
				failed["q"] = 1
			}
			for _, name := range []string{"p", "q"} {
				if live := l.liveOf("web", name); live.Outstanding() != 0 || live.Failed() != failed[name] {
					t.Errorf("%s: %s has %d outstanding and failed %d", tc.what, name, live.Outstanding(), live.Failed())
				}
			}
		})
	}
}

// If a status is listed in retry_on but no other member is available, the client gets the member's
// own response, not an error from the proxy.
func TestRetryOnWithNoMemberLeft(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startTwoServers(rawResponder(503, "p is busy"), rawResponder(200, "q"), func(_ *Settings, r *route.Route) {
			r.RetryOn, r.Chain = []int{503}, l.chain("order p")
		})
		got, o := l.get("/"), l.outcome()
		if got.StatusCode != 503 || got.body != "p is busy" || o.Err != nil || o.Reason != "" || o.Member.Name != "p" || o.Empty != "" {
			t.Errorf("%d %q; outcome %q, %v", got.StatusCode, got.body, o.Reason, o.Err)
		}
	})
}

// Concurrent retries are limited to a fifth of the requests in flight, but at least three are
// allowed.
func TestRetryBudget(t *testing.T) {
	for _, tc := range []struct{ others, failing, again int }{
		{0, 3, 3},
		{0, 5, 3},
		{40, 10, 10}, // a fifth of 50
		{35, 15, 10},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			slow := func(n int, c net.Conn, r *bufio.Reader) {
				if _, err := http.ReadRequest(r); err == nil {
					time.Sleep(30 * time.Second) // keeps all requests in flight together
					_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nq")
				}
			}
			h := l.startTwoServers(readAndCloseLater, slow, nil)
			l.liveOf("web", "p").Died(time.Now(), time.Now()) // marks p as crashed earlier, so that its closed connections are not taken for a new crash
			time.Sleep(time.Second)
			site := l.webSite("order q")
			both := l.webSite("order p q")
			var wg sync.WaitGroup
			var ok, failed atomic.Int64
			ask := func() {
				switch got := l.get("/"); got.StatusCode {
				case 200:
					ok.Add(1)
				case 502:
					failed.Add(1)
				default:
					t.Errorf("got %d", got.StatusCode)
				}
			}
			h.SetSite(site)
			for range tc.others {
				wg.Go(ask)
			}
			synctest.Wait()
			h.SetSite(both)
			for range tc.failing {
				wg.Go(ask)
			}
			wg.Wait()
			if int(ok.Load()) != tc.others+tc.again || int(failed.Load()) != tc.failing-tc.again {
				t.Errorf("%d in flight, %d failing: got %d successes and %d failures, want %d retries",
					tc.others, tc.failing, ok.Load(), failed.Load(), tc.again)
			}
			synctest.Wait()
			if n := h.retriesInFlight.Load(); n != 0 {
				t.Errorf("got %d retries in flight at the end, want 0", n)
			}
			// The retry budget is available again.
			if got := l.get("/"); got.StatusCode != 200 {
				t.Errorf("afterwards: %d", got.StatusCode)
			}
		})
	}
}

// crashingServer simulates a server that crashes. It never responds, and drops all its connections
// when the channel d.dead is closed.
type crashingServer struct{ dead chan struct{} }

func (d *crashingServer) serve(_ int, _ net.Conn, r *bufio.Reader) {
	if req, err := http.ReadRequest(r); err == nil {
		_, _ = io.Copy(io.Discard, req.Body)
		<-d.dead
	}
}

// If a web server or its agent crashes during a burst of requests, every idempotent request is
// retried on another member.
func TestMemberCrashesDuringRequests(t *testing.T) {
	for _, gets := range []int{16, 64} {
		for _, behindAgent := range []bool{false, true} {
			inLab(t, func(t *testing.T, l *lab) {
				p := crashingServer{make(chan struct{})}
				l.serveConns("127.0.0.1:8080", p.serve)
				l.serve("127.0.0.1:8081", respondWithName("q"))
				l.addPhysical("web", "q", "http://127.0.0.1:8081")
				if behindAgent {
					l.addNode("front", frontAddr)
					l.addNode("p", "10.0.0.2:80", "web")
				} else {
					l.addPhysical("web", "p", "http://127.0.0.1:8080")
				}
				h := l.serveAgent("front", frontAddr, l.webSite("order p q"))
				if behindAgent {
					l.serveAgent("p", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
				}
				var wg sync.WaitGroup
				for range gets {
					wg.Go(func() {
						if got := l.get("/"); got.StatusCode != 200 || got.body != "q" {
							t.Errorf("one of %d, behind an agent %v: %d %q", gets, behindAgent, got.StatusCode, got.body)
						}
					})
				}
				wg.Go(func() {
					if got := l.send(sizedRequest("POST", 3)); got.StatusCode < 500 {
						t.Errorf("non-idempotent request: got %d %q, want an error", got.StatusCode, got.body)
					}
				})
				time.Sleep(time.Second)
				close(p.dead)
				wg.Wait()
				synctest.Wait()
				if n := h.retriesInFlight.Load(); n != 0 {
					t.Errorf("got %d retries in flight at the end, want 0", n)
				}
			})
		}
	}
}

// A member that routinely closes connections without responding must not be mistaken for one that
// crashed. Retries of its requests stay subject to the retry budget.
func TestMemberThatClosesEachConnection(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const waves, each = 9, 20
		var again atomic.Int64
		l.startTwoServers(readAndClose, func(_ int, c net.Conn, r *bufio.Reader) {
			if _, err := http.ReadRequest(r); err == nil {
				again.Add(1)
				time.Sleep(500 * time.Millisecond)
				_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nConnection: close\r\n\r\nq")
			}
		}, nil)
		for range waves {
			var wg sync.WaitGroup
			for range each {
				wg.Go(func() { l.get("/") })
			}
			time.Sleep(time.Second)
			wg.Wait()
		}
		if n := again.Load(); n < each || n > each+(waves-1)*each/5 {
			t.Errorf("of %d requests, %d at a time, %d were sent again", waves*each, each, n)
		}
	})
}

// readAndCloseLater reads a request, waits for a second, and closes the connection without
// responding.
func readAndCloseLater(_ int, _ net.Conn, r *bufio.Reader) {
	if _, err := http.ReadRequest(r); err == nil {
		time.Sleep(time.Second)
	}
}

// A request that got no response is retried only if it is idempotent and its body is fully
// buffered.
func TestRetryOnAnotherMember(t *testing.T) {
	chunked := func(method string, n int) string {
		return fmt.Sprintf("%s / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n%x\n%s\n0\n\n", method, n, strings.Repeat("x", n))
	}
	for _, tc := range []struct {
		what, request string
		p             func(int, net.Conn, *bufio.Reader)
		status        int
		reason        string
		took          time.Duration
	}{
		{"GET on a connection that ends", rawRequest("GET", "/"), readAndClose, 200, "", 0},
		{"POST on a connection that ends", sizedRequest("POST", 3), readAndClose, 502, "closed", 0},
		{"PUT of 64 KiB", sizedRequest("PUT", 64<<10), readAndClose, 200, "", 0},
		{"PUT of 64 KiB and a byte", sizedRequest("PUT", 64<<10+1), readAndClose, 502, "closed", 0},
		{"PUT of 64 KiB in a chunk", chunked("PUT", 64<<10), readAndClose, 200, "", 0},
		{"PUT of 64 KiB and a byte in a chunk", chunked("PUT", 64<<10+1), readAndClose, 502, "closed", 0},
		{"GET that is not answered in time", rawRequest("GET", "/"), neverRespond, 504, "timeout", 10 * time.Second},
		{"POST that is not answered in time", sizedRequest("POST", 3), neverRespond, 504, "timeout", 10 * time.Second},
		{"PUT of 64 KiB in a chunk that is not answered in time", chunked("PUT", 64<<10), neverRespond, 504, "timeout", 10 * time.Second},
		{"PUT of 200 KiB that is not answered in time", sizedRequest("PUT", 200<<10), neverRespond, 504, "timeout", 10 * time.Second},
		{"POST in a chunk that is not answered in time", chunked("POST", 200<<10), neverRespond, 504, "timeout", 10 * time.Second},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.streams = true
			l.startTwoServers(tc.p, rawResponder(200, "q"), func(s *Settings, _ *route.Route) { s.ResponseHead = 10 * time.Second })
			got := l.send(tc.request)
			o, p := l.outcome(), l.liveOf("web", "p")
			if got.StatusCode != tc.status || o.Reason != tc.reason || o.Took != tc.took {
				t.Errorf("%s: %d, %q after %v (%v)", tc.what, got.StatusCode, o.Reason, o.Took, o.Err)
			}
			if p.Failed() != 1 || p.Outstanding() != 0 {
				t.Errorf("%s: p failed %d, %d outstanding", tc.what, p.Failed(), p.Outstanding())
			}
		})
	}
}

// If a member never reads the request, the attempt must time out and count as a failure of that
// member.
func TestMemberThatNeverReads(t *testing.T) {
	for _, tc := range []struct {
		what, request string
		status        int
	}{
		{"a request without a body", rawRequest("GET", "/"), 504},
		{"a short body", sizedRequest("POST", 10), 504},
		{"a short body that may be sent again", sizedRequest("PUT", 10), 504},
		{"a long body", sizedRequest("PUT", 200<<10), 504},
		{"a chunked body", "PUT / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n30000\n" + strings.Repeat("x", 0x30000) + "\n0\n\n", 504},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			h := l.startTwoServers(func(_ int, c net.Conn, _ *bufio.Reader) { time.Sleep(time.Hour) }, rawResponder(200, "q"), func(s *Settings, _ *route.Route) {
				s.ResponseHead, s.ClientIdle = 10*time.Second, 20*time.Second
			})
			got := l.send(tc.request)
			o, p := l.outcome(), l.liveOf("web", "p")
			if got.StatusCode != tc.status || o.Took > 31*time.Second {
				t.Errorf("%s: %d, %q after %v (%v)", tc.what, got.StatusCode, o.Reason, o.Took, o.Err)
			}
			if p.Failed() != 1 || p.Outstanding() != 0 || h.InFlight() != 0 {
				t.Errorf("%s: p failed %d, %d outstanding", tc.what, p.Failed(), p.Outstanding())
			}
			time.Sleep(time.Hour)
		})
	}
}

// A member closes a reused connection while a large request body is being streamed to it, or just
// afterwards. The client must get 502, and the request must not be sent again.
func TestReusedConnectionEndsWhileABodyIsStreamed(t *testing.T) {
	for _, method := range []string{"PUT", "POST"} {
		for _, reads := range []int{0, 1, 70 << 10, 200 << 10} {
			inLab(t, func(t *testing.T, l *lab) {
				l.streams = true
				l.addPhysical("web", "p", "http://127.0.0.1:8080")
				var asked atomic.Int64
				l.serveConns("127.0.0.1:8080", func(n int, c net.Conn, r *bufio.Reader) {
					if _, err := http.ReadRequest(r); err != nil {
						return
					}
					_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
					if req, err := http.ReadRequest(r); err == nil {
						asked.Add(1)
						_, _ = io.CopyN(io.Discard, req.Body, int64(reads))
					}
				})
				l.serveAgent("front", frontAddr, l.webSite())
				if got := l.get("/"); got.body != "ok" {
					t.Fatal(got.body)
				}
				synctest.Wait() // until its connection is back in the pool
				got := l.send(fmt.Sprintf("%s / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n32000\n%s\n0\n\n", method, strings.Repeat("x", 0x32000)))
				o := l.outcome()
				if got.StatusCode != 502 || o.Reason != "closed" || asked.Load() != 1 {
					t.Errorf("%s, %d bytes read: %d, %q; the member was asked %d times", method, reads, got.StatusCode, o.Reason, asked.Load())
				}
			})
		}
	}
}

// The front stops waiting for a node after three missed heartbeats, or after six if the request
// cannot be retried.
func TestWaitEndsWhenBeatsStop(t *testing.T) {
	for _, tc := range []struct {
		what, request string
		node          bool
		status        int
		reason        string
		from, to      time.Duration
	}{
		{"an idempotent request is retried", rawRequest("GET", "/"), true, 200, "", 3 * time.Second, 5 * time.Second},
		{"a non-idempotent request fails later", sizedRequest("POST", 3), true, 504, "silent", 6 * time.Second, 8 * time.Second},
		{"a body too long to buffer fails later", sizedRequest("PUT", 200<<10), true, 504, "silent", 6 * time.Second, 8 * time.Second},
		{"a static server has no heartbeats", sizedRequest("POST", 3), false, 504, "timeout", DefaultResponseHead, DefaultResponseHead},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			const nodeAddr = "10.0.0.2:80"
			if tc.node {
				l.addNode("n", nodeAddr, "web")
			} else {
				l.addPhysical("web", "n", "http://"+nodeAddr)
			}
			l.addPhysical("web", "q", "http://127.0.0.1:8081")
			l.serveConns(nodeAddr, neverRespond)
			l.serveConns("127.0.0.1:8081", rawResponder(200, "q"))
			l.serveAgent("front", frontAddr, l.webSite("order n q"))
			got := l.send(tc.request)
			o, n := l.outcome(), l.liveOf("web", "n")
			if got.StatusCode != tc.status || o.Reason != tc.reason || o.Took < tc.from || o.Took > tc.to {
				t.Errorf("%s: %d, %q after %v", tc.what, got.StatusCode, o.Reason, o.Took)
			}
			if n.Failed() != 1 || n.Outstanding() != 0 {
				t.Errorf("%s: it failed %d, %d outstanding", tc.what, n.Failed(), n.Outstanding())
			}
		})
	}
}

// When a node's host dies, the node is marked unreachable, and all its requests are retried even if
// that exceeds the retry budget.
func TestAllRequestsOfADeadNodeAreRetried(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const nodeAddr = "10.0.0.2:80"
		l.addNode("n", nodeAddr, "web")
		l.addPhysical("web", "q", "http://127.0.0.1:8081")
		l.serveConns(nodeAddr, neverRespond)
		l.serveConns("127.0.0.1:8081", rawResponder(200, "q"))
		l.serveAgent("front", frontAddr, l.webSite("order n q"))
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				if got := l.get("/"); got.StatusCode != 200 || got.body != "q" {
					t.Errorf("got %d %q, want q's answer", got.StatusCode, got.body)
				}
			})
		}
		wg.Wait()
		synctest.Wait() // all connections are idle
		if n := l.liveOf("web", "n"); n.Failed() != 20 || !n.Unreachable(time.Now()) {
			t.Errorf("got %d failures, want 20; unreachable: %v", n.Failed(), n.Unreachable(time.Now()))
		}
	})
}

// The total timeout applies in every phase of a request. It counts as a member's failure only if
// that member alone used up all the time.
func TestTotalTimeout(t *testing.T) {
	const total = 10 * time.Second
	drips := func(_ int, c net.Conn, r *bufio.Reader) {
		if _, err := http.ReadRequest(r); err != nil {
			return
		}
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n")
		for range 1000 {
			if _, err := io.WriteString(c, "x"); err != nil {
				return
			}
			time.Sleep(time.Second)
		}
	}
	slowly := func(n int) string { return fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", n) }
	for _, tc := range []struct {
		what, request string // the body is sent at one byte per second
		p             func(int, net.Conn, *bufio.Reader)
		body          int
		status        int
		reason        string
		failed        uint64 // 1 if member p alone used up the time
	}{
		{"while waiting for the response headers", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", neverRespond, 0, 504, "total", 1},
		{"in the response's body", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", drips, 0, 200, "total", 0},
		{"in a short body of the request", slowly(100), neverRespond, 100, 408, "slow", 0},
		{"in a long body of the request", slowly(100 << 10), neverRespond, 100, 504, "total", 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			h := l.startTwoServers(tc.p, rawResponder(200, "q"), func(s *Settings, _ *route.Route) { s.Total = total })
			c := l.conn(clientAddr, frontAddr)
			write(t, c, tc.request)
			go func() {
				for range tc.body {
					time.Sleep(time.Second)
					if _, err := io.WriteString(c, "x"); err != nil {
						return
					}
				}
			}()
			start := time.Now()
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatalf("%s: %v", tc.what, err)
			}
			_, err = io.ReadAll(res.Body)
			if (err != nil) != (tc.status == 200) || time.Since(start) != total {
				t.Errorf("%s: the body ends with %v after %v", tc.what, err, time.Since(start))
			}
			o, p := l.outcome(), l.liveOf("web", "p")
			if res.StatusCode != tc.status || o.Reason != tc.reason || o.Took != total || o.Attempts > 1 {
				t.Errorf("%s: %d, %q after %v and %d attempts", tc.what, res.StatusCode, o.Reason, o.Took, o.Attempts)
			}
			if p.Failed() != tc.failed || p.Outstanding() != 0 {
				t.Errorf("%s: p failed %d, %d outstanding", tc.what, p.Failed(), p.Outstanding())
			}
			if o.Method != "GET" {
				_ = c.Close() // the rest of the upload is being discarded
			}
			synctest.Wait()
			if h.InFlight() != 0 {
				t.Errorf("%s: %d in flight", tc.what, h.InFlight())
			}
		})
	}
}

// TCP retransmits a lost SYN after a second. A single lost SYN must neither fail a request nor
// count as a failure of the member.
func TestOnlyMemberSurvivesLostSYN(t *testing.T) {
	for _, row := range []struct {
		name    string
		chain   string
		lost    int // consecutive lost SYNs to p
		status  int
		body    string
		took    time.Duration
		charged bool
	}{
		{"another member is tried", "order p q", 1, 200, "q", time.Second, false},
		{"the only member is waited for", "order p", 1, 200, "p", time.Second, false},
		{"the other member is dead", "order p dead", 9, 504, "", 2*time.Second + pool.LastResortDialTimeout, true},
		{"a host that is gone", "order p", 9, 504, "", time.Second + pool.LastResortDialTimeout, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				for name, addr := range map[string]string{"p": "10.0.0.20:80", "q": "10.0.0.21:80", "dead": deadAddr} {
					l.addPhysical("web", name, "http://"+addr)
					l.net.SetBlackholed(addr, name == "dead")
					if name != "dead" {
						l.serve(addr, respondWithName(name))
					}
				}
				h := l.serveAgent("front", frontAddr, l.webSite(row.chain))
				dial := h.pools.Config.Dial
				h.pools.Config.Dial = func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
					if addr == "10.0.0.20:80" && row.lost > 0 {
						row.lost--
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return dial(ctx, from, addr)
				}
				got := l.send("POST / HTTP/1.1\nHost: x\nContent-Length: 2\n\nhi")
				o := l.outcome()
				if got.StatusCode != row.status || (row.status == 200 && got.body != row.body) || o.Took != row.took {
					t.Errorf("got %d %q after %v (%v), want %d %q after %v", got.StatusCode, got.body, o.Took, o.Err, row.status, row.body, row.took)
				}
				if p := l.liveOf("web", "p"); p.Unreachable(time.Now()) != row.charged && row.chain != "order p dead" {
					t.Errorf("unreachable: %v, want %v", p.Unreachable(time.Now()), row.charged)
				}
			})
		})
	}
}

// If no other member is available, the TLS handshake with a busy server may take as long as the
// response timeout.
func TestTLSWithABusyServer(t *testing.T) {
	for _, row := range []struct {
		busy   time.Duration
		status int
	}{{20 * time.Second, 200}, {2 * time.Minute, 504}} {
		inLab(t, func(t *testing.T, l *lab) {
			s, addr := newSiteCerts(t, "shop.test"), "10.0.0.20:443"
			cert := *s.certs["shop.test"]
			srv := &http.Server{Handler: respondWithName("fine"), ErrorLog: log.New(io.Discard, "", 0)}
			ln := tls.NewListener(l.net.Listen(addr), &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
				time.Sleep(row.busy)
				return &tls.Config{Certificates: []tls.Certificate{cert}, MaxVersion: tls.VersionTLS12}, nil // in TLS 1.3 both ends write at once, which deadlocks a pipe
			}})
			go func() { _ = srv.Serve(ln) }()
			// srv.Close would hold a mutex while close_notify waits for a reader, and a goroutine
			// blocked on a mutex stops the fake clock.
			t.Cleanup(func() { _ = ln.Close(); time.Sleep(row.busy) })
			l.addPhysical("web", "p", "https://"+addr)
			site := l.webSite()
			site.Physicals = map[string]ConnSettings{"web": {TLS: &tls.Config{RootCAs: s.roots, ServerName: "shop.test", Time: func() time.Time { return cert.Leaf.NotAfter }}}}
			l.serveAgent("front", frontAddr, site)
			if got := l.get("/"); got.StatusCode != row.status {
				t.Errorf("busy for %v: %d after %v, want %d (%v)", row.busy, got.StatusCode, l.outcome().Took, row.status, l.outcome().Err)
			}
		})
	}
}

func TestReorderingChainSkipsDeadMembers(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for i := range 9 {
			l.addPhysical("web", fmt.Sprint("dead", i), fmt.Sprintf("http://10.0.1.%d:80", i+1))
		}
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", respondWithName("p"))
		l.serveAgent("front", frontAddr, l.webSite("shuffle"))
		for range 30 {
			if got := l.send(sizedRequest("POST", 3)); got.StatusCode != 200 {
				t.Fatalf("%d after %d attempts", got.StatusCode, l.outcome().Attempts)
			}
		}
	})
}
