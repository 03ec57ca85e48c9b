package proxy

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

// Of two agents the one in front of the server knows both ends; without a route, and with one that rewrites, it is the same.
func TestRedirectsLeadBack(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "own")
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		answer := ""
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", strings.ReplaceAll(answer, "PATH", r.URL.Path+"/"))
			w.WriteHeader(301)
		}))
		h := l.agent("front", frontAddr, &Site{})
		l.agent("www1", "10.0.0.2:80", &Site{Origins: []*Origin{origin("web", "127.0.0.1:8080")}})
		proxied := []string{"X-Forwarded-For: 192.0.2.77", "X-Forwarded-Proto: https"}
		for _, member := range []string{"app1", "www1"} {
			s := &Site{
				Origins: []*Origin{origin("own", "127.0.0.1:8080")},
				Routes: l.routes(
					Route{Path: "/docs", Farm: "web", Chain: l.chain("order " + member)},
					Route{Path: "/d", To: "/docs", Farm: "web", Chain: l.chain("order " + member)},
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
				{"of which the server knows nothing", proxied, "http://example.comPATH", "https://example.com"},
				{"and another host", append(proxied, "X-Forwarded-Host: shop.example:8443"), "http://example.com:8080PATH", "https://shop.example:8443"},
				{"and a port", append(proxied, "X-Forwarded-Port: 8443"), "http://example.com:8080PATH", "https://example.com:8443"},
				{"of the proxy's own", append(proxied, "X-Forwarded-Port: 80"), "http://example.com:8080PATH", "https://example.com"},
				{"a move to https", nil, "https://example.comPATH", "https://example.com"},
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
