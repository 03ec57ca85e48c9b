package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestSessionWarnings(t *testing.T) {
	for _, row := range []struct{ name, chain, want string }{
		{"both without a name", "bySession, auto, addSession", ""},
		{"both with a name", "bySession srv, auto, addSession srv Max-Age=3600", ""},
		{"the order of the two does not matter", "addSession, bySession, auto", ""},
		{"an application that writes mod_backhand's format", "bySession, auto", ""},
		{"mod_backhand's format with its name given", "bySession PHPSESSID=, auto", ""},
		{"mod_backhand's format with a custom name", "bySession shop, auto", ""},
		{"the application's cookie comes before the agent's", "bySession shop, bySession BACKHAND, auto, addSession", ""},
		{
			"PHP's cookie name", "bySession PHPSESSID, auto, addSession PHPSESSID",
			`"addSession PHPSESSID": PHP may set a cookie with this name, so backhand will use a ` +
				`different name; use "bySession" and "addSession" without a name`,
		},
		{
			"one step reads a cookie that the other does not set", "bySession PHPSESSID, auto, addSession",
			`"bySession PHPSESSID" does not read the cookie that "addSession" sets: use "bySession"`,
		},
		{
			"the other way round", "bySession, auto, addSession srv",
			`"bySession" does not read the cookie that "addSession srv" sets: use "bySession srv"`,
		},
		{
			"a cookie that only the agent sets", "bySession BACKHAND, auto",
			`"bySession BACKHAND" never finds a member: the cookie BACKHAND does not identify ` +
				"one, and no addSession sets it; " +
				`use "bySession" here and add "addSession" at the end of the chain`,
		},
		{
			"a cookie with a custom format", "bySession JSESSIONID, auto",
			`"bySession JSESSIONID" never finds a member: the cookie JSESSIONID does not identify ` +
				"one, and no addSession sets it; " +
				`use "bySession" here and add "addSession" at the end of the chain`,
		},
		{
			"no step reads the cookie", "auto, addSession",
			`"addSession" sets a cookie that no step reads; ` +
				`add "bySession" before the steps that choose a member`,
		},
		{
			"an earlier step drops the member", "byAge, byRandom, byLogWindow, bySession, addSession",
			`"bySession" comes after "byLogWindow", ` +
				"which may drop the member that holds the session: move it earlier",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			text := "cluster = 'web'\nnode.address = '10.58.4.1:80'\ngossip.send = ['239.255.221.20:4445']\ngossip.accept = ['10.58.4.0/24']\n" +
				"gossip.keys = '/k/good'\n[[route]]\npath = '/'\nfarm = 'web'\nchain = ['" + strings.ReplaceAll(row.chain, ", ", "', '") + "']\n"
			want := []string{}
			if row.want != "" {
				want = append(want, "9: route.chain: "+row.want)
			}
			if d := cmp.Diff(want, append([]string{}, warnings(t, text)...)); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestSessionCookieMayBeSetByAnotherRoute(t *testing.T) {
	const text = `cluster = 'web'
node.address = '10.58.4.1:80'
gossip.send = ['239.255.221.20:4445']
gossip.accept = ['10.58.4.0/24']
gossip.keys = '/k/good'
[[route]]
path = '/login'
farm = 'web'
chain = ['auto', 'addSession']
[[route]]
path = '/'
farm = 'web'
chain = ['bySession BACKHAND', 'auto']
`
	if got := warnings(t, text); len(got) != 0 {
		t.Errorf("%q", got)
	}
}

// warnings returns the warnings about a configuration, with their line numbers.
func warnings(t *testing.T, text string) []string {
	t.Helper()
	var got []string
	for _, w := range mustParse(t, text, withKeys(hostEnv("10.58.4.1/24")), WithAdvice()).Warnings {
		got = append(got, strings.TrimPrefix(w, "f:"))
	}
	return got
}
