package config

import (
	"strings"
	"testing"
)

func TestUpgradeWarningsNameTheLineThatEndsThem(t *testing.T) {
	const (
		head   = "cluster = 'web'\n[[farm]]\nname = 'web'\nmember = ['10.58.4.21:8080']\n[[listen]]\naddress = ':80'\n"
		site   = "[[route]]\npath = '/'\nfarm = 'web'\n"
		office = "allow = ['192.0.2.0/24']\n"
		member = "cluster = 'web'\n[node]\naddress = '10.58.4.1:80'\n[gossip]\nsend = ['239.255.221.20:4445,1']\n" +
			"accept = ['10.58.4.0/24']\n[[serve]]\nfarm = 'web'\norigin = ':8080'\n[[listen]]\naddress = ':80'\n"
	)
	for _, tc := range []struct{ name, text, line string }{
		{"a plain site", head + site, ""},
		{"a guarded path", head + site + "[[route]]\npath = '/admin'\n" + office, ""},
		{"a webhook", head + site + office + "[[route]]\npath = '/hook'\nfarm = 'web'\n", "inherit = false"},
		{"a public response", head + site + office + "[[route]]\npath = '/status'\nanswer = 200\n", "inherit = true"},
		{"a rewrite", head + site + "[[route]]\npath = '/admin'\n" + office + "[[route]]\npath = '/logo'\nto = 'http://web/admin/logo'\n", "inherit = false"},
		{"a guarded name", head + site + "host = 'a.example'\n" + office + site, "inherit = false"},
		{"copies", head + site + "host = 'a.example'\nkeep_copies = '24h'\n", `sitemap = "/sitemap.xml"`},
		{"a member with visitors", member, "clients = true"},
		{"a member without", member, "clients = false"},
	} {
		advise := func(text string, opts ...Option) (advice string) {
			for _, w := range mustParse(t, text, hostEnv("10.58.4.1/24"), opts...).Warnings {
				if strings.Contains(w, "in 2.0") {
					advice += w + "\n"
				}
			}
			return advice
		}
		got := advise(tc.text, ForUpgrade())
		if want := min(len(tc.line), 1); strings.Count(got, "\n") != want || !strings.Contains(got, tc.line) {
			t.Errorf("%s: got %q, want %d warnings with %q", tc.name, got, want, tc.line)
		}
		if got := advise(tc.text+tc.line, ForUpgrade()) + advise(tc.text); got != "" {
			t.Errorf("%s: with that line, or without an upgrade, got %q", tc.name, got)
		}
	}
}
