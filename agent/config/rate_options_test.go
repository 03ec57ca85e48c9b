package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestRateOptions(t *testing.T) {
	const site, limited = "path = '/', farm = 'web'", "path = '/', farm = 'web', rate = '1/s'"
	const auth = ", forward_auth = { url = 'http://web/a', copy_headers = ['Remote-User'] }"
	for routes, want := range map[string]string{
		limited + ", rate_by = 'cookie:a', rate_scope = 'agent', rate_headers = true": "",
		limited + " | path = '/api', rate = '1/s', rate_by = 'header:K'":              "",
		limited + ", rate_by = 'user'" + auth:                                         "",

		limited + " | path = '/api', farm = 'web', rate = '1/s', rate_by = 'header:K'": "",

		limited + ", rate_by = 'header:Remote-User'" + auth: `use rate_by = "user"`,
		limited + ", rate_by = 'user'":                      "no route identifies users",
		limited + ", rate_by = 'header:'":                   `use "client", "user"`,
		limited + ", rate_scope = 'cluster'":                "without enforced keys",
		limited + ", rate_scope = 'all'":                    "route.rate_scope",
		site + ", rate_by = 'user'":                         "requires route.rate",
	} {
		cfg, err := parseWithRoutes(t, routes, "", nil)
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(cfg.Warnings, "\n")
		}
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", routes, got, want)
		}
	}
}
