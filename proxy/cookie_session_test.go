package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/proxy/route"
)

// With a session cookie, a client's requests must go to the same member as long as that member is
// available.
func TestSessionCookie(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		stop := map[string]func() error{}
		for name, addr := range map[string]string{"p1": "127.0.0.1:8081", "p2": "127.0.0.1:8082"} {
			l.addPhysical("web", name, "http://"+addr)
			stop[name] = l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Set-Cookie", "own=1")
				respondWithName(name)(w, r)
			})).Close
		}
		l.serveAgent("front", frontAddr, l.webSite("bySession BACKHAND", "byRandom", "addSession BACKHAND Max-Age=60"))

		first := l.get("/")
		set := first.Cookies()
		if len(set) != 2 || set[0].Name != "own" || set[1].Name != "BACKHAND" || set[1].MaxAge != 60 || !set[1].HttpOnly {
			t.Fatalf("the client is given %v", first.Header["Set-Cookie"])
		}
		cookie := "Cookie: own=1; BACKHAND=" + set[1].Value
		for range 10 {
			got := l.get("/", cookie)
			if got.body != first.body {
				t.Errorf("served by %s, and first by %s", got.body, first.body)
			}
			if d := cmp.Diff([]string{"own=1"}, got.Header["Set-Cookie"]); d != "" {
				t.Errorf("a client that has its cookie is given (-want +got):\n%s", d)
			}
		}

		_ = stop[first.body]()
		moved := l.get("/", cookie)
		if moved.body == first.body || len(moved.Cookies()) != 2 || moved.Cookies()[1].Value == set[1].Value {
			t.Errorf("after %s went, %s answers and gives %v", first.body, moved.body, moved.Header["Set-Cookie"])
		}
		for range 10 {
			if got := l.get("/", "Cookie: BACKHAND="+moved.Cookies()[1].Value); got.body != moved.body || len(got.Cookies()) != 1 {
				t.Errorf("served by %s, and moved to %s; given %v", got.body, moved.body, got.Header["Set-Cookie"])
			}
		}
	})
}

// A response that the proxy generates itself sets no session cookie.
func TestNoSessionCookieWithoutAMember(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addPhysical("web", "p1", "http://127.0.0.1:8081") // nothing listens here
		l.serveAgent("front", frontAddr, l.webSite("addSession"))
		got := l.get("/")
		if got.StatusCode < 500 || strings.Join(got.Header["Set-Cookie"], "") != "" {
			t.Errorf("%d, with the cookies %v", got.StatusCode, got.Header["Set-Cookie"])
		}
	})
}

// responseCookies returns the names of all cookies that a response sets, and the last of those
// cookies.
func responseCookies(res *http.Response) (names []string, last *http.Cookie) {
	for _, c := range res.Cookies() {
		names, last = append(names, c.Name), c
	}
	return names, last
}

// The session cookie must also be set if the request passes through two agents, in HTTP/1.1 and
// HTTP/2. The origin's own cookies must be kept.
func TestSessionCookieOverAHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addNode("front", frontAddr)
		for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80"} {
			l.addNode(name, addr, "web")
			own := strings.Replace(addr, ":80", ":8080", 1)
			l.serve(own, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Add("Set-Cookie", "a=1; Path=/x")
				w.Header().Add("Set-Cookie", "b=2")
				respondWithName(name)(w, r)
			}))
		}
		for _, n := range l.nodes[1:] {
			s := l.webSite("addSession OTHER") // the member's agent ignores routes for forwarded requests
			s.Origins = []*Origin{newTestOrigin("web", strings.Replace(n.Addr.String(), ":80", ":8080", 1))}
			l.serveAgent(n.Name, n.Addr.String(), s)
		}
		l.serveAgent("front", frontAddr, l.webSite("bySession BACKHAND", "byRandom", "addSession"))
		tr := &http.Transport{Protocols: onlyH2C, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return l.net.Dial(ctx, netip.MustParseAddr(clientAddr), frontAddr)
		}}
		t.Cleanup(tr.CloseIdleConnections)
		http2 := func(fields http.Header) (*http.Response, string) {
			req := newRequest(t, "GET", "/", nil)
			req.Header = fields
			return fetch(tr, req)
		}

		first := l.get("/")
		names, cookie := responseCookies(first.Response)
		if d := cmp.Diff([]string{"a", "b", "BACKHAND"}, names); d != "" || cookie.Secure {
			t.Fatalf("the client is given %v", first.Header["Set-Cookie"])
		}
		for range 5 {
			res, body := http2(http.Header{"Cookie": {"BACKHAND=" + cookie.Value}})
			if names, _ := responseCookies(res); body != first.body || !cmp.Equal(names, []string{"a", "b"}) {
				t.Errorf("over HTTP/2, %s answers and gives %v, want %s and its own", body, res.Header["Set-Cookie"], first.body)
			}
		}
		res, body := http2(http.Header{})
		names, cookie = responseCookies(res)
		if d := cmp.Diff([]string{"a", "b", "BACKHAND"}, names); d != "" || res.ProtoMajor != 2 {
			t.Fatalf("over %s, the client is given %v", res.Proto, res.Header["Set-Cookie"])
		}
		if got := l.get("/", "Cookie: BACKHAND="+cookie.Value); got.body != body {
			t.Errorf("%s answers, and over HTTP/2 %s did", got.body, body)
		}
	})
}

// By default, HTTP and HTTPS share one session cookie without the Secure attribute. Browsers would
// neither send a Secure cookie over HTTP nor let an HTTP response replace it.
func TestSessionCookieWorksOverHTTPAndHTTPS(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addPhysical("web", "p1", "http://127.0.0.1:8081")
		l.serve("127.0.0.1:8081", respondWithName("p1"))
		for steps, want := range map[string]string{
			"addSession": "; Path=/; SameSite=Lax; HttpOnly",
			"addSession BACKHAND Secure SameSite=None": "; Path=/; SameSite=None; Secure; HttpOnly",
		} {
			s := l.webSite(steps)
			s.Trusted = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
			l.serveAgent("front", frontAddr, s)
			for _, proto := range []string{"http", "https"} {
				got := l.get("/", "X-Forwarded-Proto: "+proto).Header["Set-Cookie"]
				if len(got) != 1 || !strings.HasSuffix(got[0], want) {
					t.Errorf("%s gives %q by %s, want one that ends in %q", steps, got, proto, want)
				}
			}
		}
	})
}

// A client that is redirected to a member needs no session cookie.
func TestNoSessionCookieWithARedirect(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addNode("www1", "10.0.0.2:80", "web")
		h := l.serveAgent("front", frontAddr, l.webSite("addSession", "HTTPRedirectToIP"))
		got := l.get("/x")
		if got.StatusCode != 302 || got.Header.Get("Location") != "http://10.0.0.2/x" || len(got.Header["Set-Cookie"]) != 0 {
			t.Errorf("%d to %q, with %v", got.StatusCode, got.Header.Get("Location"), got.Header["Set-Cookie"])
		}
		if e := h.Explain(Question{Target: "/x"}); e.Redirect == "" || e.Cookie != "" {
			t.Errorf("explained as %q with the cookie %q", e.Redirect, e.Cookie)
		}
	})
}

// The cookie names the member that responded, not the unreachable one that was tried first.
func TestSessionCookieAfterAFailure(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addPhysical("web", "p1", "http://127.0.0.1:8081") // nothing listens here
		l.addPhysical("web", "p2", "http://127.0.0.1:8082")
		l.serve("127.0.0.1:8082", respondWithName("p2"))
		h := l.serveAgent("front", frontAddr, l.webSite("bySession BACKHAND", "addSession"))
		first := l.get("/")
		_, cookie := responseCookies(first.Response)
		if first.body != "p2" || cookie == nil || h.Explain(Question{Target: "/", Header: http.Header{"Cookie": {cookie.Name + "=" + cookie.Value}}}).Chosen.Name != "p2" {
			t.Errorf("%s answers, and the client is given %v", first.body, first.Header["Set-Cookie"])
		}
		if n := h.cfg.Snapshot().Farm("web").Members[0]; !n.Live.Unreachable(time.Now()) {
			t.Errorf("%s was not even tried", n.Name)
		}
	})
}

// sessionApp is an application that stores sessions locally and, like PHP by default, accepts any
// cookie value as a session ID. /static does not use a session.
type sessionApp struct {
	name, cookie string
	made         *atomic.Int64 // sessions created on all hosts
}

func (p sessionApp) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	session := ""
	if c, err := r.Cookie(p.cookie); err == nil {
		session = c.Value
	}
	if session == "" && !strings.HasPrefix(r.URL.Path, "/static") {
		session = fmt.Sprintf("%s-%d", p.name, p.made.Add(1))
		w.Header().Add("Set-Cookie", p.cookie+"="+session+"; path=/")
	}
	fmt.Fprintf(w, "%s %s", p.name, session)
}

// cookieClient simulates a browser with a cookie jar. A new cookie replaces an older one with
// the same name.
type cookieClient struct {
	l   *lab
	jar map[string]string
}

func (v *cookieClient) storeCookies(res *http.Response) {
	for _, c := range res.Cookies() {
		v.jar[c.Name] = c.Value
	}
}

func (v *cookieClient) cookies() string {
	var all []string
	for name, value := range v.jar {
		all = append(all, name+"="+value)
	}
	return "Cookie: " + strings.Join(all, "; ")
}

func (v *cookieClient) get(path string) (host, session string) {
	v.l.t.Helper()
	got := v.l.get(path, v.cookies())
	v.storeCookies(got.Response)
	host, session, _ = strings.Cut(got.body, " ")
	return host, session
}

// Each browser must get a separate application session and stay on one member. This must hold for
// any name of the proxy's cookie, and whichever response arrives first.
func TestClientsDoNotShareASession(t *testing.T) {
	for _, row := range []struct{ cookie, chain string }{
		{"PHPSESSID", "bySession PHPSESSID, byRandom, addSession PHPSESSID"},
		{"PHPSESSID", "addSession PHPSESSID, bySession PHPSESSID, byRandom"},
		{"PHPSESSID", "bySession, byRandom, addSession"},
		{"PHPSESSID", "bySession, byRandom, addSession PHPSESSID"},
		{"shop", "bySession shop, byRandom, addSession shop"}, // a name that is not a well-known session cookie
	} {
		t.Run(row.chain, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.reg = candidacy.Builtin()
				l.addNode("front", frontAddr)
				made := new(atomic.Int64)
				for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80", "www3": "10.0.0.4:80"} {
					l.addNode(name, addr, "web")
					own := strings.Replace(addr, ":80", ":8080", 1)
					l.serve(own, sessionApp{name, row.cookie, made})
				}
				chain := strings.Split(row.chain, ", ")
				for _, n := range l.nodes[1:] {
					s := l.webSite(chain...)
					s.Origins = []*Origin{newTestOrigin("web", strings.Replace(n.Addr.String(), ":80", ":8080", 1))}
					l.serveAgent(n.Name, n.Addr.String(), s)
				}
				l.serveAgent("front", frontAddr, l.webSite(chain...))
				sessions := map[string]int{}
				for i := range 12 {
					v := &cookieClient{l, map[string]string{}}
					if i%3 == 1 {
						v.get("/static")
						v.get("/static")
					}
					host, session := v.get("/login")
					if i%3 == 2 { // an image requested before the login response arrived
						first := l.get("/static")
						v.storeCookies(first.Response)
						host, _, _ = strings.Cut(first.body, " ")
					}
					if other, taken := sessions[session]; taken {
						t.Fatalf("visitors %d and %d have the session %s", other, i, session)
					}
					sessions[session] = i
					for range 6 {
						if h, s := v.get("/cart"); h != host || s != session {
							t.Fatalf("visitor %d is at %s with the session %s, and was at %s with %s; cookies %v", i, h, s, host, session, v.jar)
						}
					}
				}
			})
		})
	}
}

// Older agents stored the member in a cookie with the name of PHP's session cookie, so clients of
// one member shared a PHP session. Clients that still hold such a cookie must get separate
// sessions.
func TestASharedSessionEnds(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		made := new(atomic.Int64)
		for name, addr := range map[string]string{"p1": "127.0.0.1:8081", "p2": "127.0.0.1:8082"} {
			l.addPhysical("web", name, "http://"+addr)
			l.serve(addr, sessionApp{name, "PHPSESSID", made})
		}
		l.serveAgent("front", frontAddr, l.webSite("addSession PHPSESSID", "bySession PHPSESSID", "byRandom"))
		_, cookie := responseCookies(l.get("/static").Response)
		sessions := map[string]bool{}
		for range 2 {
			v := &cookieClient{l, map[string]string{"PHPSESSID": cookie.Value}}
			host, session := v.get("/")
			for range 5 {
				if h, s := v.get("/"); h != host || s != session {
					t.Errorf("the visitor moved from %s with session %s to %s with session %s", host, session, h, s)
				}
			}
			sessions[session] = true
		}
		if len(sessions) != 2 || sessions[cookie.Value] {
			t.Errorf("two visitors have the sessions %v", sessions)
		}
	})
}

// If the proxy's cookie has the name of an application's session cookie, the proxy must remove its
// cookie from the request. This also holds with two agents, and if the request has a routing cookie
// too. Other cookies are unchanged.
func TestMembersDoNotSeeOurCookieUnderTheirName(t *testing.T) {
	chain, errs := candidacy.Builtin().Parse([]string{"addSession PHPSESSID"})
	if errs != nil {
		t.Fatal(errs)
	}
	routes, err := NewRoutes([]route.Route{{Path: "/", Farm: "web", Chain: chain}})
	if err != nil {
		t.Fatal(err)
	}
	const ours = "PHPSESSID=m439f77c8eef55c57"
	for _, row := range []struct{ name, value, want, overHop string }{
		{"alone", ours, "", ""},
		{"among others", "a=1;  " + ours + "; b=é", "a=1; b=é", "a=1; b=é"},
		{"beside the application's", "PHPSESSID=x; " + ours, "PHPSESSID=x", "PHPSESSID=x"},
		{"in quotes", `PHPSESSID="m439f77c8eef55c57"; a=1`, "a=1", "a=1"},
		{"the application's own", "a=1;PHPSESSID=m439f77c8eef55c5;b", "a=1;PHPSESSID=m439f77c8eef55c5;b", "a=1;PHPSESSID=m439f77c8eef55c5;b"},
		{"a name that no application uses", "BACKHAND=m439f77c8eef55c57", "BACKHAND=m439f77c8eef55c57", "BACKHAND=m439f77c8eef55c57"},
		{"next to a routing cookie", "athena=x; " + ours + "; a=1", "a=1", "athena=x; a=1"},
	} {
		for _, hopped := range []bool{false, true} {
			x := &exchange{}
			x.site = newSite(&Settings{Routes: routes, Cookie: testCookie()})
			want := row.want
			if hopped {
				x.hop, want = &x.parsedHop, row.overHop
			}
			if want != "" {
				want = "Cookie: " + want + "\r\n"
			}
			f := &sectionOf("Cookie: " + row.value).Fields[1] // Fields[0] is Host
			if got := string(x.appendCookies(nil, f, &x.at)); got != want {
				t.Errorf("%s, over a hop: %v: %q becomes %q, want %q", row.name, hopped, row.value, got, want)
			}
		}
	}
}
