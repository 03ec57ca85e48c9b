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
