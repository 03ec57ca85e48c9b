package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/route"
)

// An exchange object is reused for later requests. Resetting it must clear all state of the
// previous request.
func TestExchangeReset(t *testing.T) {
	h := &Proxy{}
	x := new(exchange)
	if _, err := h1.ParseRequest([]byte("GET /secret?a HTTP/1.1\r\nHost: x\r\nCookie: a=b\r\n\r\n"), nil, &x.req); err != nil {
		t.Fatal(err)
	}
	x.h, x.site, x.finished, x.countedInFlight, x.holdsRetryBudget = h, &site{}, true, true, true
	x.path.Raw, x.query, x.path.Normalized, x.host, x.rewrittenPath = "/secret", "a", "/secret", "x", []byte("/other")
	x.status, x.bytesSent, x.reason, x.location, x.hop = 200, 7, failure.RedirectToMember, "https://y/", &x.parsedHop
	x.client.Proto, x.client.ForwardedFor, x.routingCookies = "https", []string{"192.0.2.1"}, &routingCookies{}
	x.chosen.member, x.tried, x.busyMembers, x.ignoreLoadLimits = &node.Member{}, []*node.Member{nil}, []*node.Member{nil}, true
	x.body.buf, x.body.err, x.resConnOptions = &socket.Buffer{}, errors.New("x"), []byte("close")
	x.timeouts.clientGone.Store(true)
	x.timeouts.wakeable, x.timeouts.waker.woken, x.outcome.Err = true, true, errors.New("x")
	x.at.member, x.at.origin, x.at.respondedAt, x.at.cookie = &node.Member{}, &Origin{}, time.Unix(1, 0), sampleCookie()
	x.reset()
	if x.at.attemptState != (attemptState{}) {
		t.Errorf("attempt state survived the reset: %+v", &x.at.attemptState)
	}
	if !reflect.ValueOf(&x.requestState).Elem().IsZero() || !reflect.ValueOf(&x.timeouts).Elem().IsZero() {
		t.Errorf("request state survived the reset: %+v", &x.requestState)
	}
	fields := x.req.Fields
	x.req.Fields = nil
	if len(fields) > 0 || !reflect.DeepEqual(x.req, h1.Request{}) {
		t.Errorf("the request survived the reset: %+v with %d headers", &x.req, len(fields))
	}
}

func sampleCookie() candidacy.MemberCookie {
	chain, _ := candidacy.Builtin().Parse([]string{"addSession"})
	req := new(candidacy.Request)
	chain.Select(req, nil)
	return req.CookieFor(new(node.Member))
}

// The tests below check robustness against misbehaving members and clients, and against panics.

// If a member fails after sending part of its response headers, that part must not appear in the
// next member's response.
func TestTruncatedHeadersLeaveNoState(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "half", "http://127.0.0.1:8080")
		l.addPhysical("web", "whole", "http://127.0.0.1:8081")
		l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
			_, _ = http.ReadRequest(r)
			_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\nSet-Cookie: s=of-somebody\r\nX-A")
		})
		l.serveConns("127.0.0.1:8081", func(_ int, c net.Conn, r *bufio.Reader) {
			_, _ = http.ReadRequest(r)
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-Filler: "+strings.Repeat("x", 60)+"\r\n\r\nhi")
		})
		l.serveAgent("front", frontAddr, l.webSite("order half whole"))
		for range 20 { // buffers are reused in random order
			got := l.get("/")
			if got.StatusCode != 200 || got.body != "hi" || got.Header.Get("Set-Cookie") != "" || got.Header.Get("X-Filler") == "" {
				t.Fatalf("%s, headers %v, body %q", got.Status, got.Header, got.body)
			}
		}
	})
}

// If a member responds with 101 during an upload, although no upgrade was requested, the proxy must
// stop forwarding the request body.
func TestUnrequested101StopsTheRequestBody(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
			_, _ = http.ReadRequest(r)
			_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(io.Discard, r)
		})
		h := l.serveAgent("front", frontAddr, l.webSite())
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\nhello")
		if got := l.read(c, "POST"); got.StatusCode != 502 {
			t.Errorf("got %s, want 502", got.Status)
		}
		synctest.Wait()
		if o := l.outcome(); o.Status != 502 || l.liveOf("web", "p").Outstanding() != 0 {
			t.Errorf("the attempt has not ended; outcome %+v", o)
		}
		go func() { _, _ = io.WriteString(c, strings.Repeat("x", 1000)) }() // only one goroutine may read this
		synctest.Wait()
		_ = c.Close()
		synctest.Wait()
		if h.InFlight() != 0 {
			t.Errorf("got %d requests in flight, want 0", h.InFlight())
		}
	})
}

// A panic during a request leaves no request counted as in flight and no connection open.
func TestPanicReleasesCounters(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if r.URL.Path == "/long" {
				<-r.Context().Done()
			}
		}))
		snap := l.snapshot("front")
		var at string
		oops := func(where string) {
			if at == where {
				panic("oops")
			}
		}
		o := newTestOrigin("web", "127.0.0.1:8080")
		step := candidacy.Spec{Name: "oops", Make: func(*candidacy.Args) candidacy.Step {
			return candidacy.Step{Run: func(_ *candidacy.Request, in []*node.Member) []*node.Member { oops("choose"); return in }}
		}}
		chain, errs := candidacy.NewRegistry(step).Parse([]string{"oops"})
		if errs != nil {
			t.Fatal(errs)
		}
		var reads atomic.Int32
		h := New(Config{
			Self: idOf("front"), Dial: l.net.Dial, Done: func(*Outcome) { oops("done") },
			Snapshot: func() *node.Snapshot { return snap },
			Now: func() time.Time {
				// The pool's timer reads the clock too, and must not read at.
				if strings.Contains(string(debug.Stack()), "(*exchange)") && at == "now" && reads.Add(1) == 3 {
					oops("now")
				}
				if strings.Contains(string(debug.Stack()), "(*pump).read") && at == "pump" {
					oops("pump")
				}
				return time.Now()
			},
		}, &Settings{Origins: []*Origin{o}, Routes: l.routes(route.Route{Path: "/", Farm: "web", Chain: chain})})
		l.listen(frontAddr, h, ServerConfig{})
		t.Cleanup(h.pools.CloseIdle)
		for _, at = range []string{"choose", "done", "now", "pump"} {
			reads.Store(0)
			c := l.conn(clientAddr, frontAddr)
			text := "PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n"
			if at != "pump" {
				text += "0\r\n\r\n"
			}
			go func() { _, _ = io.WriteString(c, text) }()
			_, _ = io.Copy(io.Discard, c)
			synctest.Wait()
			live := l.liveOf("web", "p")
			if h.InFlight() != 0 || h.retriesInFlight.Load() != 0 || live.Outstanding() != 0 {
				t.Errorf("after a panic in %s: got %d in flight, %d retries, %d outstanding; want none", at, h.InFlight(), h.retriesInFlight.Load(), live.Outstanding())
			}
		}
		h.pools.CloseIdle()
		for _, st := range h.pools.Stats() {
			if st.Open != 0 {
				t.Errorf("%d connections to %s are counted as open", st.Open, st.Addr)
			}
		}
	})
}

// loopbackFront starts a front over real sockets, with a static server at each of the given
// addresses.
func loopbackFront(t *testing.T, cfg ServerConfig, site *Settings, members ...net.Addr) (*Proxy, string) {
	t.Helper()
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(t)}})
	if err != nil {
		t.Fatal(err)
	}
	site.Routes = routes
	parts := node.Parts{Taken: time.Now(), Live: node.NewLiveSet()}
	for i, m := range members {
		parts.Physicals = append(parts.Physicals, node.Physical{
			Farm: "web", Name: string(rune('a' + i)), URL: mustURL("http://" + m.String()),
		})
	}
	snap := node.NewSnapshot(parts)
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }}, site)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(cfg)
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ln) })
	t.Cleanup(func() { _ = srv.Close(); wg.Wait(); h.pools.CloseIdle() })
	return h, ln.Addr().String()
}

// If a member aborts a response that has neither a length nor chunks, a TLS client must see an
// error instead of a clean end of the connection.
func TestAbortedResponseOverTLSLooksIncomplete(t *testing.T) {
	server, client := keyPair(t)
	member := listenLoopback(t, func(c net.Conn) {
		_, _ = http.ReadRequest(bufio.NewReader(c))
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n")
	})
	_, addr := loopbackFront(t, ServerConfig{TLS: server}, &Settings{}, member.Addr())
	c, err := tls.Dial("tcp", addr, client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = io.WriteString(c, "GET / HTTP/1.0\r\nHost: x\r\n\r\n")
	if b, err := io.ReadAll(c); err == nil {
		t.Errorf("got %q and a clean EOF, want an error", b)
	}
}

func TestTotalTimeoutDoesNotAffectNextRequest(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", respondWithName("p"))
		s := l.webSite()
		s.Total = 5 * time.Second
		l.serveAgent("front", frontAddr, s)
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, strings.ReplaceAll(rawRequest("GET", "/"), "\n", "\r\n"))
		l.read(c, "GET")
		time.Sleep(10 * time.Second)
		_, _ = io.WriteString(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
		if got := l.read(c, "POST"); got.StatusCode != 100 {
			t.Fatalf("got %s, want 100", got.Status)
		}
		_, _ = io.WriteString(c, "hi")
		if got := l.read(c, "POST"); got.body != "p" {
			t.Errorf("got %s, want the member's response", got.Status)
		}
	})
}

// An HTTP/2 client's disconnect is not a member failure, at any stage of the response.
func TestHTTP2DisconnectIsAClientFault(t *testing.T) {
	for _, way := range []string{"103", "body"} {
		t.Run(way, func(t *testing.T) {
			inHTTP2(t, nil, func(t *testing.T, l *lab, tr *http.Transport) {
				ctx, cancel := context.WithCancel(t.Context())
				l.serveConns("127.0.0.1:8081", func(_ int, c net.Conn, r *bufio.Reader) {
					_, _ = http.ReadRequest(r)
					if way == "body" {
						_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
					}
					time.AfterFunc(5*time.Millisecond, cancel)
					for range 30 {
						time.Sleep(time.Millisecond)
						part := "HTTP/1.1 103 Early Hints\r\n\r\n"
						if way == "body" {
							part = strings.Repeat("x", 10000)
						}
						if _, err := io.WriteString(c, part); err != nil {
							return
						}
					}
				})
				l.addPhysical("web", "p", "http://127.0.0.1:8081")
				l.serveAgent("front", "10.0.0.1:81", l.webSite())
				tr.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
					return l.conn(clientAddr, "10.0.0.1:81"), nil
				}
				_, _ = fetch(tr, newRequest(t, "GET", "/", nil).WithContext(ctx))
				time.Sleep(time.Second)
				if o := l.outcome(); o.Reason != "client" {
					t.Errorf("outcome: %d, %q, %v", o.Status, o.Reason, o.Err)
				}
				if live := l.liveOf("web", "p"); live.Failed() != 0 || live.Outstanding() != 0 {
					t.Errorf("the member: failed %d, outstanding %d", live.Failed(), live.Outstanding())
				}
			})
		})
	}
}

// Time spent waiting for a connection does not count against the response timeout.
func TestResponseTimeoutStartsAfterTheRequest(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(700 * time.Millisecond) }))
		s := l.webSite()
		s.ResponseHead = time.Second
		s.Physicals = map[string]ConnSettings{"web": {Conns: 1}}
		l.serveAgent("front", frontAddr, s)
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				if got := l.get("/"); got.StatusCode != 200 {
					t.Errorf("got %s, want 200", got.Status)
				}
			})
		}
		wg.Wait()
	})
}

// slowDeadlineConn is a connection on which setting a deadline blocks until release is closed.
type slowDeadlineConn struct {
	net.Conn
	begun, release chan struct{}
	set            atomic.Bool
}

func (c *slowDeadlineConn) SetReadDeadline(time.Time) error {
	close(c.begun)
	<-c.release
	c.set.Store(true)
	return nil
}

// Shutdown interrupts idle connections. It must not interrupt a connection on which a request
// arrives at the same moment, or reading the request body would time out.
func TestShutdownDoesNotInterruptARequest(t *testing.T) {
	c := &slowDeadlineConn{begun: make(chan struct{}), release: make(chan struct{})}
	conn := &trackedConn{socket: c}
	conn.state.Store(stateIdle)
	go conn.closeIfIdle()
	<-c.begun
	go func() {
		for range 100 {
			runtime.Gosched()
		}
		close(c.release)
	}()
	conn.markBusy()
	if !c.set.Load() {
		t.Error("a request began while Shutdown was about to interrupt the connection")
	}
	conn.closeIfIdle() // must not set a deadline, which would close begun twice
}
