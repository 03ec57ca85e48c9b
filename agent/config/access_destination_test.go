package config

import (
	"fmt"
	"strings"
	"testing"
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
		reports    = "path = '/admin/reports', farm = 'shop', inherit = true | "
		ownFarm    = wholeSite + "path = '/admin', farm = 'shop'" + officeOnly + " | "
		intranet   = "host = 'a.test', to = 'http://web/intern/'" + officeOnly + " | "
	)
	for _, tc := range []struct{ routes, rest, want string }{
		{admin + toRoot, "", "f:4: route.allow does not apply to GET http://example.com/en/admin, because the route in " +
			`line 5 sends it to /admin on farm "web", which the rule protects: add inherit = true to that route`},
		{admin + toRoot + ", inherit = true", "", ""},
		{admin + toRoot + ", inherit = false", "", ""},
		{admin + toRoot + " | path = '/en/admin', answer = 404", "", "route.answer does not apply to GET http://example.com/admin,"},
		{admin + "path = '/en', to = 'http://web/site/'", "", ""},
		{admin + "path = '/en', to = 'http://app/'", localOrigin, ""},
		{admin + "path = '/partners', to = 'http://web/admin/', allow = '10.0.0.0/8'", "", ""},
		{admin + captures, "", ""},
		{admin + toRoot + ", inherit = true, listen = 80 | listen = 8443, path = '/', farm = 'web', inherit = true", tlsListener, ""},
		{wholeSite + "path = '/admin', to = 'http://web/b/'" + officeOnly, "", "GET http://example.com/b, because the route in line 3"},
		{wholeSite + "path = '/admin', to = 'http://web/b/'" + officeOnly + " | path = '/b', answer = 404", "", ""},
		{"path = '/admin', to = 'http://app/b/'" + officeOnly, localOrigin, `the local origin serves /b on farm "app"`},
		{"path = '/api', to = 'http://web/' | path = '/api/internal'" + officeOnly, "", ""},
		{wholeSite + "when = 'path == \"/en/a\"', rate = '1/s' | " + toRoot + ", inherit = true", "", "GET http://example.com/a,"},
		{wholeSite + "when = 'path == \"/en\"', rate = '1/s' | " + toRoot + ", inherit = true", "", "GET http://example.com/,"},
		{wholeSite + "files = '*.sql', answer = 403 | " + toRoot, "", ""},

		{wholeSite + "path = '/actuator', answer = 404 | " + captures, "", "route.answer does not apply to GET http://example.com/en/actuator,"},
		{wholeSite + "path = '/actuator', answer = 404 | path = '/health', to = 'http://web/actuator/health'", "", ""},
		{"path = '/de/admin'" + officeOnly + " | " + captures, "", "GET http://example.com/en/admin,"},
		{wholeSite + "path_regex = '^/run/(.*)', to = 'http://web/index.php?job={path.1}'" + officeOnly, "", "/index.php with a matching query,"},
		{"path_regex = '^/', to = 'http://web/index.html' | path = '/admin'" + officeOnly + " | files = '.git', answer = 403", "", ""},

		{admin + "path = '/shop', to = 'http://shop/'", shop + "forward_down = 'web'", `/admin on the fallback farm "web"`},
		{admin + "path = '/shop', to = 'http://shop/'", shop + "forward_off = 'next'\n[[farm]]\nname = 'next'\n" +
			"member = [{ name = 'a', url = 'http://10.58.4.8', forward_down = 'web' }]", "GET http://example.com/shop/admin,"},
		{admin + "path = '/shop', to = 'http://shop/', inherit = true", shop + "forward_down = 'web'", ""},
		{wholeSite + "path = '/shop', farm = 'shop'" + officeOnly, shop + "forward_down = 'web'", ""},
		{"host = 'a.test', farm = 'web'" + officeOnly + " | path = '/', farm = 'shop'", shop + "forward_down = 'web'", "for another host or port"},

		{admin + reports + "path = '/r', to = 'http://web/admin/reports/'", shopServer, "GET http://example.com/r, because"},
		{admin + reports + "path = '/r', to = 'http://web/admin/reports/', inherit = true", shopServer, ""},
		{admin + reports + captures, shopServer, "/admin/reports on farm \"web\", which the rule protects: add inherit = true"},
		{admin + reports + captures + ", inherit = true", shopServer, ""},
		{ownFarm + toRoot, shopServer, `/admin on farm "web", which may have the same pages: add a route with the same rule`},
		{ownFarm + toRoot + ", inherit = true", shopServer, "GET http://example.com/en/admin,"},
		{ownFarm + captures, shopServer, "GET http://example.com/en/admin,"},
		{ownFarm + toRoot + " | path = '/en/admin'" + officeOnly, shopServer, ""},
		{ownFarm + toRoot + ", inherit = false", shopServer, ""},
		{ownFarm + "path = '/en', to = 'http://app/'", shopServer + localOrigin, ""},
		{wholeSite + "path = '/admin', to = 'http://shop/'" + officeOnly + " | " + toRoot, shopServer, ""},

		{intranet + "host = 'b.test', farm = 'web'", "", "GET http://b.test/intern/, because"},
		{intranet + "host = 'b.test', farm = 'web', inherit = true", "", "add a route with the same rule for that URL"},
		{intranet + "host = '*.test', to = 'http://web/public/'", "", ""},
		{intranet + "path = '/', to = 'http://web/intern/public/'", "", "for another host or port"},
		{"host = 'a.test', to = 'http://web/a/' | host = 'a.test', path = '/admin'" + officeOnly + " | path = '/', to = 'http://web/b/'", "", ""},
		{"host = 'a.test', path = '/admin'" + officeOnly + " | path = '/', to = 'http://web/b/'", "", "for another host or port"},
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
		{"host = 'a.test'" + officeOnly + " | host = 'a.test', path = '/b', farm = 'web', inherit = true", localOrigin, "no route matches"},
	} {
		c, err := parseWithRoutes(t, tc.routes, tc.rest, nil)
		if err != nil {
			t.Errorf("%s: %v", tc.routes, err)
		} else if got := fmt.Sprint(c.Access.Warnings); !strings.Contains(got, tc.want) || (got == "[]") != (tc.want == "") {
			t.Errorf("%s:\n got %s\nwant %s", tc.routes, got, tc.want)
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
