//go:build long

package router_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/route"
)

func siteWith(t rapid.TB, hasOrigin bool, list ...route.Route) *proxy.Settings {
	routes, err := proxy.NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	s := &proxy.Settings{Routes: routes, Listeners: []proxy.Listener{{Name: "a", Port: 80}, {Name: "b", Port: 443, TLS: true}}}
	if hasOrigin {
		s.Origins = []*proxy.Origin{{Farm: "web", URL: &url.URL{Scheme: "http", Host: "127.0.0.1:8080"}}}
	}
	return s
}

func explainerOf(s *proxy.Settings) func(proxy.Question) proxy.Explanation {
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	return proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return snap }}, s).Explain
}

func sampleRequests() (all []proxy.Question) {
	for host := range strings.FieldsSeq("x.test y.test a.x.test other.example 192.0.2.1") {
		for path := range strings.FieldsSeq("/ /a /a/b /A/B /a/login.php /a/b/x.php /c/login.php /%C3%A4%20b/x.php /x") {
			for _, scheme := range []string{"http", "https"} {
				q := proxy.Question{Scheme: scheme, Host: host, Target: path, RouteOnly: true}
				post := q
				post.Method, post.Client = "POST", netip.MustParseAddr("192.0.2.9")
				canary := q
				canary.Header = http.Header{"Cookie": {"canary=1"}}
				all = append(all, q, post, canary)
			}
		}
	}
	return all
}

// The access audit must report every bypass of an access rule that is not explicitly configured. To
// stay independent of the audit, the test uses only the router: a route matches a request if a
// table with only that route selects it.
func TestEveryBypassIsReportedOrDeclared(t *testing.T) {
	lab.Long(t)
	chain, requests := router.AnyChain(t), sampleRequests()
	rapid.Check(t, func(t *rapid.T) {
		list, hasOrigin := router.DrawRoutes(t, chain), rapid.Bool().Draw(t, "origin")
		site := siteWith(t, hasOrigin, list...)
		explain, reported := explainerOf(site), site.Bypasses()
		compiled := router.TableWith(t, list...).Routes.All()
		alone := func(r route.Route) func(proxy.Question) bool {
			r = route.Route{Listen: r.Listen, Host: r.Host, Path: r.Path, Files: r.Files, When: r.When, Farm: "web", Chain: chain}
			explain := explainerOf(siteWith(t, false, r))
			return func(q proxy.Question) bool { return explain(q).Route != "" }
		}
		var matches, matchesElsewhere []func(proxy.Question) bool
		for _, r := range list {
			matches = append(matches, alone(r))
			r.Host, r.Listen = nil, nil
			matchesElsewhere = append(matchesElsewhere, alone(r))
		}
		for _, q := range requests {
			e := explain(q)
			declared := false
			for i, r := range list {
				declared = declared || (r.NoInherit && matches[i](q))
			}
			refusesAll := func(m proxy.AppliedRule) bool {
				return m.Key == "answer" || (q.Scheme == "http" && (m.Key == "client_cert" || m.Key == "users"))
			}
			if e.Farm == "" || declared || slices.ContainsFunc(e.Rules, refusesAll) {
				continue
			}
			for i, r := range compiled {
				toFallback := e.Chosen != nil && r.Farm == "web" && matchesElsewhere[i](q)
				for setting, isSet := range map[string]bool{
					"deny": r.Deny != nil, "allow": r.Allow != nil, "client_cert": r.ClientCert,
					"rate": r.Rate != route.Rate{}, "users": r.Users != "", "answer": router.DeniesAccess(r),
				} {
					replaced := slices.ContainsFunc(e.Rules, func(m proxy.AppliedRule) bool {
						j := slices.IndexFunc(list, func(o route.Route) bool { return m.From == "route "+o.Name })
						return j >= 0 && (m.Key == setting || (setting == "answer" && m.Key != "when")) &&
							(m.Key == "client_cert" || router.WithinPaths(compiled[j], r))
					})
					if !isSet || router.DeniesAccess(r) != (setting == "answer") || (!toFallback && !matches[i](q)) || replaced {
						continue
					}
					if !slices.ContainsFunc(reported, func(b route.Bypass) bool {
						// Instead of route i, the audit may report another route that matches the
						// request, if that route's paths lie within those of route i.
						standsIn := matches[b.Route](q) && router.WithinPaths(compiled[b.Route], r)
						return (b.Route == i || standsIn) && slices.Contains(b.Settings, setting)
					}) {
						t.Fatalf("%+v is served without %s of route %d; reported: %+v", q, setting, i, reported)
					}
				}
			}
		}
	})
}

func TestEveryReportedBypassIsReal(t *testing.T) {
	chain, reported, unproven := router.AnyChain(t), 0, 0
	defer func() {
		t.Logf("%d of %d bypasses are unproven", unproven, reported)
		if unproven > 10+reported/20 {
			t.Fail()
		}
	}()
	rapid.Check(t, func(t *rapid.T) {
		list := router.DrawRoutes(t, chain)
		site := siteWith(t, rapid.Bool().Draw(t, "origin"), list...)
		explain := explainerOf(site)
		for _, b := range site.Bypasses() {
			reported++
			if b.Unproven {
				unproven++
				continue
			}
			if strings.Contains(b.Example, " with ") || strings.Contains(b.Example, "/...") {
				continue // the value of the cookie, or the path, is not shown
			}
			words := strings.Fields(b.Example)
			u, err := url.Parse(words[1])
			if err != nil {
				t.Fatal(err)
			}
			q := proxy.Question{Method: words[0], Scheme: u.Scheme, Host: u.Host, Target: u.EscapedPath(), RouteOnly: true}
			q.Client, _ = netip.ParseAddr(words[len(words)-1])
			e := explain(q)
			stoppedByOtherRule := e.Status >= 400 && e.Answer != "" // a missing farm also stops the request
			if (e.Farm == "" && !stoppedByOtherRule) || slices.ContainsFunc(e.Rules, func(m proxy.AppliedRule) bool {
				return m.Key == b.Settings[0] && m.From == fmt.Sprint("route ", list[b.Route].Name)
			}) {
				t.Fatalf("%+v is not a bypass: %+v", b, e)
			}
		}
	})
}

func TestOnlyOtherHostsAndPortsBypassARule(t *testing.T) {
	chain := router.AnyChain(t)
	rapid.Check(t, func(t *rapid.T) {
		list := router.DrawRoutes(t, chain)
		for _, b := range siteWith(t, true, list...).Bypasses() {
			if !b.Elsewhere && b.Inheritable {
				t.Fatalf("bypass remains despite inheritance: %+v", b)
			}
		}
	})
}

func TestExamplesHaveRecognizablePaths(t *testing.T) {
	for _, tc := range []struct{ open, protected, want string }{
		{`/.well-known`, `wp-login.php`, "/.well-known/wp-login.php"},
		{`\.php$`, `^/wp-admin`, "/wp-admin/x.php"},
		{`(?i)\.(js|css)$`, `^/user/\d+/`, "/user/1/x.js"},
		{`^/[a-z]+-old$`, `^/report`, "/..."},
	} {
		matching := func(pattern string) route.Route {
			return route.Route{Path: "/", When: "path matches `" + pattern + "`", Farm: "web", Chain: router.AnyChain(t)}
		}
		protected := matching(tc.protected)
		protected.Allow = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
		protected.Host = []string{"x.test"}
		got := siteWith(t, false, matching(tc.open), protected).Bypasses()
		if len(got) != 1 || !strings.HasSuffix(got[0].Example, "other.example"+tc.want) {
			t.Errorf("%s before %s: got %+v, want the path %s", tc.open, tc.protected, got, tc.want)
		}
	}
}
