package proxy

import (
	"net/netip"
	"testing"

	"backhand/proxy/route"
)

func TestRequestsAreReportedUnderServingRoute(t *testing.T) {
	client := []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")}
	others := []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24")}
	for _, tc := range []struct {
		name   string
		added  []route.Route
		want   string
		status int
	}{
		{"host rule", []route.Route{{Host: []string{"example.com"}, Deny: others}}, "shop", 200},
		{"path rule", []route.Route{{Name: "rule", Path: "/a", MaxBody: 9}}, "shop", 200},
		{"condition", []route.Route{{When: `method == "GET"`, Deny: others}}, "shop", 200},
		{"only a name", []route.Route{{Name: "area", Path: "/a"}}, "area", 200},
		{"own chain", []route.Route{{Name: "own", Path: "/a"}}, "own", 200},
		{"HTTPS", []route.Route{{Name: "secure", Path: "/a", Redirect: route.RedirectHTTPS}}, "secure", 308},
		{"rejection", []route.Route{
			{Name: "passes", Path: "/a/b", Deny: others},
			{Name: "rejects", Path: "/a", Deny: client},
		}, "rejects", 403},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			if tc.name == "own chain" {
				tc.added[0].Chain = l.chain("shuffle")
			}
			l.addPhysical("web", "m", "http://"+agentAt(0))
			l.serve(agentAt(0), respondWithName("m"))
			routes := append(tc.added, route.Route{Name: "shop", Farm: "web", Chain: l.chain()})
			h := l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(routes...)})
			if res, o := l.get("/a/b"), l.outcome(); o.Route != tc.want || res.StatusCode != tc.status {
				t.Errorf("%s: %d under %q, want %d under %q", tc.name, res.StatusCode, o.Route, tc.status, tc.want)
			}
			e := h.Explain(Question{Host: "example.com", Target: "/a/b", Client: client[0].Addr()})
			if e.Route != tc.want || (e.FarmOf == "") != (tc.want == "shop") {
				t.Errorf("%s: Explain has the route %q, then %q", tc.name, e.Route, e.FarmOf)
			}
		})
	}
}
