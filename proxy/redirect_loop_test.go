package proxy

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/route"
)

// forEachTopology runs test in two topologies: with the web server directly behind the front, and
// with a second agent between them. The function site returns the front's configuration, which must
// route to the farm "web".
func forEachTopology(t *testing.T, site func(*lab) *Settings, server http.HandlerFunc, test func(*testing.T, *lab)) {
	for _, way := range []string{"one agent", "two agents"} {
		t.Run(way, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.serve(localOriginAddr, server)
				if way == "two agents" {
					l.startFrontAndMember(site(l), ConnSettings{})
				} else {
					l.addPhysical("web", "p", "http://"+localOriginAddr)
					l.serveAgent("front", frontAddr, site(l))
				}
				test(t, l)
			})
		})
	}
}

// behindTLS returns a site that treats all requests as if they had arrived over HTTPS.
func behindTLS(l *lab) *Settings {
	s := l.webSite()
	s.Listeners = []Listener{{BehindTLS: true}}
	return s
}

func redirectToHTTPS(w http.ResponseWriter, r *http.Request) {
	http.Redirect(w, r, "https://"+r.Host+r.RequestURI, http.StatusMovedPermanently)
}

// sendRepeatedly sends the request 12 times from each client. It then waits, because a series of
// redirects is reported as a loop only after some time.
func (l *lab) sendRepeatedly(clients int, request string) {
	for i := range 12 * clients {
		l.sendTo(frontAddr, fmt.Sprint("192.0.2.", 1+i%clients), request)
	}
	time.Sleep(6 * time.Second)
}

// wantLoop checks that every agent reports a redirect loop for the given site. If site is "", no
// agent may report one.
func (l *lab) wantLoop(site string) {
	l.t.Helper()
	synctest.Wait()
	for name, h := range l.handler {
		got := h.Findings()
		if (site == "" && got != nil) || (site != "" && (len(got) != 1 || got[0].Kind != "redirect" ||
			!strings.HasPrefix(got[0].Text, site+" "))) {
			l.t.Errorf("%s reports %v, want a loop for %q", name, got, site)
		}
	}
}

func TestRedirectLoopIsReportedAndClears(t *testing.T) {
	var broken atomic.Bool
	server := func(w http.ResponseWriter, r *http.Request) {
		if broken.Load() && r.URL.Path != "/health" {
			http.SetCookie(w, &http.Cookie{Name: "session", Value: "new"})
			redirectToHTTPS(w, r)
		}
	}
	const site, cookie = "https://example.com", "Cookie: session=old"
	forEachTopology(t, behindTLS, server, func(t *testing.T, l *lab) {
		broken.Store(true)
		for _, path := range []string{"/1", "/2?a", "/3"} {
			l.sendRepeatedly(1, rawRequest("GET", path, cookie))
		}
		l.wantLoop(site)
		broken.Store(false)
		l.get("/4")
		l.wantLoop("")

		broken.Store(true)
		l.sendRepeatedly(1, rawRequest("GET", "/", cookie))
		l.wantLoop(site)
		l.sendRepeatedly(3, rawRequest("GET", "/", cookie))
		l.get("/health")
		l.wantLoop(site)
		broken.Store(false)
		l.get("/")
		l.wantLoop("")
	})
}

func TestRedirectLoopOfARoute(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route.Route{Redirect: "http://example.com"})})
		l.sendRepeatedly(1, rawRequest("GET", "/"))
		l.wantLoop("http://example.com")
		time.Sleep(11 * time.Minute)
		l.wantLoop("")
	})
}

func TestOrdinaryRedirectsAreNoLoop(t *testing.T) {
	// redirectIf returns a handler that redirects to https, with the given extra headers, if when
	// returns true. It serves other requests normally.
	redirectIf := func(when func(*http.Request) bool, header ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if when(r) {
				if header != nil {
					w.Header().Set(header[0], header[1])
				}
				redirectToHTTPS(w, r)
			}
		}
	}
	always := func(*http.Request) bool { return true }
	otherHost := redirectIf(func(r *http.Request) bool { return r.Host != "example.com" })
	for _, tc := range []struct {
		name    string
		plain   bool // clients use http
		server  http.HandlerFunc
		traffic func(*lab)
	}{
		{"POST and 303", false, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/", http.StatusSeeOther) }, func(l *lab) {
			l.sendRepeatedly(3, rawRequest("POST", "/"))
		}},
		{"cookie check with clients that store none", false, redirectIf(always, "Set-Cookie", "seen=1"), func(l *lab) {
			l.sendRepeatedly(3, rawRequest("GET", "/", "Cookie: other=1"))
		}},
		{"cookie is renewed once", false, redirectIf(func(r *http.Request) bool { return r.Header.Get("Cookie") == "a=old" }, "Set-Cookie", "a=new"), func(l *lab) {
			for range 12 {
				l.get("/", "Cookie: a=old")
				l.get("/", "Cookie: a=new")
				time.Sleep(time.Second)
			}
		}},
		{"polling", false, redirectIf(always, "Retry-After", "1"), func(l *lab) { l.sendRepeatedly(3, rawRequest("GET", "/")) }},
		{"http to https", true, redirectToHTTPS, func(l *lab) { l.sendRepeatedly(3, rawRequest("GET", "/")) }},
		{"forged X-Forwarded-Proto", true, redirectToHTTPS, func(l *lab) {
			l.sendRepeatedly(3, rawRequest("GET", "/", "X-Forwarded-Proto: https", "Forwarded: proto=https"))
		}},
		{"forged scheme header", false, redirectIf(func(r *http.Request) bool { return r.Header.Get("X-Url-Scheme") == "http" }), func(l *lab) {
			l.sendRepeatedly(3, rawRequest("GET", "/", "X-Url-Scheme: http"))
		}},
		{"made-up host", false, otherHost, func(l *lab) {
			l.get("/")
			l.sendRepeatedly(1, "GET / HTTP/1.1\nHost: made-up.test\n\n")
			l.sendRepeatedly(3, "GET / HTTP/1.1\nHost: 10.0.0.1\n\n")
		}},
		{"one odd URL", false, redirectIf(func(r *http.Request) bool { return r.URL.Path == "/odd" }), func(l *lab) {
			for i := range 3 {
				l.sendRepeatedly(3, rawRequest("GET", fmt.Sprint("/odd?", i)))
			}
		}},
		{"odd directory on a site in use", false, redirectIf(func(r *http.Request) bool { return r.URL.Path != "/page" }), func(l *lab) {
			for i := range 12 {
				l.sendRepeatedly(1, rawRequest("GET", fmt.Sprint("/odd/", i)))
				l.get("/page")
			}
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			site := func(l *lab) *Settings {
				s := behindTLS(l)
				s.Listeners[0].BehindTLS, s.Trusted = !tc.plain, []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
				return s
			}
			forEachTopology(t, site, tc.server, func(t *testing.T, l *lab) {
				tc.traffic(l)
				l.wantLoop("")
			})
		})
	}
}
