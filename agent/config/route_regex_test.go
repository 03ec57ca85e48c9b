package config

import (
	"strings"
	"testing"
)

func TestRegexRoutes(t *testing.T) {
	const farm = "[[farm]]\nname = 'web'\nmember = [{ name = 'a', url = 'http://10.0.0.1' }]\n[[route]]\n"
	c, err := parseOnHost(t, farm+`path_regex = '^/a/(\d+)$'
to = "http://web/b/{path.1}/?c={path.1}"
[[route]]
path_regex = '^/$'
to = "http://web/site/"
[[route]]
path_regex = '^/old/(.*)'
when = 'let m = method; m == "GET" // reads'
redirect = "/new/{path.1}"
[[route]]
host_regex = '^www\.(.+)$'
redirect = "https://{host.1}"`)
	if err != nil {
		t.Fatal(err)
	}
	if r := c.Route; r[0].To != "/b/{path.1}/?c={path.1}" || r[1].To != "/site/" || r[1].Name != "/ when#2" || c.Warnings != nil {
		t.Errorf("got %+v with warnings %q", r, c.Warnings)
	}
	for text, want := range map[string]string{
		"path_regex = '(?!a)'\nfarm = 'web'":                      "f:6: route.path_regex: error parsing",
		"host_regex = ''\nfarm = 'web'":                           "f:6: route.host_regex is empty",
		"path_regex = '(a)'\nto = 'http://web/$1'":                "f:7: route.to: use {path.1} instead of $1",
		"path_regex = '(a)'\nto = 'http://{path.1}/'":             "not a valid farm name",
		"host_regex = '(a)'\nto = 'http://{host.1}.example.com/'": "not a valid farm name",
		"path = '/'\nredirect = '/{path.1}'":                      "f:7: route.redirect: {path.1} needs a regular expression: set path_regex",
	} {
		if _, err := parseOnHost(t, farm+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestUnmatchablePathRegexIsAWarning(t *testing.T) {
	for _, tt := range []struct{ path, regex, want string }{
		{"/", `~* ^/a`, "nginx"},
		{"/", `^a/(.*)`, "slash"},
		{"/", `^/a\?id=(.*)`, "query"},
		{"/b", `^/a/`, "including /b"},
		{"/b/", `^/b/c`, ""},
		{"/b/c", `^/b.*`, ""},
		{"/b", `^/a|^/b`, ""},
		{"/b", `^/a?b`, ""},
		{"/b", `\.php$`, ""},
	} {
		c, err := parseOnHost(t, "[[route]]\nanswer = 404\npath = '"+tt.path+"'\npath_regex = '"+tt.regex+"'\n")
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(c.Warnings, "\n")
		if !strings.Contains(got, tt.want) || strings.Contains(got, "never matches") != (tt.want != "") {
			t.Errorf("%s with %s: warnings %q, want %q", tt.path, tt.regex, got, tt.want)
		}
	}
}
