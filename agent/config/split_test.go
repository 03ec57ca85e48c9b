package config

import (
	"fmt"
	"strings"
	"testing"

	"backhand/candidacy"
)

func TestSplitSetting(t *testing.T) {
	const valid = "split = { web = 95, canary = 5 }\n"
	for settings, want := range map[string]string{
		valid:                                                  `canary=5 web=95 ""`,
		valid + `to = "/app/"`:                                 `canary=5 web=95 "/app"`,
		valid + `chain = ["byRandom"]`:                         `canary=5 web=95 ""`,
		"[route.split]\nweb = 100\ncanary = 0":                 `canary=0 web=100 ""`,
		"split = { web = 95, cnary = 5 }":                      `route.split "cnary" has no [[serve]]`,
		"split = { web = 95, canary = 10 }":                    "add up to 105",
		"split = {}":                                           "add up to 0",
		"split = { web = 101, canary = -1 }":                   "use a number from 0 to 100",
		"split = { web = 99.5, canary = 0.5 }":                 "whole number",
		`split = { "a b" = 100 }`:                              "use only letters",
		`split = "web"`:                                        "a table of farms and percentages",
		valid + `farm = "web"`:                                 "remove farm",
		valid + `to = "http://web/app/"`:                       "use only a path",
		valid + "answer = 404":                                 "route.split conflicts with redirect or answer",
		valid + `when_empty = "self"`:                          "does not serve",
		valid + `files = ["` + strings.Repeat("x", 250) + `"]`: "add a name",
	} {
		text := "cluster = \"web\"\n[[listen]]\naddress = \":80\"\n"
		for _, farm := range []string{"web", "canary"} {
			text += fmt.Sprintf("[[farm]]\nname = %q\nmember = [{ name = %[1]q, url = \"http://%[1]s.test\" }]\n", farm)
		}
		cfg, err := Parse("f", []byte(text+"[[route]]\npath = \"/\"\n"+settings), hostEnv("10.58.4.1/24"), candidacy.Builtin())
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%v %q %v", cfg.Route[0].Split, cfg.Route[0].To, cfg.Warnings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", settings, got, want)
		}
	}
}
