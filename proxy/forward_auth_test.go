package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

const authAddr = "10.0.1.1:80"

// authService is a fake authentication service. It accepts a request with the cookie session=NAME
// as the user NAME, and records all requests.
type authService struct {
	mu       sync.Mutex
	requests []*http.Request
	override http.HandlerFunc // may be nil
}

func (s *authService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests = append(s.requests, r)
	override := s.override
	s.mu.Unlock()
	switch c, err := r.Cookie("session"); {
	case override != nil:
		override(w, r)
	case err != nil:
		w.Header().Set("Set-Cookie", "csrf=1")
		http.Error(w, "who are you?", http.StatusUnauthorized)
	default:
		w.Header().Set("Remote-User", c.Value)
		w.Header().Set("X-Unlisted", "1")
		w.Header()["X-Forwarded-Groups"] = []string{"a", "b"}
		w.Header()["Set-Cookie"] = []string{"part0=x", "part1=y"}
		w.WriteHeader(http.StatusAccepted)
	}
}

func (s *authService) respondWith(h http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override = h
}

// takeRequests returns the requests that the service has received since the last call.
func (s *authService) takeRequests() (list []*http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, s.requests = s.requests, nil
	return list
}

// addAuthService adds the farm auth, with one static server.
func (l *lab) addAuthService() *authService {
	s := &authService{}
	l.addPhysical("auth", "auth1", "http://"+authAddr)
	l.serve(authAddr, s)
	return s
}

func (l *lab) forwardAuth() *route.ForwardAuth {
	return &route.ForwardAuth{
		Farm: "auth", Chain: l.chain(), Host: "auth", Target: "/verify?x=1",
		CopyHeaders: []string{"Remote-User", "Remote-Email", "X-Forwarded-Groups"},
	}
}

// siteWithAuth returns a site that requires forward authentication for /admin, except for
// /admin/open.
func (l *lab) siteWithAuth(a *route.ForwardAuth, more ...route.Route) *Settings {
	return l.siteWithRoutes(append(more,
		route.Route{Path: "/admin", ForwardAuth: a},
		route.Route{Path: "/admin/open", NoInherit: true},
		route.Route{Farm: "web"})...)
}

// inAuthLab runs f with a front and a member's agent that both use siteWithAuth. The member's
// origin echoes requests.
func inAuthLab(t *testing.T, f func(t *testing.T, l *lab, s *authService, h *Proxy)) {
	t.Helper()
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		s := l.addAuthService()
		f(t, l, s, l.startHopWithSite(l.siteWithAuth(l.forwardAuth()), echo))
	})
}

const annsSession = "Cookie: session=ann"

func TestForwardAuthCopiesTheIdentityOverAHop(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, _ *Proxy) {
		for range 3 {
			r := l.get("/admin/x", annsSession, "Remote-User: forged", "remote_user: forged", "Remote-Email: forged",
				"Connection: Remote-User, X-Forwarded-Groups")
			got := fmt.Sprint(echoedHeader(r.body, "Remote-User"), echoedHeader(r.body, "X-Forwarded-Groups"), r.Header["Set-Cookie"])
			if got != "[ann] [a b] [part0=x part1=y]" || strings.Contains(r.body, "forged") || strings.Contains(r.body, "Unlisted") {
				t.Errorf("got %s, and the member received\n%s", got, r.body)
			}
		}
		if n, dials := len(s.takeRequests()), l.net.DialCount(authAddr); n != 3 || dials != 1 || l.outcomeCount() != 3 {
			t.Errorf("3 requests caused %d subrequests, %d connections and %d outcomes", n, dials, l.outcomeCount())
		}
	})
}

func TestForwardAuthRemovesForgedIdentitiesEverywhere(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, _ *authService, _ *Proxy) {
		for _, path := range []string{"/", "/admin/open", "/admin"} {
			head := rawRequest("POST", path, annsSession, "Remote-Email: forged", "REMOTE_USER: forged",
				"X-Forwarded-Groups: forged", "Transfer-Encoding: chunked", "Trailer: Remote-User, Sum")
			r := l.sendTo(frontAddr, tlsProxy, head+"1\nx\n0\nRemote-User: forged\nRemote_Email: forged\nSum: 1\n\n")
			if r.StatusCode != 200 || strings.Contains(r.body, "forged") || echoedHeader(r.body, "Sum") == nil {
				t.Errorf("%s: got %d, and the member received\n%s", path, r.StatusCode, r.body)
			}
		}
	})
}

func TestForwardAuthReplacesAuthorizationOnlyOnItsRoute(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		a := l.forwardAuth()
		a.CopyHeaders = []string{"Authorization"}
		h.SetSite(l.siteWithAuth(a))
		s.respondWith(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Authorization", "checked "+r.Header.Get("Authorization"))
		})
		for path, want := range map[string]string{"/admin": "[checked token]", "/": "[token]"} {
			if got := fmt.Sprint(echoedHeader(l.get(path, "Authorization: token").body, "Authorization")); got != want {
				t.Errorf("%s: got %s, want %s", path, got, want)
			}
		}
	})
}

func TestForwardAuthBuildsTheSubrequestFromScratch(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, _ *Proxy) {
		fields := []string{annsSession, "Content-Length: 0", "If-None-Match: forged", "Range: forged"}
		for name := range strings.FieldsSeq("X-Forwarded-Uri X_Forwarded_Uri X-Forwarded-Method X-Forwarded-Host " +
			"X_Forwarded_Host X-Forwarded-Prefix X_Forwarded_For X-Original-URL X_Original_Method X-Real-IP Remote-User") {
			fields = append(fields, name+": forged")
		}
		fields = append(fields, "Forwarded: for=forged", "X-Forwarded-For: 203.0.113.1, "+clientAddr)
		for _, from := range []string{clientAddr, tlsProxy} {
			l.sendTo(frontAddr, from, rawRequest("DELETE", "/admin/a%20b?c=%2F", fields...))
			r := s.takeRequests()[0]
			got := r.Method + " " + r.Host + r.RequestURI
			for _, name := range []string{"Method", "Proto", "Host", "Uri", "For"} {
				got += fmt.Sprint(" ", r.Header["X-Forwarded-"+name])
			}
			if want := "GET auth/verify?x=1 [DELETE] [http] [example.com] [/admin/a%20b?c=%2F] [" + clientAddr + "]"; got != want {
				t.Errorf("from %s: got %s, want %s", from, got, want)
			}
			if all := fmt.Sprint(r.Header); strings.Contains(all, "forged") || strings.Contains(all, "Content-Length") {
				t.Errorf("from %s: the service received %s", from, all)
			}
		}
	})
}

func TestForwardAuthEditsTheSubrequest(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		a := l.forwardAuth()
		a.RequestFields = []route.Field{{Name: "Host", Value: "{host}"}, {Name: "X-Original-URI", Value: "{uri}"}}
		h.SetSite(l.siteWithAuth(a))
		body := l.get("/admin?a", annsSession).body
		if r := s.takeRequests()[0]; r.Host != "example.com" || r.Header.Get("X-Original-Uri") != "/admin?a" || strings.Contains(body, "Original") {
			t.Errorf("the service received %s %v, and the member\n%s", r.Host, r.Header, body)
		}
	})
}

func TestForwardAuthRejectsAmbiguousPaths(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		for path := range strings.FieldsSeq(`/admin/a/../b /admin/a%2Fb /admin//b /admin/%62 /admin/b;c /admin/a%5cb /admin/a/%2e%2e/b`) {
			r, e := l.get(path, annsSession), h.Explain(Question{Host: "example.com", Target: path})
			if r.StatusCode != 400 || e.Status != 400 || s.takeRequests() != nil {
				t.Errorf("%s: got %d, and %d from Explain", path, r.StatusCode, e.Status)
			}
		}
		a := l.forwardAuth()
		a.AllowAmbiguousPaths = true
		h.SetSite(l.siteWithAuth(a))
		for path := range strings.FieldsSeq(`/admin/a%2Fb /admin//b /admin/%7Eb /admin/b;c`) {
			if user, other := l.get(path, annsSession), l.get(path); user.StatusCode != 200 || other.StatusCode != 401 {
				t.Errorf("%s, if allowed: got %d with a session and %d without", path, user.StatusCode, other.StatusCode)
			}
		}
	})
}

func TestForwardAuthDoesNotRedirectTheLoginPageToItself(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, _ *authService, h *Proxy) {
		for _, login := range []string{"/admin/start?rd={uri}", "{scheme}://{hostport}/admin/start"} {
			a := l.forwardAuth()
			a.Login = login
			h.SetSite(l.siteWithAuth(a))
			if r := l.get("/admin/start?rd=/"); r.StatusCode != 401 || !strings.Contains(r.body, "inherit = false") {
				t.Errorf("%s: got %d %q", login, r.StatusCode, r.body)
			}
		}
	})
}

func TestForwardAuthPassesRejectionsOn(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		if r := l.get("/admin"); r.StatusCode != 401 || r.body != "who are you?\n" || len(r.Header["Date"]) != 1 || l.outcome().Reason != "forward_auth" {
			t.Errorf("got %d %q with %v, and the reason %s", r.StatusCode, r.body, r.Header, l.outcome().Reason)
		}
		s.takeRequests()
		s.respondWith(func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://auth/login", http.StatusFound)
		})
		if r := l.get("/admin"); r.StatusCode != 302 || r.Header.Get("Location") != "http://auth/login" || len(s.takeRequests()) != 1 {
			t.Errorf("got %d with %v, or the redirect was followed", r.StatusCode, r.Header)
		}
		if f := h.Findings(); f != nil {
			t.Errorf("rejections are reported as %v", f)
		}
	})
}

func TestForwardAuthRedirectsBrowsersToTheLogin(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		a := l.forwardAuth()
		a.Login = "https://login.{host}/start?rd={scheme}://{hostport}{uri}"
		h.SetSite(l.siteWithAuth(a))
		const want = "https://login.example.com/start?rd=http://example.com/admin/a%2520b%3Fc%3D1%26d%3D%2B"
		if r := l.get("/admin/a%20b?c=1&d=+"); r.StatusCode != 302 || r.Header.Get("Location") != want || r.Header.Get("Set-Cookie") != "csrf=1" {
			t.Errorf("got %d with %v", r.StatusCode, r.Header)
		}
		if o := l.outcome(); o.Reason != "forward_auth" || o.Err != nil {
			t.Errorf("the redirect has the reason %q and the error %v, want no error", o.Reason, o.Err)
		}
		for _, text := range []string{rawRequest("GET", "/admin", "Sec-Fetch-Mode: cors"), rawRequest("DELETE", "/admin")} {
			if r := l.send(text); r.StatusCode != 401 {
				t.Errorf("got %d for %q", r.StatusCode, text)
			}
		}
		s.respondWith(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
		if r := l.get("/admin"); r.StatusCode != 403 {
			t.Errorf("403 became %d", r.StatusCode)
		}
	})
}

func TestForwardAuthFailsClosed(t *testing.T) {
	raw := func(response string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			c, _, _ := http.NewResponseController(w).Hijack()
			_, _ = io.WriteString(c, response)
			_ = c.Close()
		}
	}
	for name, tc := range map[string]struct {
		service http.HandlerFunc
		status  int
	}{
		"silent": {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, 502},
		"stalled body": {func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}, 502},
		"long body": {func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1<<20+1)) }, 502},
		"closed":    {raw(""), 502},
		"not HTTP":  {raw("OK\r\n\r\n"), 502},
		"truncated": {raw("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx"), 502},
		"upgrade":   {raw("HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"), 502},
		"error":     {raw("HTTP/1.1 500 Oops\r\n\r\n"), 500},
	} {
		t.Run(name, func(t *testing.T) {
			inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
				s.respondWith(tc.service)
				r, o := l.get("/admin", annsSession), l.outcome()
				if r.StatusCode != tc.status || o.Reason != "service" || o.Attempts != 0 || o.Took > 10*time.Second {
					t.Errorf("got %d after %v, with the reason %q", r.StatusCode, o.Took, o.Reason)
				}
				if f := h.Findings(); len(f) != 1 || f[0].Kind != "service" || l.liveOf("auth", "auth1").Outstanding() != 0 {
					t.Errorf("got the findings %v, or the subrequest is still counted", f)
				}
				time.Sleep(serviceFindingDuration)
				if f := h.Findings(); f != nil {
					t.Errorf("the finding remains: %v", f)
				}
			})
		})
	}
}

func TestForwardAuthIgnoresAFallbackOfTheService(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, _ *authService, h *Proxy) {
		l.serve("10.0.1.9:80", respondWithName("maintenance"))
		for _, fallback := range []string{"http://10.0.1.9/", "web", ""} {
			a := l.forwardAuth()
			a.Farm = "gone"
			h.SetSite(l.siteWithAuth(a))
			l.setView("front", []node.FarmInfo{farmInfo("gone", node.Standing{}, fallback, fallback)}, nil)
			if r := l.get("/admin", annsSession); r.StatusCode != 502 {
				t.Errorf("with the fallback %q: got %d %q", fallback, r.StatusCode, r.body)
			}
		}
	})
}

func TestForwardAuthEndsWithTheRequest(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		s.respondWith(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, "GET /admin HTTP/1.1\r\nHost: x\r\n\r\n")
		synctest.Wait()
		_ = c.Close()
		time.Sleep(5 * time.Second)
		if o := l.outcome(); o.Status != StatusClientGone || h.Findings() != nil {
			t.Errorf("after a disconnect: got %d and the findings %v", o.Status, h.Findings())
		}
		site := l.siteWithAuth(l.forwardAuth())
		site.Total = time.Second
		h.SetSite(site)
		if r := l.get("/admin"); r.StatusCode != 504 || l.outcome().Took != time.Second {
			t.Errorf("with a total timeout: got %d after %v", r.StatusCode, l.outcome().Took)
		}
	})
}

func TestForwardAuthReachesEveryKindOfMember(t *testing.T) {
	for _, kind := range []string{"agent", "local origin", "second static server"} {
		t.Run(kind, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				s, site := &authService{}, l.siteWithAuth(l.forwardAuth())
				l.serve(authAddr, s)
				switch kind {
				case "agent":
					l.addNode("b", "10.0.0.3:80", "auth")
				case "local origin":
					site.Origins = []*Origin{newTestOrigin("auth", authAddr)}
				default:
					l.addPhysical("auth", "a-dead", "http://10.0.1.2")
					l.addPhysical("auth", "b-alive", "http://"+authAddr)
				}
				l.startHopWithSite(site, echo)
				if kind == "agent" {
					same := *site
					same.Origins = []*Origin{newTestOrigin("auth", authAddr)}
					l.serveAgent("b", "10.0.0.3:80", &same)
				}
				r, asked := l.get("/admin?a", annsSession), s.takeRequests()
				if len(asked) != 1 || asked[0].Header.Get("X-Forwarded-Uri") != "/admin?a" ||
					asked[0].Header.Get("X-Forwarded-For") != clientAddr || !slices.Equal(echoedHeader(r.body, "Remote-User"), []string{"ann"}) {
					t.Errorf("got %d %q after the subrequests %v", r.StatusCode, r.body, asked)
				}
				if r := l.get("/admin", annsSession, "Proxy-Authorization: secret"); strings.Contains(r.body, "secret") {
					t.Errorf("the application received\n%s", r.body)
				}
				s.respondWith(func(w http.ResponseWriter, r *http.Request) {
					w.Header().Set("Proxy-Authenticate", "not "+r.Header.Get("Proxy-Authorization"))
					w.WriteHeader(http.StatusProxyAuthRequired)
				})
				if r := l.get("/admin", "Proxy-Authorization: x"); r.StatusCode != 407 || r.Header.Get("Proxy-Authenticate") != "not x" {
					t.Errorf("got %d with %v, want the service's challenge", r.StatusCode, r.Header)
				}
			})
		})
	}
}

func TestForwardAuthWithOtherRoutes(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		h.SetSite(l.siteWithAuth(l.forwardAuth(),
			route.Route{Path: "/en", Farm: "web", To: "/"},
			route.Route{PathRegex: "^/old/(.*)", Farm: "web", To: "/admin/{path.1}"},
			route.Route{Path: "/admin/down", Farm: "down"},
			route.Route{Path: "/admin/office", Allow: networks("198.51.100.0/24")},
			route.Route{Path: "/admin/named", RequestFields: []route.Field{{Name: "X-Name", Value: "{header.Remote-User}"}}},
			route.Route{Host: []string{"example.com"}, Path: "/admin/twice", ForwardAuth: l.forwardAuth()},
			route.Route{Path: "/admin/twice", ForwardAuth: l.forwardAuth()}))
		l.setView("front", []node.FarmInfo{farmInfo("down", node.Standing{}, "web", "web")}, nil)
		for _, path := range []string{"/en/admin/x", "/old/x", "/admin/down", "/admin/twice"} {
			if r := l.get(path); r.StatusCode != 401 {
				t.Errorf("%s without a session: got %d", path, r.StatusCode)
			}
			s.takeRequests()
			r, asked := l.get(path, annsSession), s.takeRequests()
			if !slices.Equal(echoedHeader(r.body, "Remote-User"), []string{"ann"}) || len(r.Header["Set-Cookie"]) != 2 ||
				len(asked) != 1 || asked[0].Header.Get("X-Forwarded-Uri") != path {
				t.Errorf("%s: got %d %q after the subrequests %v", path, r.StatusCode, r.body, asked)
			}
		}
		if r := l.get("/admin/office", annsSession); r.StatusCode != 403 || s.takeRequests() != nil {
			t.Errorf("outside allow: got %d, or the service was asked", r.StatusCode)
		}
		if r := l.get("/admin/named", annsSession, "Remote-User: forged"); !slices.Equal(echoedHeader(r.body, "X-Name"), []string{"ann"}) {
			t.Errorf("a placeholder does not have the service's value:\n%s", r.body)
		}
	})
}

func TestForwardAuthAsksEachDifferentService(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		lenient := l.forwardAuth()
		lenient.Target = "/anyone"
		h.SetSite(l.siteWithAuth(l.forwardAuth(),
			route.Route{PathRegex: "^/old/(.*)", Farm: "web", To: "/admin/{path.1}", ForwardAuth: lenient}))
		s.respondWith(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != lenient.Target {
				w.WriteHeader(http.StatusForbidden)
			}
		})
		if got, asked := l.get("/old/x").StatusCode, len(s.takeRequests()); got != 403 || asked != 2 {
			t.Errorf("got %d after %d subrequests, want 403 after 2", got, asked)
		}
	})
}

func TestForwardAuthAsksOnceForAllAttempts(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := l.addAuthService()
		l.addPhysical("web", "bad", "http://10.0.2.1")
		l.addPhysical("web", "good", "http://10.0.2.2")
		l.serve("10.0.2.1:80", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) }))
		l.serve("10.0.2.2:80", http.HandlerFunc(echo))
		l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route.Route{
			Farm: "web", Chain: l.chain("order bad good"), RetryOn: []int{503}, ForwardAuth: l.forwardAuth(),
		})})
		r := l.get("/", annsSession)
		if !slices.Equal(echoedHeader(r.body, "Remote-User"), []string{"ann"}) || l.outcome().Attempts != 2 || len(s.takeRequests()) != 1 {
			t.Errorf("got %q after %d attempts, or the service was asked again", r.body, l.outcome().Attempts)
		}
	})
}

func TestForwardAuthPrecedesTheBody(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		h.SetSite(l.siteWithAuth(l.forwardAuth(), route.Route{Path: "/admin/buffered", Buffer: route.BufferBoth}))
		for _, path := range []string{"/admin", "/admin/buffered"} {
			fields := []string{"Content-Length: 4", "Expect: 100-continue"}
			if r := l.send(rawRequest("POST", path, fields...)); r.StatusCode != 401 {
				t.Errorf("%s without a session: the first response is %d", path, r.StatusCode)
			}
			c := l.conn(clientAddr, frontAddr)
			_, _ = io.WriteString(c, strings.ReplaceAll(rawRequest("POST", path, append(fields, annsSession)...), "\n", "\r\n"))
			if r := l.read(c, "POST"); r.StatusCode != 100 {
				t.Fatalf("%s: the first response is %d", path, r.StatusCode)
			}
			_, _ = io.WriteString(c, "data")
			if r := l.read(c, "POST"); !strings.Contains(r.body, "\ndata\n") {
				t.Errorf("%s: got %d %q", path, r.StatusCode, r.body)
			}
		}
		for _, r := range s.takeRequests() {
			if r.ContentLength != 0 || r.Header["Expect"] != nil {
				t.Errorf("the service received %v", r.Header)
			}
		}
	})
}

func TestForwardAuthWithAWebSocket(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := l.addAuthService()
		l.startHopWithSite(l.siteWithAuth(l.forwardAuth()), func(w http.ResponseWriter, r *http.Request) {
			c, _, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			fmt.Fprintf(c, "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n%s\n", r.Header.Get("Remote-User"))
		})
		handshake := func(fields ...string) (net.Conn, *bufio.Reader, *http.Response) {
			c := l.conn(clientAddr, frontAddr)
			text := rawRequest("GET", "/admin", append(fields, "Connection: upgrade", "Upgrade: websocket")...)
			_, _ = io.WriteString(c, strings.ReplaceAll(text, "\n", "\r\n"))
			in := bufio.NewReader(c)
			res, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			return c, in, res
		}
		c, in, res := handshake(annsSession)
		if user, _ := in.ReadString('\n'); res.StatusCode != 101 || user != "ann\n" || len(res.Header["Set-Cookie"]) != 2 {
			t.Errorf("got %d with %v, and the user %q", res.StatusCode, res.Header, user)
		}
		_ = c.Close()
		if h := s.takeRequests()[0].Header; h["Upgrade"] != nil || h["Connection"] != nil {
			t.Errorf("the service received %v", h)
		}
		if _, _, res := handshake(); res.StatusCode != 401 {
			t.Errorf("without a session: got %d", res.StatusCode)
		}
	})
}

func TestForwardAuthOverHTTP2(t *testing.T) {
	inHTTP2(t, echo, func(t *testing.T, l *lab, tr *http.Transport) {
		l.addAuthService()
		l.setView("front", nil, nil)
		site := l.siteWithAuth(l.forwardAuth())
		site.Origins = []*Origin{newTestOrigin("web", localOriginAddr)}
		l.handler["front"].SetSite(site)
		for cookie, want := range map[string]int{"a=1; session=ann": 200, "a=1": 401} {
			req, _ := http.NewRequestWithContext(t.Context(), "POST", "http://example.com/admin", strings.NewReader("data"))
			req.Header = http.Header{"Cookie": {cookie}, "Remote_user": {"forged"}}
			req.ContentLength, req.Trailer = -1, http.Header{"Remote-User": {"forged"}}
			res, body := fetch(tr, req)
			if res.ProtoMajor != 2 || res.StatusCode != want || strings.Contains(body, "forged") ||
				(want == 200 && (echoedHeader(body, "Remote-User") == nil || !strings.Contains(body, "\ndata\n"))) {
				t.Errorf("with %s: got %s %d %q", cookie, res.Proto, res.StatusCode, body)
			}
		}
	})
}

func TestForwardAuthSurvivesAReload(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		s.respondWith(func(w http.ResponseWriter, _ *http.Request) {
			h.SetSite(l.siteWithAuth(l.forwardAuth()))
			w.Header().Set("Remote-User", "ann")
		})
		for range 2 {
			if r := l.get("/admin"); echoedHeader(r.body, "Remote-User") == nil || l.net.DialCount(authAddr) != 1 {
				t.Errorf("got %q after %d connections", r.body, l.net.DialCount(authAddr))
			}
		}
		h.SetSite(l.webSite())
		if r := l.get("/admin", "Remote-User: bob"); !slices.Equal(echoedHeader(r.body, "Remote-User"), []string{"bob"}) {
			t.Errorf("without the rule: got %q", r.body)
		}
	})
}

func TestForwardAuthIsExplainedAndAudited(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		e := h.Explain(Question{Host: "example.com", Target: "/admin"})
		want := AppliedRule{"forward_auth", "GET /verify on farm auth, copies Remote-User Remote-Email X-Forwarded-Groups", "route /admin"}
		if e.Status != 0 || !slices.Contains(e.Rules, want) || s.takeRequests() != nil {
			t.Errorf("got %+v, or the service was asked", e)
		}
		bypasses := l.siteWithRoutes(route.Route{Farm: "web"}, route.Route{Host: []string{"a.test"}, ForwardAuth: l.forwardAuth()}).Bypasses()
		if len(bypasses) != 1 || !slices.Equal(bypasses[0].Settings, []string{"forward_auth"}) {
			t.Errorf("got the bypasses %+v", bypasses)
		}
		digest := func(host, target string) uint16 {
			a := l.forwardAuth()
			a.Farm, a.Host, a.Target = host, host, target
			return l.siteWithAuth(a).AccessDigests()["web"]
		}
		if d := digest("a", "/v"); d == 0 || d != digest("b", "/v?secret") || d == digest("a", "/w") {
			t.Error("the digest must depend on the service's path, and not on its address or query")
		}
	})
}

func TestForwardAuthLetsTheApplicationEndASession(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addAuthService()
		l.startHopWithSite(l.siteWithAuth(l.forwardAuth()), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Set-Cookie", "part0=; Max-Age=0")
			w.Header().Set("Proxy-Authenticate", "Basic")
		})
		got := l.get("/admin", annsSession).Header
		if fmt.Sprint(got["Set-Cookie"]) != "[part0=x part1=y part0=; Max-Age=0]" || got["Proxy-Authenticate"] != nil {
			t.Errorf("got %v", got)
		}
	})
}

func TestForwardAuthChecksAHeldRequestWithItsOriginalHeaders(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f, a := newHoldFarm(l, "static"), l.forwardAuth()
		l.addAuthService().respondWith(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Authorization", fmt.Sprint("checked", r.Header["Authorization"], r.Header["Remote-User"]))
			w.Header().Set("Remote-User", "ann")
		})
		f.publish()
		a.CopyHeaders = []string{"Authorization", "Remote-User"}
		reload := func() {
			f.front.SetSite(l.siteWithRoutes(route.Route{Farm: "web", Hold: holdTime, ForwardAuth: a}))
			time.Sleep(time.Second)
		}
		reload()
		done := f.start(rawRequest("GET", "/", "Authorization: token", "Remote-User: forged"))
		reload()
		reload()
		l.serve(heldOrigin, http.HandlerFunc(echo))
		r := <-done
		if got := fmt.Sprint(echoedHeader(r.body, "Authorization"), echoedHeader(r.body, "Remote-User")); got != "[checked[token] []] [ann]" {
			t.Errorf("got %d, and the member received %s", r.StatusCode, got)
		}
	})
}
