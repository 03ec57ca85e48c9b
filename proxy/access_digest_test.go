package proxy

import (
	"net/netip"
	"testing"
	"time"

	"backhand/proxy/route"
)

// Agents of different versions compare their digests, so these values must never change.
func TestAccessDigestsMatchReleasedVersions(t *testing.T) {
	office, perSecond := append(networks("10.0.0.0/8"), networks("2001:db8::/32")...), route.Rate{Requests: 10, Per: time.Second}
	admin := func(r route.Rules) []route.Route { return []route.Route{{Path: "/admin", Rules: r}} }
	for _, tc := range []struct {
		name   string
		routes []route.Route
		want   uint16
	}{
		{"no access rule", admin(route.Rules{MaxBody: 1}), 0},
		{"only inherit nothing", admin(route.Rules{NoInherit: true}), 0},
		{"deny", admin(route.Rules{Deny: office}), 64765},
		{"allow", admin(route.Rules{Allow: office}), 61513},
		{"empty allow", admin(route.Rules{Allow: []netip.Prefix{}}), 44624},
		{"client_cert", admin(route.Rules{ClientCert: true}), 1094},
		{"rate", admin(route.Rules{Rate: perSecond}), 50309},
		{"users", admin(route.Rules{Users: "/etc/users"}), 27121},
		{"answer", []route.Route{{Files: []string{".git", ".env"}, Answer: 404}}, 58829},
		{"all together", []route.Route{
			{
				Host: []string{"b.test", "*.a.test"}, Listen: []uint16{80}, Path: "/a", When: `method == "POST"`,
				Deny: office[:1], Allow: office, ClientCert: true, Rate: perSecond, Users: "/etc/users",
			},
			{Path: "/a/public", NoInherit: true},
			{PathRegex: `^/b/\d+`, Answer: 403},
		}, 35981},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				site := l.siteWithRoutes(append(tc.routes, route.Route{Farm: "web"})...)
				if got := site.AccessDigests()["web"]; got != tc.want {
					t.Errorf("got %d, want %d", got, tc.want)
				}
			})
		})
	}
}
