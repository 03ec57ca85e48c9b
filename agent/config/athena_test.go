package config

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
)

func TestAthena01IsOffByDefault(t *testing.T) {
	a := mustParse(t, "cluster = 'web'", hostEnv()).Athena
	if a.On() || len(a.Listen) != 0 || a.Chain != nil || a.Update != nil {
		t.Errorf("without [athena], got %+v, want the API off", a)
	}
}

func TestAthena02PathIsAthenaByDefaultAndCanBeChanged(t *testing.T) {
	for text, want := range map[string]string{
		"":                    "/athena",
		"path = '/ath'":       "/ath",
		"path = '/ath/'":      "/ath",
		"path = '/my/athena'": "/my/athena",
	} {
		if got := mustParse(t, "cluster = 'web'\n[athena]\nlisten = ':4446'\n"+text, hostEnv()).Athena.Path; got != want {
			t.Errorf("%q gives the path %q, want %q", text, got, want)
		}
	}
}

func TestAthenaSettings(t *testing.T) {
	inside, apps := netip.MustParsePrefix("10.58.4.0/24"), netip.MustParsePrefix("10.58.5.7/32")
	loop := loopbackNetworks()
	for _, row := range []struct {
		name, text string
		want       Athena
		summary    string
	}{
		{
			"by default loopback may use every endpoint", "listen = '127.0.0.1:4446'",
			Athena{Listen: []string{"127.0.0.1:4446"}, Path: "/athena", Balance: loop, Status: loop, Update: loop, Mirror: loop},
			"; Athena API on 127.0.0.1:4446/athena",
		},
		{
			"several addresses, one from a template", `listen = ['{{ GetAllInterfaces | include "network" "10.58.4.0/24" | attr "address" }}:4446', '[::1]:4446', '127.0.0.1:4446']
allow = ['10.58.4.7/24']`,
			Athena{
				Listen: []string{"10.58.4.1:4446", "[::1]:4446", "127.0.0.1:4446"}, Path: "/athena",
				Balance: []netip.Prefix{inside}, Status: []netip.Prefix{inside}, Update: []netip.Prefix{inside}, Mirror: []netip.Prefix{inside},
			},
			"; Athena API on 10.58.4.1:4446 and [::1]:4446 and 127.0.0.1:4446/athena",
		},
		{
			"a network for each endpoint", `listen = ':4446'
allow = ['10.58.4.0/24']
allow_update = ['10.58.5.7']
allow_mirror = []`,
			Athena{
				Listen: []string{":4446"}, Path: "/athena",
				Balance: []netip.Prefix{inside}, Status: []netip.Prefix{inside}, Update: []netip.Prefix{apps}, Mirror: nil,
			},
			"; Athena API on :4446/athena",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := mustParse(t, "cluster = 'web'\n[athena]\n"+row.text, hostEnv("10.58.4.1/24"))
			got := c.Athena
			if d := cmp.Diff(candidacy.DefaultChain(), got.Chain.Text()); d != "" {
				t.Errorf("the chain (-default +got):\n%s", d)
			}
			got.Chain = nil
			if d := cmp.Diff(row.want, got, cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			if !strings.HasSuffix(c.Summary(), row.summary) {
				t.Errorf("the summary is %q, want it to end in %q", c.Summary(), row.summary)
			}
		})
	}
}

func TestAthenaErrors(t *testing.T) {
	runErrorCases(t, []errorCase{
		{"no address", "[athena]\npath = '/ath'", []string{"2: athena.listen is missing: " +
			`add listen = "10.58.4.1:4446"`}},
		{"an empty address list", "[athena]\nlisten = []", []string{"3: athena.listen is empty: " +
			`set listen = "10.58.4.1:4446", or remove [athena]`}},
		{"a number as the address", "[athena]\nlisten = 4446", []string{"3: athena.listen is a " +
			`number: use a list of strings, such as ["10.58.4.1:4446"]`}},
		{
			"addresses that are not local or already in use", `[athena]
listen = [
  '10.9.9.9:4446',
  '10.58.4.1',
  ':80',
  '10.58.4.1:4447',
  '10.58.4.1:4446',
  ':4446' ]
allow = ['10.58.4.0/24']
[[listen]]
address = '10.58.4.1:80'
[agent_check]
listen = ':4447'
allow = ['10.58.4.0/24']
farm = 'web'
[[serve]]
farm = 'web'
origin = 'http://127.0.0.1:8080'
[node]
address = '10.58.4.1:80'`,
			[]string{
				`4: athena.listen "10.9.9.9:4446" is not an address of this host: use ":4446" for ` +
					"all addresses, or one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1",
				`5: athena.listen: "10.58.4.1" has no port: use address:port, such as "10.58.4.1:80"`,
				`6: athena.listen ":80" conflicts with [[listen]] "10.58.4.1:80": give each its own port`,
				`7: athena.listen "10.58.4.1:4447" conflicts with agent_check.listen ":4447": ` +
					"give each its own port",
				`9: athena.listen ":4446" conflicts with athena.listen "10.58.4.1:4446": ` +
					"give each its own port",
			},
		},
		{
			"too many addresses", "[athena]\nlisten = [" + strings.Repeat("':1', ", 17) + "]",
			[]string{"3: athena.listen has 17 addresses: the maximum is 16"},
		},
		{"a path without a name", "[athena]\nlisten = ':4446'\npath = '/'", []string{`4: athena.path is "/": use a path with at least one segment, such as "/athena"`}},
		{"an invalid path", "[athena]\nlisten = ':4446'\npath = 'athena'", []string{`4: athena.path is "athena": use a path that begins with /`}},
		{
			"invalid networks", "[athena]\nlisten = ':4446'\nallow = ['inside']\nallow_update = '10.0.0.0/8'",
			[]string{
				`4: athena.allow: "inside" is not a CIDR network or an IP address: ` +
					`use a value such as "10.58.4.0/24"`,
			},
		},
		{"no client is allowed", "[athena]\nlisten = ':4446'\nallow = []", []string{
			"4: athena.allow is empty, so no client is allowed: " +
				`set allow = ["10.58.4.0/24"], or remove [athena]`,
		}},
		{"only one endpoint allows clients", "[athena]\nlisten = ':4446'\nallow = []\nallow_status = ['10.0.0.0/8']", nil},
		{"a misspelled setting", "[athena]\nlisten = ':4446'\nallow_balanc = []", []string{"4: unknown setting athena.allow_balanc: did you mean allow_balance?"}},
		{
			"a member, origin or fallback that would expose the API through loopback", `[athena]
listen = '127.0.0.1:4446'
[[farm]]
name = 'a'
forward_off = 'http://localhost:4446/athena/status/phys'
member = [ { name = 'x', url = 'http://127.0.0.1:4446' } ]
[node]
address = '10.58.4.1:80'
[[serve]]
farm = 'web'
origin = 'http://127.0.0.1:4446'`,
			[]string{
				"6: farm.forward_off http://localhost:4446/athena/status/phys points to this " +
					`agent, which listens on "127.0.0.1:4446": use a farm name or another host`,
				"7: farm.member.url http://127.0.0.1:4446 points to this agent, " +
					`which listens on "127.0.0.1:4446": use a [[serve]] for this host's web server`,
				"12: serve.origin http://127.0.0.1:4446 points to this agent, which listens on " +
					`"127.0.0.1:4446": ` +
					"use the web server's address, and run the web server on another port",
			},
		},
	})
}

func TestAthenaWarnings(t *testing.T) {
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"anyone may query, only applications may update", "[athena]\nlisten = ':4446'\nallow = ['0.0.0.0/0']\nallow_update = ['10.58.4.0/24']\nallow_mirror = []", nil},
		{"anyone may update, but the listener is local", "[athena]\nlisten = ['127.0.0.1:4446', '[::1]:4446']\nallow = ['0.0.0.0/0', '::/0']", nil},
		{
			"anyone may update", "[athena]\nlisten = ['127.0.0.1:4446', '10.58.4.1:4446']\nallow = ['10.0.0.0/8', '::/0']",
			[]string{"4: athena.allow allows all addresses and athena.listen is reachable from " +
				"other hosts, so any client can take all members out of service: " +
				"list only trusted networks, or listen on 127.0.0.1"},
		},
		{
			"anyone may update, set for that endpoint", "[athena]\nlisten = ':4446'\nallow_update = ['0.0.0.0/0']",
			[]string{"4: athena.allow_update allows all addresses and athena.listen is reachable " +
				"from other hosts, so any client can take all members out of service: " +
				"list only trusted networks, or listen on 127.0.0.1"},
		},
		{
			"an external listener that allows only loopback", "[athena]\nlisten = '10.58.4.1:4446'",
			[]string{"2: athena.allow permits only loopback, so other hosts cannot use " +
				"athena.listen 10.58.4.1:4446: " +
				`add the clients' network, as in allow = ["10.58.4.0/24"], or listen on 127.0.0.1`},
		},
	} {
		t.Run(row.name, func(t *testing.T) { testWarnings(t, row.text, row.want) })
	}
}

// An agent that only serves the Athena API and proxies nothing is valid.
func TestAthenaAloneNeedsNoListen(t *testing.T) {
	text := "cluster = 'jobs'\n[athena]\nlisten = '127.0.0.1:4446'\n[[farm]]\nname = 'jobs'\nmember = [ { name = 'a', url = 'http://a' } ]\n"
	if got := parseErrors(t, text, hostEnv(), ForRun()); got != nil {
		t.Errorf("got %q", got)
	}
}
