package proxy

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// startEchoFarm starts a front whose farm web has the members app1 and app2, which both echo the
// request. Without a routing cookie, requests go to app2.
func startEchoFarm(l *lab) *Proxy {
	l.addNode("front", frontAddr)
	for name, addr := range map[string]string{"app1": "127.0.0.1:8081", "app2": "127.0.0.1:8082"} {
		l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Server", name)
			echo(w, r)
		}))
		l.addPhysical("web", name, "http://"+addr)
	}
	l.serve(fallbackAddr, http.HandlerFunc(echo))
	s := l.webSite("order app2 app1")
	s.Cookie = testCookie()
	return l.serveAgent("front", frontAddr, s)
}

// A routing cookie is forwarded only if it names the receiving member or that member's farm. Other
// cookies are forwarded unchanged.
func TestRoutingCookieReachesOnlyItsTarget(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startEchoFarm(l)
		app1, stay1, app2, web := signedCookie(Stick, "app1"), signedCookie(Stay, "app1"), signedCookie(Stay, "app2"), signedCookie(Move, "web")
		gold := signedCookie(Move, "gold") // an unknown farm
		for _, tc := range []struct {
			what   string
			fields []string
			server string
			want   []string
		}{
			{"no Cookie field", nil, "app2", nil},
			{"no such cookie", []string{"Cookie: a=1;b=2 ;; c"}, "app2", []string{"a=1;b=2 ;; c"}},
			{"similar names", []string{"Cookie: athena2=1; xathena=2; ATHENA=3"}, "app2", []string{"athena2=1; xathena=2; ATHENA=3"}},
			{"names that contain it but that no parser confuses with it", []string{"Cookie: x.athena=1; a=b?athena=2; c=athena; athena-2=3"}, "app2", []string{"x.athena=1; a=b?athena=2; c=athena; athena-2=3"}},
			{"after a space, as Python parses it", []string{"Cookie: b=2; a=1 athena=" + gold}, "app2", []string{"b=2"}},
			{"after a comma, as some parsers accept it", []string{"Cookie: a=1,athena =" + app1 + "; b=2"}, "app2", []string{"b=2"}},
			{"as a PHP array", []string{"Cookie: athena[x]=" + gold + "; b=2"}, "app2", []string{"b=2"}},
			{"its own", []string{"Cookie: a=1; athena=" + app1 + ";b"}, "app1", []string{"a=1; athena=" + app1 + ";b"}},
			{"its own, in quotes", []string{`Cookie: athena="` + app1 + `"`}, "app1", []string{`athena="` + app1 + `"`}},
			{"its farm's", []string{"Cookie: athena=" + web}, "app2", []string{"athena=" + web}},
			{"its own beside another's", []string{"Cookie: athena=" + app1 + "; athena=" + app2 + "; athena=" + web}, "app1", []string{"athena=" + app1 + "; athena=" + web}},
			{"another farm's", []string{"Cookie: a=1; athena=" + gold}, "app2", []string{"a=1"}},
			{"one that is not signed", []string{"Cookie: a=1; athena=" + app1 + "x; b=2"}, "app2", []string{"a=1; b=2"}},
			{"one that is empty", []string{"Cookie: athena=; b=2"}, "app2", []string{"b=2"}},
			{"a name alone", []string{"Cookie: athena; b=2"}, "app2", []string{"b=2"}},
			{"nothing else in the field", []string{"Cookie: athena=" + gold}, "app2", nil},
			{"nothing else in one of two fields", []string{"Cookie: athena=" + gold, "Cookie: a=1"}, "app2", []string{"a=1"}},
			{"malformed cookies around it", []string{`Cookie: ;a = "x y" ;athena=` + gold + `;  b=é;c`}, "app2", []string{`;a = "x y" ;  b=é;c`}},
			{"the last one", []string{"Cookie: a=1; athena=" + gold}, "app2", []string{"a=1"}},
			{"white space around its name", []string{"Cookie: a=1;\tathena\t= " + gold + " ; b=2"}, "app2", []string{"a=1; b=2"}},
			{"the tenth", []string{"Cookie: " + strings.Repeat("athena=x; ", 9) + "athena=" + app2}, "app2", nil},
			{"a cookie for a member that the request is moved away from", []string{"Cookie: athena=" + stay1 + "; a=1"}, "app2", []string{"a=1"}},
		} {
			down := tc.server == "app2" && strings.Contains(strings.Join(tc.fields, ""), stay1)
			l.setView("front", nil, app1State(node.Standing{Down: down}))
			got := l.get("/", tc.fields...)
			if d := cmp.Diff(tc.want, echoedHeader(got.body, "Cookie")); d != "" || got.Header.Get("Server") != tc.server {
				t.Errorf("%s: %s sees (-want +got), want %s:\n%s", tc.what, got.Header.Get("Server"), tc.server, d)
			}
		}
	})
}

// Removing the routing cookie from a Cookie header must leave no stray separators.
func TestRoutingCookieIsRemovedFromHeader(t *testing.T) {
	x := &exchange{}
	x.site = newSite(&Settings{Cookie: testCookie()})
	for value, want := range map[string]string{
		"athena=x; a=1":            "Cookie: a=1\r\n",
		"athena=x;\t a=1;  b":      "Cookie: a=1;  b\r\n",
		"a=1; athena=x":            "Cookie: a=1\r\n",
		"a=1;athena=x;b=2":         "Cookie: a=1;b=2\r\n",
		"athena=x; athena=y":       "",
		"theme=athena;; b":         "Cookie: theme=athena;; b\r\n",
		"athena=x; theme=athena ;": "Cookie: theme=athena ;\r\n",
	} {
		f := &sectionOf("Cookie: " + value).Fields[1] // Fields[0] is Host
		if got := string(x.appendCookies([]byte("A: b\r\n"), f, &x.at)); got != "A: b\r\n"+want {
			t.Errorf("%q becomes %q, want %q", value, got, want)
		}
	}
}

func TestForwardURLSeesNoCookie(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startEchoFarm(l)
		for i := range l.staticServers {
			l.staticServers[i].Forwards = parseFallbacks(awayURL, "")
		}
		l.setView("front", nil, app1State(stateOff))
		got := l.get("/", cookieHeader(signedCookie(Stick, "app1"), signedCookie(Move, "web")))
		if d := cmp.Diff([]string{"a=1; b=2"}, echoedHeader(got.body, "Cookie")); d != "" || !strings.HasPrefix(got.body, "GET /away.html\n") {
			t.Errorf("cookies at the fallback URL (-want +got):\n%s\n%s", d, got.body)
		}
	})
}

// If a request matches no route, the routing cookie does not affect where it goes. The cookie is
// still removed unless it names the receiving member.
func TestCookieWithoutARoute(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.serve(localOriginAddr, http.HandlerFunc(echo))
		l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, Cookie: testCookie()})
		for _, tc := range []struct {
			value string
			sees  bool
		}{
			{signedCookie(Stick, "front"), true}, {signedCookie(Stay, "www1"), false}, {signedCookie(Move, "web"), true}, {signedCookie(Move, "gold"), false}, {"x", false},
		} {
			want := "a=1; b=2"
			if tc.sees {
				want = strings.TrimPrefix(cookieHeader(tc.value), "Cookie: ")
			}
			got := l.get("/", cookieHeader(tc.value))
			if d := cmp.Diff([]string{want}, echoedHeader(got.body, "Cookie")); d != "" {
				t.Errorf("with %q it sees (-want +got):\n%s", tc.value, d)
			}
		}
	})
}

// When a request passes through two agents, the front selects the member and filters the cookies.
// The member's agent removes nothing.
func TestCookieOverAHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.serve(localOriginAddr, http.HandlerFunc(echo))
		s := l.webSite()
		s.Cookie = testCookie()
		l.serveAgent("front", frontAddr, s)
		member := &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, Cookie: NewCookie("athena", []byte("of-another-cluster"))}
		l.serveAgent("www1", "10.0.0.2:80", member)
		named, other := signedCookie(Stick, "www1"), signedCookie(Stick, "www2")
		got := l.get("/", cookieHeader(named, other))
		if d := cmp.Diff([]string{strings.TrimPrefix(cookieHeader(named), "Cookie: ")}, echoedHeader(got.body, "Cookie")); d != "" {
			t.Errorf("cookies after the hop (-want +got):\n%s", d)
		}
		l.outcome()
		if o := l.last["www1"]; !o.Hop || o.Cookies != nil {
			t.Errorf("the member's outcome: %+v", o)
		}
		own := l.sendTo("10.0.0.2:80", clientAddr, rawRequest("GET", "/", cookieHeader(named))) // a direct client of the member
		if d := cmp.Diff([]string{"a=1; b=2"}, echoedHeader(own.body, "Cookie")); d != "" {
			t.Errorf("cookies from a direct client (-want +got):\n%s", d)
		}
	})
}

// Routing cookies work with HTTP/2 clients and members.
func TestCookieInHTTP2(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.serve("127.0.0.1:8081", http.HandlerFunc(echo))
		l.serveH2C(h2cAddr, http.HandlerFunc(echo))
		l.addPhysical("web", "app1", "http://127.0.0.1:8081")
		l.addPhysical("web", "app2", "h2c://"+h2cAddr)
		s := l.webSite("order app1")
		s.Cookie = testCookie()
		l.serveAgent("front", frontAddr, s)
		tr := l.h2cClient()
		for _, tc := range []struct {
			value, want string
			host        string // identifies the member that responded
		}{
			{signedCookie(Stick, "app2"), "a=1; athena={}; b=2", "app2"},
			{signedCookie(Stick, "app3"), "a=1; b=2", "app1"},
		} {
			req := newRequest(t, "GET", "/", nil)
			req.Header = http.Header{"Cookie": {"a=1", "athena=" + tc.value, "b=2"}}
			_, got := fetch(tr, req)
			if d := cmp.Diff([]string{strings.Replace(tc.want, "{}", tc.value, 1)}, echoedHeader(got, "Cookie")); d != "" {
				t.Errorf("%s sees (-want +got):\n%s\n%s", tc.host, d, got)
			}
			if o := l.outcome(); o.Member == nil || o.Member.Name != tc.host || o.Proto != "HTTP/2.0" {
				t.Errorf("got by %+v over %s, want %s", o.Member, o.Proto, tc.host)
			}
		}
	})
}

// A routing cookie must select the member for an upgrade request, and be removed from its headers,
// as for any other request.
func TestCookieOfAnUpgrade(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		saw := make(chan []string, 2)
		for name, addr := range map[string]string{"app1": "127.0.0.1:8081", "app2": "127.0.0.1:8082"} {
			l.addPhysical("web", name, "http://"+addr)
			l.serveConns(addr, func(_ int, c net.Conn, r *bufio.Reader) {
				req, err := http.ReadRequest(r)
				if err != nil {
					return
				}
				saw <- append([]string{name}, req.Header["Cookie"]...)
				_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nhello\n")
			})
		}
		s := l.webSite("order app2")
		s.Cookie = testCookie()
		l.serveAgent("front", frontAddr, s)
		app1 := signedCookie(Stay, "app1")
		for _, tc := range []struct{ value, name, sees string }{
			{app1, "app1", "a=1; athena=" + app1 + "; b=2"}, {signedCookie(Stay, "app9"), "app2", "a=1; b=2"},
		} {
			c := l.conn(clientAddr, frontAddr)
			go func() {
				_, _ = io.WriteString(c, strings.Replace(webSocketRequest, "\r\n\r\n", "\r\n"+cookieHeader(tc.value)+"\r\n\r\n", 1))
			}()
			r := bufio.NewReader(c)
			if res, err := http.ReadResponse(r, nil); err != nil || res.StatusCode != 101 {
				t.Fatalf("got %+v, %v", res, err)
			}
			readLine(t, r, "hello")
			if d := cmp.Diff([]string{tc.name, tc.sees}, <-saw); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			_ = c.Close()
		}
	})
}

func TestUnrelatedCookiesAllocateNothing(t *testing.T) {
	answer := []byte("HTTP/1.1 200 OK\r\nDate: Sat, 01 Jan 2000 00:00:00 GMT\r\nContent-Length: 1024\r\n\r\n" + strings.Repeat("x", 1024))
	member := listenLoopback(t, func(c net.Conn) {
		buf := make([]byte, 8<<10)
		for {
			if n, err := c.Read(buf); err != nil || bytes.Contains(buf[:n], []byte("athena=")) {
				return
			}
			if _, err := c.Write(answer); err != nil {
				return
			}
		}
	})
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(t)}})
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet(), Physicals: []node.Physical{
		{Farm: "web", Name: "p", URL: mustURL("http://" + member.Addr().String())},
	}})
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }, Done: func(*Outcome) {}}, &Settings{Routes: routes, Cookie: testCookie()})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(ServerConfig{})
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ln) })
	t.Cleanup(func() { _ = srv.Close(); wg.Wait(); h.pools.CloseIdle() })
	p := newBenchClient(t, ln.Addr().String())
	p.request = []byte(strings.Replace(plainGET, "\r\n\r\n", "\r\nCookie: sessionid=0a000002; theme=athena; x\r\n\r\n", 1))
	info, _ := debug.ReadBuildInfo() // with -race, sync.Pool drops items at random
	race := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if n := testing.AllocsPerRun(1000, func() { p.get(t) }); n != 0 && !race {
		t.Errorf("a request allocates %v times", n)
	}
}
