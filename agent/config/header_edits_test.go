package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestHeaderPatterns(t *testing.T) {
	for entries, want := range map[string]string{
		`X-A = ["a", { regex = 'a', replace = "" }], "x-*" = ""`: "[{x-*  false } {X-A a false } {X-A  false a}]",
		`A = { regex = '(', replace = "" }`:                      "use RE2 syntax",
		`A = { regex = '(a)', replace = "$1" }`:                  "use {value.1} instead of $1",
		`A = { regex = '(a)', replace = "{value.2}" }`:           "no group for {value.2}",
		`A = { regex = 'a', replace = "{client_cert}" }`:         "would mix an identity",
		`A = { regex = 'a', with = "b" }`:                        "exactly { regex = ",
		`"+A" = { regex = 'a', replace = "b" }`:                  "omit the +",
		`Content-Length = { regex = '1', replace = "2" }`:        "cannot be changed",
		`"X-*" = "a"`: "only remove headers by prefix",
		`"*" = ""`:    "only remove headers by prefix",
	} {
		c, err := parseWithRoutes(t, "farm = 'web', request_headers = { "+entries+" }", "", nil)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Route[0].RequestFields)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", entries, got, want)
		}
	}
}
