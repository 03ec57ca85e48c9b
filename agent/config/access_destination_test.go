package config

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy"
)

const (
	wholeSite  = "path = '/', farm = 'web' | "
	officeOnly = ", allow = '192.0.2.0/24'"
)

func TestWarningsAboutDestinations(t *testing.T) {
	const admin, shop = wholeSite + "path = '/admin'" + officeOnly + " | ", "[[farm]]\nname = 'shop'\n"
	const toRoot, captures = "path = '/en', to = 'http://web/'", "path_regex = '^/(en|de)/(.*)', to = 'http://web/{path.2}'"
	const (
		shopServer = shop + "member = [{ name = 'a', url = 'http://10.58.4.8' }]\n"
		reports    = "path = '/admin/reports', farm = 'shop' | "
		ownFarm    = wholeSite + "path = '/admin', farm = 'shop'" + officeOnly + " | "
		intranet   = "host = 'a.test', to = 'http://web/intern/'" + officeOnly + " | "
	)
	for _, tc := range []struct{ routes, rest, want string }{
		{admin + toRoot, "", ""},
		{admin + toRoot + ", inherit = false", "", ""},
		{admin + "path = '/en', to = 'http://web/site/'", "", ""},
		{admin + "path = '/en', to = 'http://app/'", localOrigin, ""},
		{admin + "path = '/partners', to = 'http://web/admin/', allow = '10.0.0.0/8'", "", ""},
		{admin + captures, "", ""},
		{admin + toRoot + ", listen = 80 | listen = 8443, path = '/', farm = 'web'", tlsListener, ""},
		{wholeSite + "path = '/admin', to = 'http://web/b/'" + officeOnly + " | path = '/b', answer = 404", "", ""},
		{"path = '/api', to = 'http://web/' | path = '/api/internal'" + officeOnly, "", ""},
		{wholeSite + "files = '*.sql', answer = 403 | " + toRoot, "", ""},

		{wholeSite + "path = '/actuator', answer = 404 | path = '/health', to = 'http://web/actuator/health'", "", ""},
		{"path_regex = '^/', to = 'http://web/index.html' | path = '/admin'" + officeOnly + " | files = '.git', answer = 403", "", ""},

		{admin + "path = '/shop', to = 'http://shop/'", shop + "forward_down = 'web'", ""},
		{wholeSite + "path = '/shop', farm = 'shop'" + officeOnly, shop + "forward_down = 'web'", ""},
		{"host = 'a.test', farm = 'web'" + officeOnly + " | path = '/', farm = 'shop'", shop + "forward_down = 'web'", "has no host"},

		{admin + reports + "path = '/r', to = 'http://web/admin/reports/'", shopServer, ""},
		{admin + reports + captures, shopServer, ""},
		{ownFarm + toRoot, shopServer, `/admin on farm "web", which may have the same pages: add a route with the same rule`},
		{ownFarm + captures, shopServer, "GET http://example.com/en/admin,"},
		{ownFarm + toRoot + " | path = '/en/admin'" + officeOnly, shopServer, ""},
		{ownFarm + toRoot + ", inherit = false", shopServer, ""},
		{ownFarm + "path = '/en', to = 'http://app/'", shopServer + localOrigin, ""},
		{wholeSite + "path = '/admin', to = 'http://shop/'" + officeOnly + " | " + toRoot, shopServer, ""},

		{intranet + "host = 'b.test', farm = 'web'", "", "GET http://b.test/intern/, because"},
		{intranet + "host = 'b.test', farm = 'web'", "", "add a route with the same rule for that URL"},
		{intranet + "host = '*.test', to = 'http://web/public/'", "", ""},
		{intranet + "path = '/', to = 'http://web/intern/public/'", "", "has no host"},
		{"host = 'a.test', to = 'http://web/a/' | host = 'a.test', path = '/admin'" + officeOnly + " | path = '/', to = 'http://web/b/'", "", ""},
		{"host = 'a.test', path = '/admin'" + officeOnly + " | path = '/', to = 'http://web/b/'", "", "has no host"},
		{intranet + "host = 'b.test', path = '/x', to = 'http://web/'", "", "GET http://b.test/x/intern/,"},
		{intranet + "host = 'b.test', farm = 'web' | host = 'b.test', path = '/intern', answer = 404", "", ""},
		{intranet + "host = 'b.test', farm = 'web' | host = 'b.test', path = '/intern', answer = 403", "", ""},
		{intranet + "host = 'b.test', farm = 'web' | host = 'b.test', path = '/intern'" + officeOnly, "", ""},
		{intranet + "host = 'b.test', to = 'http://web/public/'", "", ""},
		{intranet + "host = 'b.test', to = 'http://web/intern/'", "", "GET http://b.test/,"},
		{"host = 'a.test', to = 'http://web/app/' | host = 'a.test', path = '/admin'" + officeOnly + " | host = 'b.test', to = 'http://web/app/'", "", ""},
		{intranet + "host = 'b.test', farm = 'shop'", shopServer, ""},
		{"host = 'a.test', path_regex = '^/(.*)', to = 'http://web/intern/{path.1}'" + officeOnly + " | host = 'b.test', farm = 'web'", "", "GET http://b.test/intern/"},
		{"host = 'a.test', to = 'http://web/a/' | host = 'a.test', path = '/admin'" + officeOnly + " | host = 'b.test', farm = 'web'", "", "GET http://b.test/a/admin,"},
		{"host = 'a.test', farm = 'web' | host = 'a.test', path = '/admin'" + officeOnly + " | host = 'b.test', to = 'http://web/admin/'", "", "GET http://b.test/"},
		{"host = 'a.test', farm = 'web'" + officeOnly + " | host = 'b.test', farm = 'web' | host = 'c.test', to = 'http://web/c/'", "", ""},

		{wholeSite + "host = 'a.test', redirect = 'https://b.test', rate = '1/s'", "", ""},
		{"host = 'a.test', answer = 204" + officeOnly, localOrigin, ""},
		{"host = 'a.test'" + officeOnly + " | host = 'a.test', path = '/b', farm = 'web'", localOrigin, "no route matches"},
	} {
		c, err := parseWithRoutes(t, tc.routes, tc.rest, nil)
		if err != nil {
			t.Errorf("%s: %v", tc.routes, err)
		} else if got := fmt.Sprint(c.Access.Warnings); !strings.Contains(got, tc.want) || (got == "[]") != (tc.want == "") {
			t.Errorf("%s:\n got %s\nwant %s", tc.routes, got, tc.want)
		}
	}
}

// Every other URL of a guarded page, on its host or at the server's address, has the page's rule.
func TestRulesFollowTheirDestination(t *testing.T) {
	const admin = wholeSite + "path = '/admin'" + officeOnly + " | "
	const toRoot, captures = "path = '/en', to = 'http://web/'", "path_regex = '^/(en|de)/(.*)', to = 'http://web/{path.2}'"
	const reports, named = "path = '/admin/reports', farm = 'app' | ", "host = 'a.test'" + officeOnly
	const otherNames = "name = 'other names', " + wholeSite
	for _, tc := range []struct {
		routes, rest, url string
		want              int
	}{
		{admin + toRoot, "", "a.test/en/admin", 403},
		{admin + toRoot + ", inherit = false", "", "a.test/en/admin", 0},
		{wholeSite + "path = '/admin', to = 'http://web/b/'" + officeOnly, "", "a.test/b", 403},
		{"path = '/admin', to = 'http://app/b/'" + officeOnly, localOrigin, "a.test/b", 403},
		{wholeSite + "path = '/actuator', answer = 404 | " + captures, "", "a.test/en/actuator", 404},
		{"path = '/de/admin'" + officeOnly + " | " + captures, "", "a.test/en/admin", 403},
		{admin + reports + "path = '/r', to = 'http://web/admin/reports/'", localOrigin, "a.test/r", 403},
		{admin + reports + captures, localOrigin, "a.test/en/admin/reports", 403},

		{wholeSite + named, "", "10.58.4.1/", 403},
		{wholeSite + named, "", "[2001:db8::1]/", 403},
		{wholeSite + named, "", "/", 403},
		{wholeSite + named, "", "public.test/", 0},
		{wholeSite + named + ", path = '/admin'", "", "10.58.4.1/", 0},
		{wholeSite + named + ", path = '/admin'", "", "10.58.4.1/x/..%2Fadmin", 403},
		{wholeSite + named + ", path = '/admin' | " + toRoot, "", "10.58.4.1/en/admin", 403},
		{wholeSite + named + ", farm = 'web'", "", "10.58.4.1/", 403},
		{wholeSite + named + ", farm = 'app'", localOrigin, "10.58.4.1/", 0},
		{wholeSite + named + " | host = 'a.test', path = '/open', inherit = false", "", "10.58.4.1/open", 0},
		{wholeSite + named + " | path = '/a', farm = 'web', allow = '0.0.0.0/0'", "", "10.58.4.1/a", 403},
		{wholeSite + named + " | host = '10.58.4.1', farm = 'web'", "", "10.58.4.1/", 0},
		{wholeSite + "host = '*.test'" + officeOnly, "", "10.58.4.1/", 403},
		{"path = '/', farm = 'web', inherit = false | " + named, "", "10.58.4.1/", 0},
		{named, localOrigin, "10.58.4.1/", 403},

		{wholeSite + named, automaticHTTPS, "made-up.test/", 403},
		{wholeSite + named + " | host = 'b.test', name = 'b'", automaticHTTPS, "b.test/", 0},
		{wholeSite + named, automaticHTTPS + "[proxy]\ntrusted_proxies = '10.1.1.1'", "public.test/", 0},
		{otherNames + named, automaticHTTPS, "public.test/", 0},
		{otherNames + named, automaticHTTPS, "10.58.4.1/", 403},
	} {
		c, err := parseWithRoutes(t, tc.routes, tc.rest, nil)
		if err != nil {
			t.Fatalf("%s: %v", tc.routes, err)
		}
		if got := explainURL(t, c, tc.url).Status; got != tc.want {
			t.Errorf("%s: %s gets %d, want %d", tc.routes, tc.url, got, tc.want)
		}
	}
}

func TestFarmWithManyGuardedNamesRefusesItsAddress(t *testing.T) {
	routes := wholeSite + "host = 'public.test', farm = 'web'"
	for i := range 65 {
		if c, _ := parseWithRoutes(t, routes, "", nil); i == 64 && explainURL(t, c, "10.58.4.1/").Status != 0 {
			t.Error("64 names close the address")
		}
		routes += fmt.Sprintf(" | host = 'n%d.test', path = '/admin'%s", i, officeOnly)
	}
	c, _ := parseWithRoutes(t, routes, "", nil)
	if address, name := explainURL(t, c, "10.58.4.1/"), explainURL(t, c, "public.test/"); address.Status != 403 || name.Status != 0 {
		t.Errorf("the address gets %d, and an open name %d", address.Status, name.Status)
	}
}

// explainURL routes a stranger's request for a host and path.
func explainURL(t *testing.T, c *Config, url string) proxy.Explanation {
	site, err := c.Site()
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	host, path, _ := strings.Cut(url, "/")
	h := proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return snap }}, site)
	return h.Explain(proxy.Question{Host: host, Target: "/" + path, Client: netip.MustParseAddr("203.0.113.9"), RouteOnly: true})
}

func TestPathKeepsTheBufferOfItsSite(t *testing.T) {
	const site = "path = '/', farm = 'web', buffer = true | path = '/a', "
	for route, want := range map[string]string{
		"farm = 'app'": "true", "to = 'http://web/b/'": "true", "chain = ['byRandom']": "true",
		"farm = 'web', buffer = false": "false", "farm = 'web', inherit = false": "", "inherit = false": "true",
	} {
		c, err := parseWithRoutes(t, site+route, localOrigin, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, rule := range explainURL(t, c, "a.test/a").Rules {
			if rule.Key == "buffer" {
				got += rule.Value
			}
		}
		if got != want {
			t.Errorf("%s: buffer is %q, want %q", route, got, want)
		}
	}
}

// Many harmless rewrites must not cause warnings about access rules. If the analysis examined every
// pair of these routes, it would reach its work limit and warn about them.
func TestManyRewritesGetNoWarning(t *testing.T) {
	routes := wholeSite + `files = '*.sql', answer = 403 | when = 'path contains "/wp-admin"', answer = 403`
	for i := range 150 {
		routes += fmt.Sprintf(" | path = '/a%d', to = 'http://web/' | path = '/b%[1]d', path_regex = '^/b%[1]d/(.*)', to = 'http://web/{path.1}'", i)
	}
	c, err := parseWithRoutes(t, routes, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Warnings) > 0 {
		t.Errorf("got %d warnings, such as %s", len(c.Warnings), c.Warnings[0])
	}
}

func TestWarningAboutAConditionOnAnIdentityHeader(t *testing.T) {
	const site = "host = 'a.test', farm = 'web', request_headers = { X-User = '{client_subject}' } | "
	for route, wantsWarning := range map[string]bool{
		`host = 'a.test', when = 'not (lower(header("x_user")) contains "a")'`: true,
		`host = 'a.test', when = 'query("u") != header("X-User")'`:             true,
		`host = 'a.test', when = 'cookie("X-User") == header("X-Other")'`:      false,
		`host = 'b.test', when = 'header("X-User") == "a"'`:                    false,
	} {
		c, err := parseWithRoutes(t, site+route+", answer = 403", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Access.Warnings); strings.Contains(got, "f:4: route.when reads the identity") != wantsWarning {
			t.Errorf("%s: got %s", route, got)
		}
	}
}
