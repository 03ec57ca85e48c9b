package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestSites(t *testing.T) {
	const all, both = "[[route]]\npath = '/'\nfarm = 'web'\n", "[[route]]\nhost = ['a.test', 'b.test']\nfarm = 'web'\n"
	const checked = "check = '/'\ncheck_host = 'a.test'\n"
	for text, want := range map[string]string{
		"":            "{[] web false []}",
		checked:       "{[a.test] web false []}",
		checked + all: "{[a.test] web false [0]}",
		both + "[[route]]\nhost = 'b.test'\nmax_body = '1MB'":                        "{[a.test b.test] web false [0 1]}",
		both + "[[route]]\nhost = 'b.test'\nredirect = 'https://a.test'":             "{[a.test] web false [0]}",
		both + "[[route]]\nhost = 'a.test'\npath = '/x'\nfarm = 'api'":               "{[a.test b.test] web false [0]} {[a.test] api true [1]}",
		all + "host = 'a.test'\n" + all + "host = 'www.a.test'":                      "{[a.test www.a.test] web false [0 1]}",
		all + "host = 'a.test'\n" + all + "host = 'b.test'\n" + both + "path = '/x'": "{[a.test] web false [0 2]} {[b.test] web false [1 2]}",
		checked + all + "[[route]]\nhost = 'a.test'\nfarm = 'api'":                   "{[] web false [0]} {[a.test] api false [1]}",
		checked + "[[route]]\npath = '/'\nsplit = { web = 50, api = 50 }":            "{[] api true [0]} {[a.test] web true [0]}",
	} {
		if got := strings.Trim(fmt.Sprint(parseRoutes(t, text).Sites), "[]"); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", text, got, want)
		}
	}
}
