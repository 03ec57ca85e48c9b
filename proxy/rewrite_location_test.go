package proxy

import (
	"net/http"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/proxy/route"
)

func TestRewriteLocationModes(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		headersFor := func(origin, prefix, cookiePath string) http.Header {
			return http.Header{
				"Location":         {origin + prefix + "/home"},
				"Content-Location": {prefix + "/home.html"},
				"Refresh":          {"0; url=" + prefix + "/home"},
				"Set-Cookie":       {"a=b; Path=" + cookiePath},
			}
		}
		const internal, public = "http://127.0.0.1:8080", "http://example.com"
		sent := map[string]http.Header{
			"/aware":   headersFor(internal, "/git", "/git"),
			"/unaware": headersFor(internal, "", "/"),
		}
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for name, values := range sent[r.URL.Path] {
				w.Header()[name] = slices.Clone(values)
			}
			w.WriteHeader(http.StatusSeeOther)
		}))
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		h := l.serveAgent("front", frontAddr, &Settings{})
		once, twice := headersFor(public, "/git", "/git"), headersFor(public, "/git/git", "/git/git")
		for mode, byPath := range map[string]map[string]http.Header{
			"":       {"/aware": once, "/unaware": once},
			"true":   {"/aware": once, "/unaware": once},
			"always": {"/aware": twice, "/unaware": once},
			"false":  sent,
		} {
			for _, member := range []string{"app1", "www1"} {
				base := route.Route{Path: "/git", To: "/", Farm: "web", Chain: l.chain("order " + member)}
				own, overridden := base, base
				own.RewriteLocation = mode
				if mode != "" {
					overridden.RewriteLocation = "false"
				}
				narrower := route.Route{Name: "narrower", Path: "/git", When: `method == "GET"`, RewriteLocation: mode}
				for _, routes := range [][]route.Route{{own}, {overridden, narrower}} {
					h.SetSite(&Settings{Routes: l.routes(routes...)})
					for path, want := range byPath {
						got := l.get("/git" + path).Header
						for name := range want {
							if d := cmp.Diff(want[name], got[name]); d != "" {
								t.Errorf("mode %q, %d routes, %s of %s: %s (-want +got):\n%s", mode, len(routes), path, member, name, d)
							}
						}
					}
					rules := h.Explain(Question{Host: "example.com", Target: "/git/aware"}).Rules
					isListed := func(m AppliedRule) bool { return m.Key == "rewrite_location" && m.Value == mode }
					if slices.ContainsFunc(rules, isListed) != (mode != "") {
						t.Errorf("mode %q is explained as %v", mode, rules)
					}
				}
			}
		}
	})
}

func TestCallbackKeepsItsLocation(t *testing.T) {
	const callback = "http://localhost:8080/cb?code=1"
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.RedirectHandler(callback, http.StatusFound))
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		h := l.serveAgent("front", frontAddr, &Settings{})
		for _, member := range []string{"app1", "www1"} {
			h.SetSite(l.webSite("order " + member))
			if got := l.get("/?to=http%3A%2F%2Flocalhost%3A8080%2Fcb").Header.Get("Location"); got != callback {
				t.Errorf("%s: got %q", member, got)
			}
		}
	})
}
