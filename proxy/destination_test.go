package proxy

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

func TestInheritAppliesTheRulesOfTheDestination(t *testing.T) {
	const office, partner = "203.0.113.1", "198.51.100.1"
	inLab(t, func(t *testing.T, l *lab) {
		guarded := route.Rules{Allow: networks(office + "/32")}
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web"},
			route.Route{Path: "/en", Farm: "web", To: "/"},
			route.Route{Path: "/released", Farm: "web", To: "/", NoInherit: true},
			route.Route{Path: "/en/admin/logo", NoInherit: true},
			route.Route{Path: "/admin", Rules: guarded},
			route.Route{Path: "/admin/reports", Farm: "other"},
			route.Route{Path: "/admin/old", Redirect: "/"},
			route.Route{Path: "/partners", Farm: "web", To: "/admin/shared", Allow: networks(partner + "/32")},
			route.Route{Path: "/staff", Farm: "web", To: "/backoffice", Rules: guarded},
			route.Route{Path: "/actuator", Answer: 404},
			route.Route{Path: "/health", Farm: "web", To: "/actuator/health"},
			route.Route{Path: "/api", Farm: "other", Rules: guarded},
			route.Route{PathRegex: `^/v\d+/(.*)$`, Farm: "web", To: "/static/{path.1}"},
			route.Route{Path: "/v7/private", Rules: guarded},
			route.Route{PathRegex: `^/run/(.*)$`, Farm: "web", To: "/index.php?do=run&job={path.1}", Rules: guarded},
			route.Route{Path: "/app", PathRegex: `^/app`, Farm: "web", To: "/app.html"},
			route.Route{Path: "/app/settings", Rules: guarded},
		), respondWithName("web"))
		for _, tc := range []struct {
			from, target string
			want         int
		}{
			{clientAddr, "/en/a", 200},
			{clientAddr, "/en/admin/a", 403},
			{office, "/en/admin/a", 200},
			{clientAddr, "/en/%61dmin;v", 403},
			{clientAddr, "/en/admin%2Fa", 403},
			{clientAddr, "/en/a/../admin", 403},
			{clientAddr, "/en/api%2Fa", 200},
			{clientAddr, "/en/admin/old", 403},
			{clientAddr, "/en/admin/reports", 403},
			{office, "/en/admin/reports", 200},
			{clientAddr, "/en/admin/logo", 200},
			{clientAddr, "/released/admin", 200},
			{partner, "/partners/a", 200},
			{clientAddr, "/backoffice/a", 403},
			{clientAddr, "/en/backoffice", 403},
			{office, "/backoffice/a", 200},
			{office, "/en/actuator/env", 404},
			{clientAddr, "/health", 200},
			{clientAddr, "/v1/private/a", 403},
			{clientAddr, "/static/private", 403},
			{clientAddr, "/static/public", 200},
			{clientAddr, "/index.php?job=a&do=%72un", 403},
			{clientAddr, "/index.php?job=a&do=view", 200},
			{clientAddr, "/app/start", 200},
		} {
			if got := l.getAsHTTPS(tc.from, tc.target).StatusCode; got != tc.want {
				t.Errorf("%s from %s: got %d, want %d", tc.target, tc.from, got, tc.want)
			}
		}
	})
}

func TestInheritKeepsRequestsFromAProtectedFallback(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.farms = []node.FarmInfo{{Name: "shop", Forwards: node.Forwards{Down: node.Forward{Farm: "web"}}}}
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web"},
			route.Route{Path: "/admin", Allow: networks("203.0.113.0/28")},
			route.Route{Path: "/shop", Farm: "shop", To: "/"},
			route.Route{Path: "/released", Farm: "shop", To: "/", NoInherit: true},
		), respondWithName("web"))
		for target, want := range map[string]int{"/shop/a": 200, "/shop/admin": 503, "/released/admin": 200} {
			if got := l.get(target).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
	})
}

func TestRewriteCountsARateOnce(t *testing.T) {
	twice := route.Rules{Rate: route.Rate{Requests: 2, Per: time.Hour}}
	for name, routes := range map[string][]route.Route{
		"inherited, with captures": {{Farm: "web", Rules: twice}, {PathRegex: `^/en/(.*)`, Farm: "web", To: "/{path.1}"}},
		"inherited, with a prefix": {{Farm: "web", Rules: twice}, {Path: "/en", Farm: "web", To: "/"}},
		"of two other URLs": {
			{Farm: "web", Rules: twice},
			{Path: "/de", Farm: "web", To: "/"},
			{Path: "/en", PathRegex: `^/en/(.*)`, Farm: "web", To: "/{path.1}"},
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.startHopWithSite(l.siteWithRoutes(routes...), respondWithName("web"))
			for i, want := range []int{200, 200, 429} {
				if got := l.get("/en/a").StatusCode; got != want {
					t.Errorf("%s: request %d got %d, want %d", name, i+1, got, want)
				}
			}
		})
	}
}

// If only one of many rewriting routes protects a destination, the index must find that route and
// its rules must apply.
func TestRulesOfOneRewriteAmongManyApply(t *testing.T) {
	for target, request := range map[string]string{
		"/app/N-{path.1}":                  "/app/N-a",
		"/app/{path.1}.N":                  "/app/a.N",
		"/app/index.php?site=N&p={path.1}": "/app/index.php?p=a&%73ite=N",
		"/app/N":                           "/app/N/a",
	} {
		list := []route.Route{{Farm: "web", Chain: emptyChain(t)}}
		for _, n := range []string{"1", "2", "12", "21"} {
			r := route.Route{
				Path: "/p" + n, Farm: "web", Chain: emptyChain(t), To: strings.ReplaceAll(target, "N", n),
				Allow: networks("10.0.0." + n + "/32"),
			}
			if strings.Contains(target, "{") {
				r.PathRegex = "^" + r.Path + "/(.*)$"
			}
			list = append(list, r)
		}
		explain := explainerOf(siteWith(t, false, list...))
		for n, want := range map[string]string{"1": "10.0.0.1/32", "12": "10.0.0.12/32", "3": ""} {
			got := ""
			for _, m := range explain(Question{Host: "x.test", Target: strings.ReplaceAll(request, "N", n), RouteOnly: true}).Rules {
				if m.Key == "allow" {
					got += m.Value
				}
			}
			if strings.TrimSuffix(got, "/32") != strings.TrimSuffix(want, "/32") {
				t.Errorf("%s for %s: got allow %q, want %q", request, n, got, want)
			}
		}
	}
}
