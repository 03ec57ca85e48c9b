package proxy

import (
	"io"
	"net/http"
	"net/netip"
	"slices"
	"testing"

	"backhand/proxy/internal/headers"
)

// Who stands in Via, for whom: the origin of an agent gets what other proxies have said, unless the file wants more. An agent in
// front may be one of a release that always adds itself.
func TestViaOverAHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addNode("direct", "10.0.0.3:80", "web").Direct = true
		var seen []string
		see := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen = r.Header["Via"] })
		l.serve("127.0.0.1:8080", see)
		l.serve("10.0.0.3:80", see)
		front, www1 := headers.Pseudonym(idOf("front")), headers.Pseudonym(idOf("www1"))
		h := l.agent("front", frontAddr, l.toWeb())
		behind := l.agent("www1", "10.0.0.2:80", &Site{Origins: []*Origin{origin("web", "127.0.0.1:8080")}})
		for _, tc := range []struct {
			what, member string
			via          bool
			want         []string
		}{
			{"an agent", "www1", false, []string{"1.0 x"}},
			{"a server that its agent only announces", "direct", false, []string{"1.0 x"}},
			{"an agent that is to say it", "www1", true, []string{"1.0 x", "1.1 " + front, "1.1 " + www1}},
			{"a server that is to be told", "direct", true, []string{"1.0 x", "1.1 " + front}},
		} {
			s := l.toWeb("order " + tc.member)
			s.Via = tc.via
			h.SetSite(s)
			behind.SetSite(&Site{Origins: []*Origin{origin("web", "127.0.0.1:8080")}, Via: tc.via})
			if l.get("/", "Via: 1.0 x"); !slices.Equal(seen, tc.want) {
				t.Errorf("%s: the server sees Via %q, want %q", tc.what, seen, tc.want)
			}
		}
	})
}

// A member that leads back to the front, over a proxy that does not pass everything on, ends in 508 all the same.
func TestLoopsOverOtherProxies(t *testing.T) {
	for what, drops := range map[string][]string{
		"one that passes all on":                   nil,
		"one that takes off what it does not know": {"Cdn-Loop"},
		"one that takes off what others say":       {"Via", "Forwarded", "X-Forwarded-For", "X-Forwarded-Host"},
		"one that begins anew with Via":            {"Via"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addNode("www1", "10.0.0.2:80", "web")
			passes := 0
			back := func(to string) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					fields := []string{"Connection: close"}
					for name, values := range r.Header {
						for _, v := range values {
							if !slices.Contains(drops, name) {
								fields = append(fields, name+": "+v)
							}
						}
					}
					if passes++; passes > 10 {
						w.WriteHeader(http.StatusTeapot)
						return
					}
					got := l.sendTo(to, "10.0.0.9", request(r.Method, r.RequestURI, fields...))
					w.WriteHeader(got.StatusCode)
					_, _ = io.WriteString(w, got.body)
				})
			}
			l.addPhysical("web", "proxy", "http://10.0.0.9:8080")
			l.serve("10.0.0.9:8080", back(frontAddr))
			l.serve("127.0.0.1:8080", back(frontAddr))
			h := l.agent("front", frontAddr, l.toWeb())
			l.agent("www1", "10.0.0.2:80", &Site{Origins: []*Origin{origin("web", "127.0.0.1:8080")}})
			for _, member := range []string{"proxy", "www1"} {
				for _, trusted := range []bool{false, true} {
					s := l.toWeb("order " + member)
					if trusted {
						s.Trusted = []netip.Prefix{netip.MustParsePrefix("10.0.0.9/32")}
					}
					h.SetSite(s)
					passes = 0
					if got := l.get("/"); got.StatusCode != 508 || passes > 2 {
						t.Errorf("%s behind %s, trusted %v: answered %d after %d rounds, want 508", what, member, trusted, got.StatusCode, passes)
					}
				}
			}
		})
	}
}
