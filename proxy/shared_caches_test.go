package proxy

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// respondWithCaching responds with the Cache-Control in the request's header Want.
func respondWithCaching(w http.ResponseWriter, r *http.Request) {
	w.Header()["Cache-Control"] = r.Header["Want"]
	w.Header().Set("CDN-Cache-Control", "max-age=600")
}

func describeCaching(h http.Header) string {
	text := strings.Join(h["Cache-Control"], ", ")
	if h.Get("CDN-Cache-Control") != "" {
		text += " and CDN"
	}
	return text
}

func TestGuardedResponseIsPrivateBehindAProxy(t *testing.T) {
	const public, private = "public, max-age=60 and CDN", "private, max-age=60"
	office := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	everybody := []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
	site := func(l *lab) *Settings {
		chain := l.chain()
		return &Settings{Trusted: everybody, Routes: l.routes(
			route.Route{Path: "/", Farm: "web", Chain: chain},
			route.Route{Path: "/office", Allow: office},
			route.Route{Path: "/office/open", Allow: everybody},
			route.Route{Path: "/office/rule", ResponseFields: []route.Field{{Name: "Cache-Control", Value: "public"}}},
			route.Route{Path: "/office/gzip", Responses: &route.ResponseRules{Compress: []string{"gzip"}}},
			route.Route{Path: "/denied", Deny: []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}},
			route.Route{Path: "/en", Farm: "web", Chain: chain, To: "/"},
		)}
	}
	forEachTopology(t, site, respondWithCaching, func(t *testing.T, l *lab) {
		for path, want := range map[string]string{
			"/": public, "/denied": public, "/office/open": public, "/office/rule": "public",
			"/office/q3.pdf": private, "/office/gzip": private, "/en/office/q3.pdf": private, "/en/news": public,
		} {
			for _, protocols := range []*http.Protocols{nil, onlyH2C} {
				req := newRequest(t, "GET", path, nil)
				req.Header = http.Header{"X-Forwarded-For": {"192.0.2.7"}, "Want": {"public, max-age=60"}}
				res, _ := fetch(l.transport(frontAddr, protocols), req)
				if got := describeCaching(res.Header); res.StatusCode != http.StatusOK || got != want {
					t.Errorf("%s: got %d with %q, want 200 with %q", path, res.StatusCode, got, want)
				}
			}
		}
	})
}

func TestGuardedResponseIsUnchangedWithoutAProxy(t *testing.T) {
	site := func(l *lab) *Settings {
		halves := []netip.Prefix{netip.MustParsePrefix("0.0.0.0/1"), netip.MustParsePrefix("128.0.0.0/1")}
		return &Settings{Routes: l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain(), Allow: halves})}
	}
	forEachTopology(t, site, respondWithCaching, func(t *testing.T, l *lab) {
		if got := describeCaching(l.send(rawRequest("GET", "/", "Want: public")).Header); got != "public and CDN" {
			t.Errorf("got %q, want the member's headers", got)
		}
	})
}

func TestVersionedURLIsNotCachedWhileVersionsDiffer(t *testing.T) {
	const kept, revalidated = "public, max-age=600, immutable and CDN", "no-cache, public"
	for _, second := range []string{"v1", "v2"} {
		inLab(t, func(t *testing.T, l *lab) {
			for i, version := range []string{"v1", second} {
				l.serve(originAt(i), http.HandlerFunc(respondWithCaching))
				l.addPhysical("web", fmt.Sprint("m", i), "http://"+originAt(i))
				l.staticServers[i].Labels = []node.Label{{Key: "version", Value: version}}
			}
			l.addNode("front", frontAddr)
			lifetime := []route.Field{{Name: "Cache-Control", Value: "public, max-age=600, immutable"}}
			l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(
				route.Route{Farm: "web", Chain: l.chain()},
				route.Route{Path: "/rule", ResponseFields: lifetime, Retry404: new(true)},
				route.Route{Path: "/off", Retry404: new(false)},
			)})
			for target, want := range map[string]string{
				"/app.js?ver=2": revalidated, "/a.css?1a2b": revalidated, "/logo.png?v=2": revalidated,
				"/font.woff2?4711": revalidated, "/rule/app.js?ver=2": revalidated,
				"/app.1a2b.js": kept, "/photo.jpg?w=300": kept, "/page?v=2": kept, "/off/app.js?ver=2": kept,
			} {
				if second == "v1" {
					want = kept
				}
				res := l.send(rawRequest("GET", target, "Want: public, max-age=600, immutable"))
				if got := describeCaching(res.Header); got != want {
					t.Errorf("with v1 and %s, %s has %q, want %q", second, target, got, want)
				}
			}
		})
	}
}
