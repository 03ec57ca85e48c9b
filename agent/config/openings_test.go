package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestWarningsAboutOpenings(t *testing.T) {
	const (
		site, api = "path = '/', farm = 'web'", " | path = '/api', farm = 'web'"
		removes   = ", request_headers = { X-User = '' }"
		realIP    = ", request_headers = { X-Real-IP = '{client}' }"
		office    = ", allow = '192.0.2.0/24'"
		css       = " | files = '*.css', inherit = false"
		trust     = "[proxy]\ntrusted_proxies = '10.1.1.1'\n"
	)
	for _, tc := range []struct{ routes, rest, want string }{
		{site + removes + api, "", `GET http://example.com/api, because the route in line 4 serves it: add request_headers = { "X-User" = "" }`},
		{site + removes + api + ", inherit = false", "", "client's X-User"},
		{site + removes + api + ", request_headers = { '+X-User' = 'a' }", "", "client's X-User"},
		{site + removes + " | files = '*.php', to = 'http://web/a/'", "", "/x.php"},
		{site + " | path = '/api'" + removes, "", "GET http://example.com/,"},
		{site + ", request_headers = { 'X-A-*' = '' }" + api + ", request_headers = { X-A-B = '' }", "", "X-A-*"},
		{site + ", request_headers = { X-Client = '{client}' }" + api, "", `"X-Client" = "{client}"`},
		{"path = '/a', farm = 'app'" + removes, localOrigin, "no route matches"},
		{site + realIP + api, trust, "X-Real-IP"},
		{site + realIP + api, trust + "real_ip_header = 'X-Real-IP'", ""},
		{site + realIP + api, "", ""},
		{site + removes + api + removes, "", ""},
		{site + removes + api + ", request_headers = { 'x-*' = '' } | path = '/api/a', max_body = 0", "", "client's x-*"},
		{site + removes + api + ", request_headers = { X-User = '{header.X-User}' }", "", ""},
		{site + removes + api + " | path = '/me', request_headers = { X-User = '{user}' }", "", ""},
		{site + removes + " | path = '/api', farm = 'app'", localOrigin, ""},
		{"host = 'a.test', farm = 'web'" + removes + " | host = 'b.test', farm = 'web'", "", ""},
		{"listen = 8443, farm = 'app'" + removes, "redirect = 'https'" + tlsListener + localOrigin, ""},
		{site + api + ", request_headers = { Cookie = '', Accept-Encoding = '', Proxy = '' }", "", ""},

		{site + office + css, "", "f:4: route.files matches any segment of a path, so it also exempts GET http://example.com/x.css/edit"},
		{site + office + css + ", farm = 'web'", "", `add path_regex = '/([^/]*\.css)$'`},
		{site + office + css + ", to = 'http://web/a/'", "", "add when = "},
		{site + office + " | files = 'robots.txt', allow = '0.0.0.0/0'", "", "/robots.txt/edit"},
		{site + " | path = '/a'" + office + css + ", path = '/a'", "", "/a/x.css/edit"},
		{site + " | path = '/a', answer = 403" + css + ", path = '/a', farm = 'web'", "", "/a/x.css/edit"},
		{site + office + css + `, path_regex = '\.css$'`, "", ""},
		{site + office + css + ", farm = 'app'", localOrigin, ""},
		{site + office + " | files = 'login.php', allow = '192.0.2.1'", "", ""},
		{site + " | path = '/a'" + office + css, "", ""},
		{site + css, "", ""},
	} {
		c, err := parseWithRoutes(t, tc.routes, tc.rest, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := c.Access.Warnings
		if !strings.Contains(fmt.Sprint(got), tc.want) || len(got) != min(len(tc.want), 1) {
			t.Errorf("%s: got %v, want %q", tc.routes, got, tc.want)
		} else if len(got) == 1 && strings.HasSuffix(got[0].Remedy, " to this route") {
			fix := strings.TrimSuffix(strings.TrimPrefix(got[0].Remedy, "add"), " to this route")
			if c, err := parseWithRoutes(t, tc.routes+","+fix, tc.rest, nil); err != nil || c.Access.Warnings != nil {
				t.Errorf("%s: %s does not help: %v", tc.routes, fix, err)
			}
		}
	}
}
