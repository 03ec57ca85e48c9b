package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnlistedNamesNeedADecision(t *testing.T) {
	const (
		office   = ", allow = ['192.0.2.0/24']"
		admin    = " | host = 'a.test', path = '/admin'" + office
		web, app = "path = '/', farm = 'web'", "path = '/', farm = 'app'"
		hidden   = " | host = 'a.test', path = '/admin', answer = 404"
		pattern  = " | host_regex = '^a[.]'" + office
		refusal  = " | path = '/', answer = 404"
	)
	for _, tc := range []struct {
		routes, rest string
		advice       string // for the guarded meaning; "" if the file is clear
		closed, open string // the routes after following each advice
	}{
		{web + admin, "", `add host = ["a.test"] to that route;`, web + ", host = ['a.test']" + admin, web + ", inherit = false" + admin},
		// Release 2.0 has advised inherit = true for such routes, without closing a name.
		{web + ", inherit = true" + admin, "", `add host = ["a.test"]`, "", ""},
		{
			web + " | host = 'a.test', farm = 'web'" + office, "", "remove that route;",
			"host = 'a.test', farm = 'web'" + office, web + ", inherit = false | host = 'a.test', farm = 'web'" + office,
		},
		{
			app + admin, localOrigin, `to that route, and add a [[route]] with path = "/" and answer = 404;`,
			app + ", host = ['a.test']" + admin + refusal, app + ", inherit = false" + admin,
		},
		{
			admin[3:], localOrigin, `add a [[route]] with host = ["a.test"] and farm = "app", and a [[route]] with path = "/" and answer = 404;`,
			"host = ['a.test'], farm = 'app'" + admin + refusal, "path = '/', inherit = false" + admin,
		},
		{"host = 'a.test', farm = 'web'" + admin + " | path = '/en', to = 'http://web/'", "", "remove that route;", "", ""},
		{web + admin, automaticHTTPS + "[proxy]\ntrusted_proxies = '10.1.1.1'", `add host = ["a.test"]`, "", ""},
		{web + hidden, "", `add host = ["a.test"] to that route;`, web + ", host = ['a.test']" + hidden, web + ", inherit = false" + hidden},
		{hidden[3:], localOrigin, `add a [[route]] with host = ["a.test"]`, "", ""},
		{web + pattern, "", `add host = ["<each name>"]`, web + ", host = ['a.test', 'b.test']" + pattern, web + ", inherit = false" + pattern},
		{web + pattern + ", path_regex = '^/adm'" + admin, automaticHTTPS, `add host = ["<each name>"]`, "", ""},
		{web + pattern + ", farm = 'web'", "", `add host = ["<each name>"]`, "", ""},
		{"path = '/api', farm = 'web'" + pattern, "", "list them in the host of that route too", "", ""},
		{web + ", listen = 8443" + admin, tlsListener, "list them in the host of that route too", "", ""},
		{web + admin + " | path = '/old', answer = 404", "", "and to the other routes without host", "", ""},
		{pattern[3:], localOrigin, `add a [[route]] with host = ["<each name>"]`, "", ""},

		{routes: web + admin, rest: automaticHTTPS},
		{routes: web + hidden, rest: automaticHTTPS},
		{routes: "host = ['a.test', 'b.test'], farm = 'web'" + hidden},
		{routes: web + pattern + ", farm = 'app'"},
		{routes: web + " | host_regex = '^[0-9.]+$', answer = 403"},
		{routes: web + " | host_regex = '^a[.]', rate = '1/s'"},
		{routes: web + " | host_regex = '.', path = '/admin'" + office},
		{routes: web + " | path = '/admin'" + office},
		{routes: web + " | host = 'a.test', rate = '1/s'"},
		{routes: web + " | listen = 8443, path = '/admin'" + office, rest: tlsListener},
		{routes: "host = 'a.test', farm = 'web'" + admin + " | path = '/public', farm = 'web'"},
		{routes: "host = ['a.test', 'b.test'], farm = 'web'" + admin},
		{routes: "host = 'a.test', farm = 'web'" + admin + " | " + app, rest: localOrigin},
	} {
		parse := func(routes string) *Config {
			c, err := parseWithRoutes(t, routes, tc.rest, nil)
			if err != nil {
				t.Fatalf("%s: %v", routes, err)
			}
			return c
		}
		err := parse(tc.routes).CheckNames()
		if (err != nil) != (tc.advice != "") || !strings.Contains(fmt.Sprint(err), tc.advice) {
			t.Errorf("%s: got %v, want %q", tc.routes, err, tc.advice)
		}
		if tc.closed == "" {
			continue
		}
		for routes, isOpen := range map[string]bool{tc.routes: true, tc.open: true, tc.closed: false} {
			c := parse(routes)
			if routes != tc.routes && c.Access.Warnings != nil {
				t.Errorf("%s: got the warnings %v", routes, c.Access.Warnings)
			}
			own, other := explainURL(t, c, "a.test/admin").Status, explainURL(t, c, "other.test/admin").Status
			if own/100 != 4 || (other != 404) != isOpen || other == 403 {
				t.Errorf("%s: /admin gives %d, and %d under another name", routes, own, other)
			}
		}
	}
}

func TestWarningAdvisesNothingThatDropsAnotherRule(t *testing.T) {
	const site = "host = ['a.test', 'b.test'], farm = 'web' | host = 'a.test', path = '/private', allow = ['192.0.2.0/24']"
	for routes, want := range map[string]string{
		site: "mark that route",
		site + " | path = '/admin', allow = ['192.0.2.0/24']": "add a route for only that URL",
	} {
		c, err := parseWithRoutes(t, routes, "", nil)
		if err != nil || !strings.Contains(fmt.Sprint(c.Access.Warnings), want) {
			t.Errorf("%s: got %v and the error %v, want %q", routes, c, err, want)
		}
	}
}

func TestExampleFrontsSayWhatOtherNamesGet(t *testing.T) {
	files, _ := filepath.Glob("../../contrib/examples/fronts/*.toml") // the pattern is valid
	if len(files) == 0 {
		t.Fatal("there are no examples")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := mustParse(t, string(text), withAnyFile(t, hostEnv("10.58.4.1/24")), Elsewhere()).CheckNames(); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}
