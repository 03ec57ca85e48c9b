package proxy

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/proxy/route"
)

// On a route that rewrites the request path, the URLs in all response headers are mapped back to
// the public path. On other routes, only URLs that point to the member's own address are mapped.
func TestResponseURLsAreRewritten(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8081")
		answer := http.Header{
			"Location":         {"http://127.0.0.1:8081/app/x"},
			"Content-Location": {"/app/x.html"},
			"Refresh":          {"5; url=http://web/app/y"},
			"Set-Cookie":       {"a=b; Domain=127.0.0.1; Path=/app", "c=d; Path=/app/e; Domain=example.com"},
			"Link":             {"</app/z>; rel=next"},
		}
		redirect := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for name, values := range answer {
				w.Header()[name] = slices.Clone(values)
			}
			w.WriteHeader(303)
		})
		l.serve("127.0.0.1:8081", redirect)
		l.serve("127.0.0.1:8080", redirect)
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		h := l.serveAgent("front", frontAddr, &Settings{})
		mapped := http.Header{
			"Location":         {"http://example.com/public/x"},
			"Content-Location": {"/public/x.html"},
			"Refresh":          {"5; url=http://example.com/public/y"},
			"Set-Cookie":       {"a=b; Path=/public", "c=d; Path=/public/e; Domain=example.com"},
			"Link":             {"</app/z>; rel=next"},
		}
		for _, name := range []string{"app1", "www1"} {
			plain := answer.Clone()
			if name == "app1" { // the origin of www1 listens on another port
				plain.Set("Location", "http://example.com/app/x")
			}
			h.SetSite(&Settings{Routes: l.routes(
				route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain("order " + name)},
				route.Route{Path: "/plain", Farm: "web", Chain: l.chain("order " + name)},
			)})
			for target, want := range map[string]http.Header{"/public/x": mapped, "/plain": plain} {
				got := l.get(target)
				for field := range want {
					if d := cmp.Diff(want[field], got.Header[field]); d != "" {
						t.Errorf("%s of %s: %s (-want +got):\n%s", target, name, field, d)
					}
				}
			}
		}
	})
}

// Rewritten URLs use the host and scheme that a trusted proxy reports.
func TestResponseURLsAreRewrittenBehindAProxy(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addPhysical("web", "app1", "http://127.0.0.1:8081")
		l.serve("127.0.0.1:8081", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "http://web/app/x")
		}))
		s := &Settings{Routes: l.routes(route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain()})}
		s.Trusted = []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")}
		l.serveAgent("front", frontAddr, s)
		for host, want := range map[string]string{
			"shop.example:8443": "https://shop.example:8443/public/x",
			"evil.example/a?b=": "https://example.com/public/x", // an invalid host falls back to the request's Host
		} {
			got := l.get("/public/", "X-Forwarded-For: 192.0.2.77", "X-Forwarded-Proto: https", "X-Forwarded-Host: "+host)
			if to := got.Header.Get("Location"); to != want {
				t.Errorf("X-Forwarded-Host %s: the client is sent to %q, want %q", host, to, want)
			}
		}
	})
}

// A redirect to the web server's own address must be rewritten to the public address. The web
// server's local agent does this, because it knows both addresses. This must work without a route,
// and with a route that rewrites the path.
func TestRedirectsPointToTheProxy(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "own")
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		answer := ""
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", strings.ReplaceAll(answer, "PATH", r.URL.Path+"/"))
			w.WriteHeader(301)
		}))
		h := l.serveAgent("front", frontAddr, &Settings{})
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		proxied := []string{"X-Forwarded-For: 192.0.2.77", "X-Forwarded-Proto: https"}
		for _, member := range []string{"app1", "www1"} {
			s := &Settings{
				Origins: []*Origin{newTestOrigin("own", "127.0.0.1:8080")},
				Routes: l.routes(
					route.Route{Path: "/docs", Farm: "web", Chain: l.chain("order " + member)},
					route.Route{Path: "/d", To: "/docs", Farm: "web", Chain: l.chain("order " + member)},
				),
				Trusted: []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")},
			}
			h.SetSite(s)
			for _, tc := range []struct {
				what   string
				fields []string
				answer string
				want   string
			}{
				{"the port of the server", nil, "http://example.com:8080PATH", "http://example.com"},
				{"its address", nil, "http://127.0.0.1:8080PATH", "http://example.com"},
				{"a client with TLS", proxied, "http://example.com:8080PATH", "https://example.com"},
				{"a client with TLS, and a Location without a port", proxied, "http://example.comPATH", "https://example.com"},
				{"and another host", append(proxied, "X-Forwarded-Host: shop.example:8443"), "http://example.com:8080PATH", "https://shop.example:8443"},
				{"and a port", append(proxied, "X-Forwarded-Port: 8443"), "http://example.com:8080PATH", "https://example.com:8443"},
				{"of the proxy's own", append(proxied, "X-Forwarded-Port: 80"), "http://example.com:8080PATH", "https://example.com"},
				{"a redirect to https", nil, "https://example.comPATH", "https://example.com"},
			} {
				answer = tc.answer
				for _, path := range []string{"/docs", "/d", "/else"} {
					if got := l.get(path, tc.fields...).Header.Get("Location"); got != tc.want+path+"/" {
						t.Errorf("%s, %s by %s: the client is sent to %q, want %q", tc.what, path, member, got, tc.want+path+"/")
					}
				}
			}
		}
	})
}
