package config

import (
	"strings"
	"testing"
)

func TestAnnounceOnlySelectsTheMode(t *testing.T) {
	const text = `cluster = "web"
[node]
announce_only = true
address = "10.58.4.1:80"
[gossip]
send = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]
`
	const serve = "[[serve]]\nfarm = 'web'\norigin = 'http://10.58.4.1:80'\n"
	env := hostEnv("10.58.4.1/24")
	for _, opts := range [][]Option{nil, {ForRun()}, {ForAnnounce()}, {ForRun(), Lenient()}} {
		c := mustParse(t, text+serve, env, opts...)
		if !c.Node.AnnounceOnly || !strings.Contains(c.Summary(), "only announces") {
			t.Errorf("the agent would proxy: %s", c.Summary())
		}
		c = mustParse(t, text+serve+"[[listen]]\naddress = ':80'\n", env, opts...)
		if !strings.Contains(strings.Join(c.Warnings, "\n"), "no effect with node.announce_only") {
			t.Errorf("no warning about [[listen]]: %q", c.Warnings)
		}
		for origin, want := range map[string]int{"http://127.0.0.1:4180": 1, "unix:/run/auth": 1, "http://127.0.0.1": 0} {
			c = mustParse(t, text+"[[serve]]\nfarm = 'auth'\norigin = '"+origin+"'\n"+serve, env, opts...)
			if got := c.Access.Warnings; len(got) != want || (want > 0 && !strings.Contains(got[0].Text, `answers for farm "auth"`)) {
				t.Errorf("with a second origin %s, the warnings are %v", origin, got)
			}
		}
		c = mustParse(t, text, env, opts...) // a host that is only watched
		if !strings.Contains(c.Summary(), "without a local web server; only announces") {
			t.Errorf("without [[serve]]: %s", c.Summary())
		}
	}
}
