package router

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// A front leaves service if no route is reachable, so no reachable route may be missed.
func TestEveryRouteThatAdmitsARequestIsReachable(t *testing.T) {
	chain := emptyChain(t)
	rapid.Check(t, func(t *rapid.T) {
		rs := drawOddRoutes(t, drawRoutes(t, chain))
		table := NewTable(Config{Routes: rs, HasOrigin: true, OriginFarm: "web", Listeners: []Listener{{Port: 80}, {Port: 443}}})
		closed := rapid.SliceOfN(rapid.Bool(), len(rs.all), len(rs.all)).Draw(t, "closed")
		reachable := slices.Collect(table.ReachableRoutes(func(i int, _ string) bool { return closed[i] }))
		for range 50 {
			s := routeSearch{
				port: rapid.SampledFrom([]uint16{80, 443}).Draw(t, "port"),
				host: rapid.SampledFrom([]string{"x.test", "y.test", "a.x.test", "1.t", "other"}).Draw(t, "host"),
			}
			s.req = &when.Request{Method: rapid.SampledFrom([]string{"GET", "POST"}).Draw(t, "method"), Host: s.host, Fields: noValues{}}
			path := urlpath.Normalize(drawOddPath(t))
			routing, access := rs.find(nil, s, path, 0).Split()
			isRefused := slices.ContainsFunc(AppendRules(nil, nil, access, len(routing)), func(rule *filter.Rule) bool {
				owner := access.first(func(r *Route) bool { return slices.Contains(r.rules, rule) })
				return closed[owner.index] || rule.Has(filter.FixedResponse)
			})
			if i := cmp.Or(routing.Terminal(), table.originRoute).index; !isRefused && !slices.Contains(reachable, i) {
				t.Fatalf("%s:%d%s reaches route %d, but only %v are reachable", s.host, s.port, path, i, reachable)
			}
		}
	})
}

func TestRedirectToHTTPSDoesNotAvoidARuleOfThatPort(t *testing.T) {
	web := route.Route{Farm: "web", Chain: emptyChain(t)}
	closed := route.Route{Listen: []uint16{443}, Users: "/users"}
	for _, tc := range []struct {
		plain                           route.Route
		toHTTPS, trustsProxies, reached bool
	}{
		{plain: route.Route{Name: "no redirect", Path: "/a"}, reached: true},
		{plain: route.Route{Name: "by the listener", Path: "/a"}, toHTTPS: true},
		{plain: route.Route{Name: "by a route", Listen: []uint16{80}, Redirect: route.RedirectHTTPS}},
		{plain: route.Route{Name: "exempt", Path: "/a", Listen: []uint16{80}}, toHTTPS: true, reached: true},
		{plain: route.Route{Name: "behind a proxy", Path: "/a"}, toHTTPS: true, trustsProxies: true, reached: true},
	} {
		table := tableWith(t, web, closed, tc.plain)
		table.Listeners[0].ToHTTPS, table.TrustsProxies = tc.toHTTPS, tc.trustsProxies
		if got := slices.Collect(table.ReachableRoutes(closeAll)); (got != nil) != tc.reached {
			t.Errorf("%s: the reachable routes are %v", tc.plain.Name, got)
		}
	}
}

func closeAll(int, string) bool { return true }

func TestSearchForExceptionsIsBounded(t *testing.T) {
	for n, wantReachable := range map[int]bool{maxNestedExceptions - 1: false, maxNestedExceptions: true} {
		rules := route.Rules{Allow: []netip.Prefix{}}
		list := []route.Route{{Farm: "web", Chain: emptyChain(t), Rules: rules}}
		for i := range n {
			list = append(list, route.Route{Path: fmt.Sprint("/", i), Rules: rules})
		}
		if got := slices.Collect(tableWith(t, list...).ReachableRoutes(closeAll)); (got != nil) != wantReachable {
			t.Errorf("with %d closed exceptions, the reachable routes are %v", n, got)
		}
	}
}
