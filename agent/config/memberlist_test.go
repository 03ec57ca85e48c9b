package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
)

func TestMemberlist(t *testing.T) {
	for _, row := range []struct {
		name, text string
		want       string // bind address, beat port, advertised address, seeds
	}{
		{"nothing", "", "none"},
		{"an empty table uses the node's address", "[gossip.memberlist]", "10.58.4.1:4446 4447 10.58.4.1:4446 []"},
		{
			"all settings", "memberlist = { bind = '10.58.5.1:5000', beat_port = 6000, advertise = '203.0.113.7:7000', join = ['10.58.4.9:4446', 'Web.example.com:5000', '_backhand._udp.example.com'] }",
			"10.58.5.1:5000 6000 203.0.113.7:7000 [10.58.4.9:4446 web.example.com:5000 _backhand._udp.example.com]",
		},
		{"another port alone", "[gossip.memberlist]\nbind = ':5000'", "10.58.4.1:5000 5001 10.58.4.1:5000 []"},
		{"all addresses of the host", "[gossip.memberlist]\nbind = '0.0.0.0:5000'", "0.0.0.0:5000 5001 10.58.4.1:5000 []"},
		{"all addresses, including IPv6", "[gossip.memberlist]\nbind = '[::]:4446'", "[::]:4446 4447 10.58.4.1:4446 []"},
		{
			"a template", `[gossip.memberlist]
bind = '{{ GetAllInterfaces | include "network" "10.58.5.0/24" | attr "address" }}:4446'`, "10.58.5.1:4446 4447 10.58.5.1:4446 []",
		},
		{"a seed without a port", "[gossip.memberlist]\njoin = ['10.58.4.9', 'fd58::9']", "10.58.4.1:4446 4447 10.58.4.1:4446 [10.58.4.9:4446 [fd58::9]:4446]"},
		{"this node among the seeds, as in a shared file", "[gossip.memberlist]\njoin = ['10.58.4.1:4446']", "10.58.4.1:4446 4447 10.58.4.1:4446 [10.58.4.1:4446]"},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := mustParse(t, "cluster = 'web'\nnode.address = '10.58.4.1:80'\n[gossip]\naccept = ['10.58.0.0/16']\n"+row.text,
				hostEnv("10.58.4.1/24", "10.58.5.1/24"))
			got := "none"
			if m := c.Gossip.Memberlist; m != nil {
				got = fmt.Sprintf("%v %d %v %v", m.Bind, m.BeatPort, m.Advertise, m.Join)
				if c.Gossip.Alone() {
					t.Error("Alone() = true, want false")
				}
				if !c.Exposed() {
					t.Error("Exposed() = false, want true")
				}
				if want := "memberlist discovers from " + m.Advertise.String(); !strings.Contains(c.Summary(), want) {
					t.Errorf("the summary is %q, want %q in it", c.Summary(), want)
				}
			}
			if got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

func TestMemberlistErrors(t *testing.T) {
	const all = "lo 127.0.0.1, eth0 10.58.4.1"
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"an unknown setting", "[gossip.memberlist]\nbinds = ':1'", []string{"7: unknown setting " +
			"gossip.memberlist.binds: did you mean bind?"}},
		{"not a table", "memberlist = true", []string{"6: gossip.memberlist is a boolean: " +
			"use a table, [gossip.memberlist]"}},
		{"several", "[[gossip.memberlist]]\nbind = ':1'", []string{"6: gossip.memberlist must be " +
			"a single table: use [gossip.memberlist]"}},
		{
			"an address of another host", "[gossip.memberlist]\nbind = '10.58.4.9:4446'",
			[]string{"7: gossip.memberlist.bind 10.58.4.9 is not an address of this host: " +
				"use one of " + all},
		},
		{
			"no port", "[gossip.memberlist]\nbind = '10.58.4.1'",
			[]string{`7: gossip.memberlist.bind: "10.58.4.1" has no port: ` +
				`use address:port, such as "10.58.4.1:80"`},
		},
		{
			"beats on the same port", "[gossip.memberlist]\nbeat_port = 4446",
			[]string{"7: gossip.memberlist.beat_port is 4446, the same port as bind: " +
				"use a different port"},
		},
		{
			"an invalid beat port", "[gossip.memberlist]\nbeat_port = 0",
			[]string{"7: gossip.memberlist.beat_port is 0: use a number from 1 to 65535"},
		},
		{
			"no port left for beats", "[gossip.memberlist]\nbind = ':65535'",
			[]string{"7: gossip.memberlist.bind uses the highest port, so beat_port cannot " +
				"default to the next one: set beat_port to a port from 1 to 65534"},
		},
		{
			"an invalid advertised address", "[gossip.memberlist]\nadvertise = '0.0.0.0:4446'",
			[]string{`7: gossip.memberlist.advertise "0.0.0.0:4446" has no usable host: ` +
				"use the address at which other hosts reach this one"},
		},
		{
			"an invalid seed", "[gossip.memberlist]\njoin = ['http://10.58.4.9:4446']",
			[]string{`7: gossip.memberlist.join: peer "http://10.58.4.9:4446": want address:port, name:port or an SRV name, ` +
				`such as 10.58.4.9:4445, web.example.com:4445 or _backhand._udp.example.com`},
		},
		{
			"a seed twice", "[gossip.memberlist]\njoin = ['10.58.4.9', '10.58.4.9:4446']",
			[]string{"7: gossip.memberlist.join has 10.58.4.9:4446 twice: remove one"},
		},
		{
			"too many seeds", "[gossip.memberlist]\njoin = [" + seedList(maxJoinSeeds+1) + "]",
			[]string{"7: gossip.memberlist.join has 65 elements: " +
				"the maximum is 64; one reachable node is enough"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := parseErrors(t, "cluster = 'web'\nnode.address = '10.58.4.1:80'\n\n[gossip]\naccept = ['10.58.4.0/24']\n"+row.text, hostEnv("10.58.4.1/24"))
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

// seedList returns n memberlist seed addresses, formatted as the elements of a TOML array.
func seedList(n int) string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf("'10.58.4.%d'", i+1))
	}
	return strings.Join(all, ", ")
}

func TestMemberlistRequiresAddressAndAccept(t *testing.T) {
	got := parseErrors(t, "cluster = 'web'\n[gossip.memberlist]\n", hostEnv("10.58.4.1/24"))
	want := []string{
		"2: gossip.memberlist requires gossip.accept, or all beats are dropped: " +
			`set accept = ["10.58.4.0/24"], the network of the other hosts`,
		"2: gossip.memberlist requires node.address: " +
			`set [node] address = "10.58.4.1:80", where peers reach this host`,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestSeedOutsideAcceptWarns(t *testing.T) {
	c, err := Parse("f", []byte(`cluster = 'web'
node.address = '10.58.4.1:80'
[gossip]
accept = ['10.58.4.0/24']
keys = '/k/good'
[gossip.memberlist]
join = ['10.58.9.9', 'members.example.com:4446']
`), withKeys(hostEnv("10.58.4.1/24")), candidacy.Builtin())
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"f:7: gossip.memberlist.join has 10.58.9.9:4446 outside gossip.accept, " +
		"so it is not contacted: add that network to gossip.accept"}
	if d := cmp.Diff(want, c.Warnings); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}
