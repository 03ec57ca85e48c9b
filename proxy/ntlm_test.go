package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// connAuthServer returns a web server with connection-based authentication, like NTLM. A login
// takes three requests. The response to the second contains a challenge, which the third must
// answer on the same connection. The connection then belongs to that user. Each response names the
// user, the server and the connection number.
func connAuthServer(server string) func(int, net.Conn, *bufio.Reader) {
	return func(n int, c net.Conn, r *bufio.Reader) {
		user, challenge := "", ""
		for i := 0; ; i++ {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			body, _ := io.ReadAll(req.Body)
			ask := ""
			if token, ok := strings.CutPrefix(req.Header.Get("Authorization"), "NTLM "); ok {
				if name, answers := strings.CutSuffix(token, "+"+challenge); answers && challenge != "" {
					user, challenge = name, ""
				} else {
					user, challenge = "", fmt.Sprintf("%s%d-%d", server, n, i)
					ask = " " + challenge
				}
			}
			said := ""
			switch {
			case user == "":
				_, _ = fmt.Fprintf(c, "HTTP/1.1 401 X\r\nWWW-Authenticate: Negotiate\r\nWWW-Authenticate: NTLM%s\r\nContent-Length: 0\r\n\r\n", ask)
				continue
			case req.Header.Get("Upgrade") != "":
				_, _ = fmt.Fprintf(c, "HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n%s", user)
				_, _ = io.Copy(io.Discard, r)
				return
			}
			said = fmt.Sprintf("%s at %s%d%s", user, server, n, body)
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(said))
			if req.Method != "HEAD" {
				_, _ = io.WriteString(c, said)
			}
		}
	}
}

// singleConnClient is a test client that sends all its requests on one connection.
type singleConnClient struct {
	l *lab
	c net.Conn
}

func (l *lab) newConnClient(addr string) *singleConnClient {
	return &singleConnClient{l, l.conn(addr, frontAddr)}
}

// get sends a request with these headers, and returns the body, or the status if it is not 200.
func (v *singleConnClient) get(fields ...string) string {
	return v.send(rawRequest("GET", "/", fields...))
}

func (v *singleConnClient) send(request string) string {
	v.l.t.Helper()
	go func() { _, _ = io.WriteString(v.c, strings.ReplaceAll(request, "\n", "\r\n")) }()
	res := v.l.read(v.c, strings.Fields(request)[0])
	v.l.outcomeCount()
	if res.StatusCode != 200 {
		return res.Status + strings.TrimPrefix(last(res.Header["Www-Authenticate"]), "NTLM")
	}
	return res.body
}

func last(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[len(list)-1]
}

// challengeResponse returns the Authorization header with which user answers a challenge. The
// parameter asked is the result of singleConnClient.get that contains the challenge.
func challengeResponse(asked, user string) string {
	return "Authorization: NTLM " + user + "+" + asked[strings.LastIndexByte(asked, ' ')+1:]
}

// login sends all three requests of a login, and returns the result of the last.
func (v *singleConnClient) login(user string, fields ...string) string {
	v.l.t.Helper()
	if got := v.get(fields...); got != "401 X" {
		v.l.t.Fatalf("without a login: %q", got)
	}
	return v.get(append(fields, challengeResponse(v.get(append(fields, "Authorization: NTLM hello")...), user))...)
}

// expect sends a request and checks the result.
func (v *singleConnClient) expect(want, what string, fields ...string) {
	v.l.t.Helper()
	if got := v.get(fields...); got != want {
		v.l.t.Errorf("%s: %q, want %q", what, got, want)
	}
}

// startLoginFarm starts a front with the static servers p and q, which require a login. The
// balancing chain prefers p.
func (l *lab) startLoginFarm(change ...func(*Settings)) *Proxy {
	for i, name := range []string{"p", "q"} {
		addr := fmt.Sprintf("127.0.0.1:%d", 8080+i)
		l.addPhysical("web", name, "http://"+addr)
		l.serveConns(addr, connAuthServer(name))
	}
	s := l.webSite("order p q")
	for _, f := range change {
		f(s)
	}
	return l.serveAgent("front", frontAddr, s)
}

// After a login, a client's requests use the authenticated member connection, even if the balancing
// chain would pick another member. No other client may use that connection.
func TestConnAuthPinsTheConnection(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		h := l.startLoginFarm()
		alice, bob := l.newConnClient(clientAddr), l.newConnClient("192.0.2.8")
		if got := alice.login("alice"); got != "alice at p1" {
			t.Errorf("login: got %q", got)
		}
		alice.expect("alice at p1", "the next request")
		bob.expect("401 X", "another client")
		h.SetSite(l.webSite("order q p"))
		alice.expect("alice at p1", "after a reload to another chain")
		if got := bob.login("bob"); got != "bob at p2" {
			t.Errorf("login after a challenge from p: got %q", got)
		}
		carol := l.newConnClient("192.0.2.9")
		carol.expect("401 X", "a new client")
		alice.expect("alice at p1", "after others came")
		time.Sleep(50 * time.Second)
		alice.expect("alice at p1", "after a pause")
		_, _, _ = alice.c.Close(), bob.c.Close(), carol.c.Close()
		time.Sleep(10 * time.Second)
		for _, p := range h.pools.Stats() {
			if p.Open != 0 {
				t.Errorf("when all are gone, %d connections to %s are open", p.Open, p.Addr)
			}
		}
		l.newConnClient(clientAddr).expect("401 X", "the same client on a new connection")
	})
}

func TestConnAuthAppliesToAllRequests(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startLoginFarm()
		alice := l.newConnClient(clientAddr)
		if got := alice.send("POST / HTTP/1.1\nHost: x\nAuthorization: NTLM hello\nContent-Length: 0\n\n"); got != "401 X p1-0" {
			t.Errorf("a POST whose body is held back, as curl sends it: %q", got)
		}
		for _, tc := range [][2]string{
			{"POST / HTTP/1.1\nHost: x\nAuthorization: NTLM alice+p1-0\nContent-Length: 5\n\n, hi!", "alice at p1, hi!"},
			{"POST / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n5\n, hi!\n0\n\n", "alice at p1, hi!"},
			{"POST / HTTP/1.1\nHost: x\nContent-Length: 100000\n\n" + strings.Repeat("x", 100000), "alice at p1" + strings.Repeat("x", 100000)},
			{"HEAD / HTTP/1.1\nHost: x\n\n", ""},
			{"GET / HTTP/1.1\nHost: x\n\n", "alice at p1"},
			{strings.ReplaceAll(webSocketRequest, "\r", ""), "101 X"},
		} {
			if got := alice.send(tc[0]); got != tc[1] {
				t.Errorf("%.60q: %.60q, want %.60q", tc[0], got, tc[1])
			}
		}
	})
}

// With two agents, the front dedicates a connection to each logged-in client. The member's agent
// uses that connection to tell the clients apart.
func TestConnAuthOverAHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addNode("www2", "10.0.0.3:80", "web")
		for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80"} {
			l.serveConns(originBehind(addr), connAuthServer(name))
			l.serveAgent(name, addr, &Settings{Origins: []*Origin{newTestOrigin("web", originBehind(addr))}})
		}
		h := l.serveAgent("front", frontAddr, l.webSite("order www1 www2"))
		alice, bob := l.newConnClient(clientAddr), l.newConnClient("192.0.2.8")
		if got := alice.login("alice"); got != "alice at www11" {
			t.Errorf("login: got %q", got)
		}
		bob.expect("401 X", "another client")
		h.SetSite(l.webSite("order www2 www1"))
		alice.expect("alice at www11", "after a reload to another chain")
		if got := bob.login("bob"); got != "bob at www12" {
			t.Errorf("the second one to log in gets %q", got)
		}
		alice.expect("alice at www11", "after others came")
		if o := l.last["www1"]; !o.Hop {
			t.Error("no request came over a hop")
		}
		_, _ = alice.c.Close(), bob.c.Close()
		time.Sleep(time.Second)
		if s := l.handler["www1"].pools.Stats()[0]; s.Open != 0 {
			t.Errorf("when their clients are gone, %d connections to the web server are open", s.Open)
		}
	})
}

// originBehind returns the address of the web server behind the agent at the given address.
func originBehind(agent string) string { return strings.Replace(agent, ":80", ":8080", 1) }

// Another proxy may send the requests of several clients over one connection. They must not share a
// login, whether that proxy is trusted or not.
func TestConnAuthOfSeveralClientsOnOneConnection(t *testing.T) {
	for _, trusted := range [][]netip.Prefix{nil, {netip.MustParsePrefix(clientAddr + "/32")}} {
		testMultipleLogins(t, trusted)
	}
}

func testMultipleLogins(t *testing.T, trusted []netip.Prefix) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startLoginFarm(func(s *Settings) { s.Trusted = trusted })
		proxy := l.newConnClient(clientAddr)
		for i := range pool.MaxPinnedConns {
			from, user := fmt.Sprintf("X-Forwarded-For: 198.51.100.%d", i+1), fmt.Sprintf("user%d", i)
			if got := proxy.login(user, from); !strings.HasPrefix(got, user+" at ") {
				t.Fatalf("%s gets %q", user, got)
			}
		}
		proxy.expect("user5 at p6", "the sixth one once more", "X-Forwarded-For: 198.51.100.6")
		proxy.expect("401 X", "one that has not logged in", "X-Forwarded-For: 198.51.100.200")
		proxy.expect("401 X", "the longest-idle client, evicted at the limit", "X-Forwarded-For: 198.51.100.1")
		proxy.expect("user5 at p6", "the sixth one, at last", "X-Forwarded-For: 198.51.100.6")
	})
}

// If a request has NTLM or Negotiate credentials that the member did not ask for, it gets a
// dedicated member connection. That connection must be closed after the response.
func TestUnrequestedConnAuthPinsNothing(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serveConns("127.0.0.1:8080", rawResponder(200, "p"))
		h := l.serveAgent("front", frontAddr, l.webSite("order p"))
		for range 10 {
			l.newConnClient(clientAddr).expect("p", "a claim", "Authorization: Negotiate YII=")
		}
		if s := h.pools.Stats()[0]; s.Open != 0 {
			t.Errorf("%d connections are open", s.Open)
		}
	})
}

// If a login completes in one request, the member connection stays reserved for the client only if
// the response has "Persistent-Auth: true", as IIS sends it.
func TestPersistentAuth(t *testing.T) {
	for lasts, conns := range map[string]int{"true": 1, "false": 3} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
				for {
					if _, err := http.ReadRequest(r); err != nil {
						return
					}
					_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nPersistent-Auth: %s\r\nContent-Length: 0\r\n\r\n", lasts)
				}
			})
			l.serveAgent("front", frontAddr, l.webSite("order p"))
			alice := l.newConnClient(clientAddr)
			for range 3 {
				alice.expect("", "a request", "Authorization: Negotiate YII=")
			}
			if n := l.net.DialCount("127.0.0.1:8080"); n != conns {
				t.Errorf("Persistent-Auth: %s: %d connections, want %d", lasts, n, conns)
			}
		})
	}
}

// If an agent refuses the request, the login ends and the request goes to another member
// unauthenticated.
func TestConnAuthAtAnAgentThatRefuses(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		var down atomic.Bool
		for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80"} {
			l.addNode(name, addr, "web")
			l.serveConns(originBehind(addr), connAuthServer(name))
		}
		for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80"} {
			o := newTestOrigin("web", originBehind(addr))
			if name == "www1" {
				o.Ready = func() (bool, string) { return !down.Load(), "" }
			}
			l.serveAgent(name, addr, &Settings{Origins: []*Origin{o}})
		}
		l.serveAgent("front", frontAddr, l.webSite("order www1 www2"))
		alice := l.newConnClient(clientAddr)
		if got := alice.login("alice"); got != "alice at www11" {
			t.Errorf("login: got %q", got)
		}
		down.Store(true)
		alice.expect("401 X", "when the origin is down")
		if got := alice.login("alice"); got != "alice at www21" {
			t.Errorf("second login: got %q", got)
		}
		down.Store(false)
		alice.expect("alice at www21", "when it is back")
	})
}

// Connections reserved for logged-in clients must not starve other clients. The reserved connection
// that has been idle longest is closed, and its client must log in again.
func TestPinnedConnectionsYield(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startLoginFarm(func(s *Settings) { s.Physicals = map[string]ConnSettings{"web": {Conns: 2}} })
		alice, bob := l.newConnClient(clientAddr), l.newConnClient("192.0.2.8")
		alice.login("alice")
		bob.login("bob")
		alice.expect("alice at p1", "below the connection limit")
		start := time.Now()
		l.newConnClient("192.0.2.9").expect("401 X", "a third one")
		if took := time.Since(start); took > 0 {
			t.Errorf("the third one waited for %v", took)
		}
		alice.expect("alice at p1", "the recently active client")
		bob.expect("401 X", "the longest-idle client")
		if got := bob.login("bob"); !strings.HasPrefix(got, "bob at p") {
			t.Errorf("second login: got %q", got)
		}
	})
}

// During a login handshake, the client keeps its member connection for a limited time, even if
// other requests are waiting for a connection.
func TestPinnedConnectionsDoNotYieldDuringHandshake(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startLoginFarm(func(s *Settings) { s.Physicals = map[string]ConnSettings{"web": {Conns: 1}} })
		alice, other := l.newConnClient(clientAddr), l.newConnClient("192.0.2.8")
		asked := alice.get("Authorization: NTLM hello")
		got := make(chan string, 1)
		start := time.Now()
		go func() {
			_, _ = io.WriteString(other.c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			got <- l.read(other.c, "GET").Status
		}()
		time.Sleep(100 * time.Millisecond)
		alice.expect("alice at p1", "a prompt answer to the challenge", challengeResponse(asked, "alice"))
		if s := <-got; s != "401 X" || time.Since(start) > 101*time.Millisecond {
			t.Errorf("the waiting client got %q after %v", s, time.Since(start))
		}
		asked = alice.get("Authorization: NTLM hello")
		start = time.Now()
		other.expect("401 X", "waiting behind an abandoned handshake")
		if took := time.Since(start); took != 500*time.Millisecond {
			t.Errorf("that took %v", took)
		}
		if s := alice.get(challengeResponse(asked, "alice")); !strings.HasPrefix(s, "401 X p") {
			t.Errorf("a late answer to the challenge: got %q", s)
		}
	})
}

// A client must stay logged in as long as its member accepts requests and its requests are routed
// to that member's farm.
func TestConnAuthFollowsItsMember(t *testing.T) {
	for _, tc := range []struct {
		what     string
		farms    []node.FarmInfo
		standing node.Standing // state of the member p
		want     string
	}{
		{"healthy", nil, node.Standing{}, "alice at p1"},
		{"the member drains", nil, node.Standing{Drain: true}, "alice at p1"},
		{"the member is off", nil, node.Standing{Off: true}, "401 X"},
		{"the farm is off", []node.FarmInfo{farmInfo("web", node.Standing{Off: true}, "", "")}, node.Standing{}, "503 Service Unavailable"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				h := l.startLoginFarm()
				alice := l.newConnClient(clientAddr)
				alice.login("alice")
				h.SetSite(l.webSite("order q p"))
				l.setView("front", tc.farms, map[string]node.Standing{"p": tc.standing})
				alice.expect(tc.want, tc.what)
			})
		})
	}
}

// A login persists however the member was selected: through a fallback farm, a fallback URL or a
// routing cookie, or without any route.
func TestConnAuthInAllTopologies(t *testing.T) {
	off := node.Standing{Off: true}
	for _, tc := range []struct {
		what  string
		site  func(l *lab, s *Settings)
		farms func() []node.FarmInfo
		field string
	}{
		{"a fallback farm", func(l *lab, s *Settings) {
			s.Routes = l.routes(route.Route{Path: "/", Farm: "old", Chain: l.chain("shuffle")})
		}, func() []node.FarmInfo { return []node.FarmInfo{farmInfo("old", off, "web", "")} }, "A: b"},
		{"a fallback URL", func(l *lab, s *Settings) {
			s.Routes = l.routes(route.Route{Path: "/", Farm: "old", Chain: l.chain("shuffle")})
		}, func() []node.FarmInfo { return []node.FarmInfo{farmInfo("old", off, "http://127.0.0.1:8080/", "")} }, "A: b"},
		{"a cookie that names the member", func(_ *lab, s *Settings) { s.Cookie = testCookie() }, nil, "stick"},
		{"our own origin, without a route", func(_ *lab, s *Settings) {
			s.Routes, s.Origins = nil, []*Origin{newTestOrigin("web", "127.0.0.1:8080")}
		}, nil, "A: b"},
		{"a PROXY header", func(_ *lab, s *Settings) { s.Physicals = map[string]ConnSettings{"web": {ProxyProtocol: 1}} }, nil, "A: b"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.startLoginFarm(func(s *Settings) { tc.site(l, s) })
				if tc.what == "a PROXY header" {
					l.serveConns("127.0.0.1:8080", func(n int, c net.Conn, r *bufio.Reader) {
						if line, _ := r.ReadString('\n'); !strings.HasPrefix(line, "PROXY TCP4 192.0.2.") {
							t.Errorf("a connection begins with %q", line)
						}
						connAuthServer("p")(n, c, r)
					})
				}
				if tc.farms != nil {
					l.setView("front", tc.farms(), nil)
				}
				if tc.field == "stick" {
					tc.field = cookieHeader(signedCookie(Stick, "p"))
				}
				alice := l.newConnClient(clientAddr)
				got := alice.login("alice", tc.field)
				if !strings.HasPrefix(got, "alice at ") {
					t.Errorf("login: got %q", got)
				}
				alice.expect(got, "the next request", tc.field)
				if got := l.newConnClient("192.0.2.8").get(tc.field); got != "401 X" {
					t.Errorf("another client got %q", got)
				}
			})
		})
	}
}

// If the member has closed the connection, the request uses a new one and the client logs in again.
func TestConnAuthAfterConnectionClosed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startLoginFarm(func(s *Settings) {
			s.Routes = l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain("order q p")})
		})
		l.serveConns("127.0.0.1:8081", func(n int, c net.Conn, r *bufio.Reader) {
			go func() { time.Sleep(5 * time.Second); _ = c.Close() }()
			connAuthServer("q")(n, c, r)
		})
		alice := l.newConnClient(clientAddr)
		if got := alice.login("alice"); got != "alice at q1" {
			t.Errorf("login: got %q", got)
		}
		time.Sleep(6 * time.Second)
		if got := alice.send("POST / HTTP/1.1\nHost: x\nContent-Length: 2\n\nhi"); got != "401 X" {
			t.Errorf("a POST after that gets %q", got)
		}
		if got := alice.login("alice"); got != "alice at q2" {
			t.Errorf("second login: got %q", got)
		}
	})
}

// Logins must also work for HTTP/2 clients. A client's concurrent requests are sent one at a time
// on its reserved member connection.
func TestConnAuthOverHTTP2(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startLoginFarm()
		client := func() func(fields ...string) string {
			tr := &http.Transport{Protocols: onlyH2C, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return l.net.Dial(ctx, netip.MustParseAddr(clientAddr), frontAddr)
			}}
			t.Cleanup(tr.CloseIdleConnections)
			return func(fields ...string) string {
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://x/", nil)
				for _, f := range fields {
					req.Header.Set("Authorization", strings.TrimPrefix(f, "Authorization: "))
				}
				res, body := fetch(tr, req)
				if res == nil || res.StatusCode != 200 {
					return fmt.Sprint(body, " ", last(res.Header["Www-Authenticate"]))
				}
				return body
			}
		}
		alice, bob := client(), client()
		var early sync.WaitGroup
		for range 5 {
			early.Go(func() {
				if got := alice(); got != " NTLM" {
					t.Errorf("without a login: %q", got)
				}
			})
		}
		early.Wait()
		l.outcomeCount()
		if got := alice(challengeResponse(alice("Authorization: NTLM hello"), "alice")); !strings.HasPrefix(got, "alice at p") {
			t.Errorf("login: got %q", got)
		}
		if got := bob(); got != " NTLM" {
			t.Errorf("another client got %q", got)
		}
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				if got := alice(); !strings.HasPrefix(got, "alice at p") {
					t.Errorf("one of many requests at once gets %q", got)
				}
			})
		}
		wg.Wait()
		l.outcomeCount()
	})
}

// A connection is not shared once either side sends a header for connection-based authentication.
func TestPinnedConnectionIsNotShared(t *testing.T) {
	for _, tc := range []struct {
		what            string
		request, answer string // headers
		conns           int    // connections needed for this request plus one from another client
	}{
		{"the client logs in", "Authorization: NTLM TlRM\r\n", "", 2},
		{"the client logs in with a hop-by-hop header", "Connection: authorization\r\nauthorization: negotiate YII=\r\n", "", 2},
		{"the server asks for it", "", "WWW-Authenticate: Basic realm=\"a\", NTLM\r\n", 2},
		{"the server ends it", "", "Www-Authenticate:negotiate oYG1\r\n", 2},
		{"per-request authentication", "Authorization: Basic YTpi\r\n", "WWW-Authenticate: Digest realm=\"NTLM\"\r\n", 1},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.addPhysical("web", "p", "http://127.0.0.1:8080")
				l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
					for {
						if _, err := http.ReadRequest(r); err != nil {
							return
						}
						_, _ = fmt.Fprintf(c, "HTTP/1.1 401 X\r\n%sContent-Length: 0\r\n\r\n", tc.answer)
					}
				})
				l.serveAgent("front", frontAddr, l.webSite("order p"))
				l.send("GET / HTTP/1.1\nHost: x\n" + strings.ReplaceAll(tc.request, "\r", "") + "\n")
				l.outcomeCount()
				l.sendTo(frontAddr, "192.0.2.8", "GET / HTTP/1.1\nHost: x\n\n")
				l.outcomeCount()
				if n := l.net.DialCount("127.0.0.1:8080"); n != tc.conns {
					t.Errorf("two clients had %d connections, want %d", n, tc.conns)
				}
			})
		})
	}
}
