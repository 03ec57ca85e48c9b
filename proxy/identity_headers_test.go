package proxy

import (
	"net/http"
	"strings"
	"testing"

	"backhand/proxy/route"
)

func TestIdentityHeadersAreRemovedOnRelatedSites(t *testing.T) {
	for _, value := range []string{"{user}", "cn={client_subject}", "{client_cert}", "{header.remote-user}"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.streams = true
			l.addAuthService()
			for farm, addr := range map[string]string{"canary": "10.0.2.1:80", "other": "10.0.2.2:80"} {
				l.addPhysical(farm, farm, "http://"+addr)
				l.serve(addr, http.HandlerFunc(echo))
			}
			site, other := []string{"a.test", "*.a.test"}, []string{"other.test"}
			const readsHeaders = `header("X-User") != "" or header("Remote-User") != ""`
			l.startHopWithSite(l.siteWithRoutes(
				route.Route{Host: site, Farm: "web"},
				route.Route{Host: site, Path: "/admin", ForwardAuth: l.forwardAuth(), RequestFields: []route.Field{
					{Name: "X-User", Value: value, Add: true}, {Name: "Cookie", Value: "user=" + value, Add: true},
				}},
				route.Route{Host: site, Path: "/canary", Farm: "canary"},
				route.Route{Host: site, When: readsHeaders, Answer: 418},
				route.Route{Host: other, Farm: "other"},
				route.Route{Host: other, Path: "/when", When: `header("Remote-User") != ""`, Answer: 418},
				route.Route{Farm: "web"},
			), echo)
			for url, want := range map[string]struct{ status, forged int }{
				"a.test/": {200, 0}, "a.test/admin": {200, 0}, "WWW.a.test./canary": {200, 0}, "192.0.2.1/": {200, 0},
				"other.test/": {200, 4}, "other.test/when": {418, 0},
			} {
				head := rawRequest("POST", "http://"+url, annsSession, "Remote-User: forged", "X-User: forged",
					"x_user: forged", "X.User: forged", "Transfer-Encoding: chunked", "Trailer: X-User")
				r := l.sendTo(frontAddr, tlsProxy, head+"1\nx\n0\nX-User: forged\n\n")
				if r.StatusCode != want.status || strings.Count(r.body, "forged") != want.forged {
					t.Errorf("%s, %s: got %d, and the member received\n%s", value, url, r.StatusCode, r.body)
				}
			}
		})
	}
}
