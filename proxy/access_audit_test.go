package proxy

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// drawRoutes returns a random, valid route table in which no two access rules have the same value.
func drawRoutes(t *rapid.T, chain *candidacy.Chain) (list []Route) {
	oneOf := func(label string, values ...string) string { return rapid.SampledFrom(values).Draw(t, label) }
	for i := range rapid.IntRange(1, 7).Draw(t, "routes") {
		r := Route{
			Name: fmt.Sprint(i), Path: oneOf("path", "/", "/", "/a", "/a/b", "/c", "/ä b"),
			Host:  strings.Fields(oneOf("host", "", "", "", "x.test", "*.test", "*.x.test", "y.test x.test", "*.test x.test")),
			Files: strings.Fields(oneOf("files", "", "", "", "*.php", "login.php", "l?gin.* b", "[a-c]")),
			When: oneOf("when", "", "", "", "", `cookie("canary") == "1"`, `cookie("canary") != "1"`,
				`method == "POST"`, `path matches "^/(a|ä b)/.*php$"`, `lower(path) == "/a/b"`,
				`!(path endsWith ".php") && host startsWith "x"`, `client in ["192.0.2.0/24"] || scheme == "https"`),
			Listen: rapid.SampledFrom([][]uint16{nil, nil, nil, {80}, {443}}).Draw(t, "listen"),
			Rules: Rules{Inherit: rapid.SampledFrom([]Inheritance{
				InheritDefault, InheritDefault, InheritDefault, InheritAccess, InheritAccess, InheritNothing,
			}).Draw(t, "inherit")},
		}
		switch action := oneOf("action", "web", "web", "api", "rules", "rules", "403", "204", "503"); action {
		case "web", "api":
			r.Farm, r.Chain = action, chain
		case "403", "204", "503":
			r.Answer, _ = strconv.Atoi(action)
		}
		own := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32)
		for setting := range strings.FieldsSeq(oneOf("rules", "", "", "", "allow", "deny", "rate", "client_cert", "users", "allow rate")) {
			switch setting {
			case "allow":
				r.Allow = []netip.Prefix{own}
			case "deny":
				r.Deny = []netip.Prefix{own}
			case "rate":
				r.Rate = Rate{Requests: i + 1, Per: time.Second}
			case "users":
				r.Users = fmt.Sprint("/nonexistent/", i)
			default:
				r.ClientCert = true
			}
		}
		if _, err := NewRoutes(append(slices.Clip(list), r)); err == nil {
			list = append(list, r)
		}
	}
	return list
}

func siteWith(t rapid.TB, hasOrigin bool, list ...Route) *Site {
	routes, err := NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	s := &Site{Routes: routes, Listeners: []Listener{{Name: "a", Port: 80}, {Name: "b", Port: 443, TLS: true}}}
	if hasOrigin {
		s.Origins = []*Origin{origin("web", "127.0.0.1:8080")}
	}
	return s
}

func explainerOf(s *Site) func(Question) Explanation {
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	return New(Config{Snapshot: func() *node.Snapshot { return snap }}, s).Explain
}

func sampleRequests() (all []Question) {
	for host := range strings.FieldsSeq("x.test y.test a.x.test 192.0.2.1") {
		for path := range strings.FieldsSeq("/ /a /a/b /A/B /a/login.php /a/b/x.php /c/login.php /%C3%A4%20b/x.php /x") {
			for _, scheme := range []string{"http", "https"} {
				q := Question{Scheme: scheme, Host: host, Target: path, RouteOnly: true}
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
	skipUnlessFullSuite(t)
	chain, requests := anyChain(t), sampleRequests()
	rapid.Check(t, func(t *rapid.T) {
		list, hasOrigin := drawRoutes(t, chain), rapid.Bool().Draw(t, "origin")
		site := siteWith(t, hasOrigin, list...)
		explain, reported := explainerOf(site), site.Bypasses()
		alone := func(r Route) func(Question) bool {
			r = Route{Listen: r.Listen, Host: r.Host, Path: r.Path, Files: r.Files, When: r.When, Farm: "web", Chain: chain}
			explain := explainerOf(siteWith(t, false, r))
			return func(q Question) bool { return explain(q).Route != "" }
		}
		var matches, matchesElsewhere []func(Question) bool
		for _, r := range list {
			matches = append(matches, alone(r))
			r.Host, r.Listen = nil, nil
			matchesElsewhere = append(matchesElsewhere, alone(r))
		}
		for _, q := range requests {
			e := explain(q)
			declared := false
			for i, r := range list {
				declared = declared || r.Inherit == InheritNothing && matches[i](q)
			}
			refusesAll := func(m Met) bool {
				return m.Key == "answer" || q.Scheme == "http" && (m.Key == "client_cert" || m.Key == "users")
			}
			if e.Farm == "" || declared || slices.ContainsFunc(e.Rules, refusesAll) {
				continue
			}
			for i, r := range site.Routes.compiled().list() {
				toFallback := e.Chosen != nil && r.Farm == "web" && matchesElsewhere[i](q)
				for setting, isSet := range map[string]bool{
					"deny": r.Deny != nil, "allow": r.Allow != nil, "client_cert": r.ClientCert,
					"rate": r.Rate != Rate{}, "users": r.Users != "", "answer": deniesAccess(r),
				} {
					replaced := slices.ContainsFunc(e.Rules, func(m Met) bool {
						j := slices.IndexFunc(list, func(o Route) bool { return m.From == "route "+o.Name })
						return j >= 0 && (m.Key == setting || setting == "answer" && m.Key != "when") &&
							(m.Key == "client_cert" || withinPaths(site.Routes.compiled().list()[j], r))
					})
					if !isSet || deniesAccess(r) != (setting == "answer") || !toFallback && !matches[i](q) || replaced {
						continue
					}
					if !slices.ContainsFunc(reported, func(b Bypass) bool {
						// Instead of route i, the audit may report another route that matches the
						// request, if that route's paths lie within those of route i.
						standsIn := matches[b.Route](q) && withinPaths(site.Routes.compiled().list()[b.Route], r)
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
	chain, reported, unproven := anyChain(t), 0, 0
	defer func() {
		if t.Logf("%d of %d bypasses are unproven", unproven, reported); unproven > 10+reported/20 {
			t.Fail()
		}
	}()
	rapid.Check(t, func(t *rapid.T) {
		list := drawRoutes(t, chain)
		site := siteWith(t, rapid.Bool().Draw(t, "origin"), list...)
		explain := explainerOf(site)
		for _, b := range site.Bypasses() {
			if reported++; b.Unproven {
				unproven++
				continue
			}
			if strings.Contains(b.Example, " with ") {
				continue // the value of the cookie is not shown
			}
			words := strings.Fields(b.Example)
			u, err := url.Parse(words[1])
			if err != nil {
				t.Fatal(err)
			}
			q := Question{Method: words[0], Scheme: u.Scheme, Host: u.Host, Target: u.EscapedPath(), RouteOnly: true}
			q.Client, _ = netip.ParseAddr(words[len(words)-1])
			e := explain(q)
			stoppedByOtherRule := e.Status >= 400 && e.Answer != "" // a missing farm also stops the request
			if e.Farm == "" && !stoppedByOtherRule || slices.ContainsFunc(e.Rules, func(m Met) bool {
				return m.Key == b.Settings[0] && m.From == fmt.Sprint("route ", list[b.Route].Name)
			}) {
				t.Fatalf("%+v is not a bypass: %+v", b, e)
			}
		}
	})
}

func TestInheritClosesEveryBypassByARoute(t *testing.T) {
	chain := anyChain(t)
	rapid.Check(t, func(t *rapid.T) {
		list := drawRoutes(t, chain)
		for i := range list {
			list[i].Inherit = InheritAccess
		}
		for _, b := range siteWith(t, false, list...).Bypasses() {
			if !b.Elsewhere && b.Inheritable {
				t.Fatalf("bypass remains despite inheritance: %+v", b)
			}
		}
	})
}

func TestInheritedAccessRules(t *testing.T) {
	const office, visitor, banned = "192.0.2.1", "198.51.100.1", "192.0.2.66"
	inLab(t, func(t *testing.T, l *lab) {
		inherit, open := Rules{Inherit: InheritAccess}, Rules{Inherit: InheritNothing}
		l.withHop(l.ruledSite(
			Route{Farm: "web", To: "/root", Rules: Rules{Allow: networks("192.0.2.0/24"), Deny: networks(banned + "/32")}},
			Route{Path: "/released", Farm: "web"},
			Route{Path: "/cart", Farm: "web", Rules: inherit},
			Route{Path: "/cart/api", Farm: "web", Rules: inherit},
			Route{Path: "/partners", Farm: "web", Rules: Rules{Inherit: InheritAccess, Allow: networks("0.0.0.0/0")}},
			Route{Path: "/health", Rules: open},
			Route{Path: "/health/db", Farm: "web", Rules: inherit},
			Route{Files: []string{"*.sql"}, Rules: Rules{Allow: networks(office + "/32")}},
			Route{Path: "/private", Answer: 403},
			Route{Path: "/private", When: `query("canary") != ""`, Farm: "web", Rules: inherit},
			Route{Path: "/old", Answer: 410},
			Route{Path: "/old/kept", Farm: "web", Rules: inherit},
		), echo)
		for _, tc := range []struct{ from, target, want string }{
			{visitor, "/released", "200"},
			{visitor, "/cart", "403"},
			{office, "/cart", "200 GET /cart"},
			{banned, "/cart", "403"},
			{visitor, "/cart/api", "403"},
			{visitor, "/partners", "200"},
			{banned, "/partners", "403"},
			{"64:ff9b::" + banned, "/partners", "403 Access from this address is denied"},
			{visitor, "/health", "200 GET /root/health"},
			{visitor, "/health/db", "200"},
			{visitor, "/partners/dump.sql", "403"},
			{office, "/partners/dump.sql", "200"},
			{office, "/private?canary=1", "403"},
			{visitor, "/old/kept", "403"},
			{office, "/old/kept", "200"},
		} {
			r := l.secure(tc.from, tc.target)
			status, body, _ := strings.Cut(tc.want, " ")
			if fmt.Sprint(r.StatusCode) != status || !strings.Contains(r.body, body) {
				t.Errorf("%s from %s: %d %s, want %s", tc.target, tc.from, r.StatusCode, r.body, tc.want)
			}
		}
	})
}

func TestListenerWithoutClientsServesOnlyHopsAndStatus(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const member = "10.0.0.2:80"
		l.addNode("front", frontAddr)
		l.addNode("a", member, "web")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		site := l.ruledSite()
		site.Origins, site.Listeners[0].NoClients = []*Origin{origin("web", "127.0.0.1:8080")}, true
		l.agent("a", member, site)
		l.agent("front", frontAddr, l.ruledSite(Route{Farm: "web"}))
		if r := l.get("/admin"); r.StatusCode != 200 {
			t.Errorf("through the front: %d %s", r.StatusCode, r.body)
		}
		forged := "Backhand-Hop: v1 " + strings.Repeat("1", 32) + " web 10.0.0.9 https"
		for _, tc := range []struct {
			from, request string
			want          int
		}{
			{clientAddr, request("GET", "/admin"), 403},
			{tlsProxy, request("GET", "/admin", "X-Forwarded-For: 10.0.0.1"), 403},
			{clientAddr, request("GET", "/admin", forged), 421},
			{clientAddr, request("GET", "/admin", "Backhand-Hop: channel"), 421},
			{clientAddr, request("GET", "/backhand/../admin"), 400},
			{clientAddr, request("GET", "/backhand/"), 200},
		} {
			if r := l.sendTo(member, tc.from, tc.request); r.StatusCode != tc.want {
				t.Errorf("%q: %d, want %d", tc.request, r.StatusCode, tc.want)
			}
		}
	})
}
