package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip"
)

// dualStackEnv returns a simulated host with three interfaces: one dual-stack, one IPv4-only and
// one IPv6-only.
func dualStackEnv() Env {
	e := hostEnv("10.58.4.1/24", "10.58.5.1/24", "fd58:6::1/64")
	both := hostEnv("fd58:4::1/64", "fe80::1/64").Interfaces[1:]
	for i := range both {
		both[i].Name = "eth0"
	}
	e.Interfaces = append(e.Interfaces, both...)
	return e
}

const dualStackAddrs = "lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1, eth2 fd58:6::1, eth0 fd58:4::1, eth0 fe80::1"

func TestPeers(t *testing.T) {
	const head = "cluster = 'web'\nnode.address = '10.58.4.1:80'\n[gossip]\naccept = ['0.0.0.0/0', '::/0']\n"
	all := []gossip.Peer{{Host: "10.58.4.9", Port: 4445}, {Host: "web.example.com", Port: 4446}, {Host: "_backhand._udp.example.com"}}
	const peers = "peers = ['10.58.4.9:4445', 'Web.example.com:4446', '_backhand._udp.example.com']\n"
	for name, tc := range map[string]struct {
		text, listen string
		want         []gossip.Peer
	}{
		"none":                   {head, "invalid AddrPort", nil},
		"an empty list":          {head + "peers = []\n", "invalid AddrPort", nil},
		"on the node's address":  {head + peers, "10.58.4.1:4445", all},
		"on another address":     {head + peers + "listen = '10.58.5.1:9'\n", "10.58.5.1:9", all},
		"on another port":        {head + peers + "listen = ':4446'\n", "10.58.4.1:4446", all},
		"from a template":        {head + peers + `listen = '{{ GetAllInterfaces | include "network" "10.58.5.0/24" | attr "address" }}:7'`, "10.58.5.1:7", all},
		"IPv6":                   {head + "peers = ['[fd58:4::9]:4445']\nlisten = '[fd58:4::1]:4445'\n", "[fd58:4::1]:4445", []gossip.Peer{{Host: "fd58:4::9", Port: 4445}}},
		"IPv6 from node.address": {strings.Replace(head, "10.58.4.1:80", "[fd58:4::1]:80", 1) + "peers = ['[fd58:4::9]:1']", "[fd58:4::1]:4445", []gossip.Peer{{Host: "fd58:4::9", Port: 1}}},
		"IPv6 from a template": {
			strings.Replace(head, "'10.58.4.1:80'", `'[{{ GetAllInterfaces | include "network" "fd58:4::/64" | attr "address" }}]:80'`, 1) +
				"peers = ['_backhand._udp.example.com']", "[fd58:4::1]:4445", all[2:],
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := mustParse(t, tc.text, dualStackEnv())
			if got := c.Gossip.Listen.String(); got != tc.listen || !slices.Equal(c.Gossip.Peers, tc.want) {
				t.Errorf("peers %v, listen %v; want %v, %v", c.Gossip.Peers, got, tc.want, tc.listen)
			}
			if got, want := c.Gossip.Alone(), len(tc.want) == 0; got != want {
				t.Errorf("Alone is %v, want %v", got, want)
			}
		})
	}
}

func TestAnnounceToPeersOnly(t *testing.T) {
	mustParse(t, "cluster = 'web'\nnode.address = '10.58.4.1:80'\ngossip = { peers = ['10.58.4.9:4445'], accept = ['10.58.4.0/24'] }\n"+
		"[[serve]]\nfarm = 'a'\norigin = 'http://10.58.4.1:80'\n", dualStackEnv(), ForAnnounce())
}

func TestPeerErrors(t *testing.T) {
	const head = "cluster = 'web'\nnode.address = '10.58.4.1:80'\n[gossip]\naccept = ['10.58.4.0/24']\n" // 4 lines
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{
			"mostly invalid peers", head + `peers = [
  '10.58.4.9',
  '10.58.4.9:0', '10.58.4.8:4445', # one is good
  'web.example.com',
  '_backhand._udp.example.com:4445',
  '239.255.221.20:4445',
  '10.58.4.8:4445',
  7,
  '[fd58:4::9]:4445',
]
listen = '10.9.9.9:4445'`,
			[]string{
				`6: gossip.peers: peer "10.58.4.9": want a port, such as 10.58.4.9:4445`,
				`7: gossip.peers: peer "10.58.4.9:0": invalid port "0": want 1 to 65535`,
				`8: gossip.peers: peer "web.example.com": want a port, such as web.example.com:4445`,
				`9: gossip.peers: peer "_backhand._udp.example.com:4445": SRV records include the port; remove ":4445"`,
				`10: gossip.peers: peer "239.255.221.20:4445": 239.255.221.20 is a multicast group: put it in gossip.send`,
				"11: gossip.peers has 10.58.4.8:4445 twice: remove one",
				`12: gossip.peers: element 8 is a number: use a string, such as "10.58.4.9:4445"`,
				"15: gossip.listen 10.9.9.9 is not an address of this host: use one of " + dualStackAddrs,
			},
		},
		{
			"an IPv6 peer in an IPv4 configuration", head + "peers = ['10.58.4.9:4445',\n'[fd58:4::9]:4445']",
			[]string{"6: gossip.peers has [fd58:4::9]:4445, which is IPv6, but beats to peers are " +
				"sent from 10.58.4.1:4445: use an IPv4 address, " +
				"or set gossip.listen to one of eth2 fd58:6::1, eth0 fd58:4::1, eth0 fe80::1"},
		},
		{
			"an IPv4 peer in an IPv6 configuration", head + "listen = '[fd58:4::1]:4445'\npeers = ['10.58.4.9:4445']",
			[]string{"6: gossip.peers has 10.58.4.9:4445, which is IPv4, but beats to peers are " +
				"sent from [fd58:4::1]:4445: use an IPv6 address, " +
				"or set gossip.listen to one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
		},
		{
			"listening on all addresses", head + "peers = ['10.58.4.9:4445']\nlisten = '0.0.0.0:4445'",
			[]string{`6: gossip.listen "0.0.0.0:4445" has no specific host: ` +
				"use the address that peers use for this host, one of " + dualStackAddrs},
		},
		{
			"listening on a link-local address", head + "peers = ['_a._udp.x']\nlisten = '[fe80::1]:4445'",
			[]string{"6: gossip.listen fe80::1 is link-local, so peers cannot use it: " +
				"use one of " + dualStackAddrs},
		},
		{
			"an invalid listen address", head + "peers = ['10.58.4.9:4445']\nlisten = 4445",
			[]string{`6: gossip.listen is a number: use a string, such as "10.58.4.1:4445"`},
		},
		{
			"listening without a port", head + "peers = ['10.58.4.9:4445']\nlisten = '10.58.4.1'",
			[]string{`6: gossip.listen: "10.58.4.1" has no port: ` +
				`use address:port, such as "10.58.4.1:80"`},
		},
		{
			"peers as a string", head + "peers = '10.58.4.9:4445'",
			nil,
		},
		{
			"peers alone", "cluster = 'web'\n[gossip]\npeers = ['10.58.4.9:4445']",
			[]string{
				"3: gossip.peers requires gossip.accept, or all beats are dropped: " +
					`set accept = ["10.58.4.0/24"], the network of the other hosts`,
				"3: gossip.peers requires node.address: " +
					`set [node] address = "10.58.4.1:80", where peers reach this host`,
			},
		},
		{
			"a node at a link-local address", "cluster = 'web'\nnode.address = '[fe80::1]:80'",
			[]string{"2: node.address fe80::1 is link-local, so other hosts cannot use it: " +
				"use another address from " + dualStackAddrs},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			if d := cmp.Diff(row.want, parseErrors(t, row.text, dualStackEnv())); d != "" {
				t.Errorf("errors (-want +got):\n%s", d)
			}
		})
	}
}

func TestTooManyPeers(t *testing.T) {
	text := "cluster = 'web'\nnode.address = '10.58.4.1:80'\ngossip.accept = ['10.0.0.0/8']\ngossip.peers = [\n"
	for i := range gossip.MaxPeers + 2 {
		text += fmt.Sprintf("'10.60.%d.%d:4445',\n", i>>8, i&255)
	}
	want := []string{fmt.Sprintf("%d: gossip.peers has 1026 elements: "+
		"the maximum is 1024; use DNS names with several addresses",
		5+gossip.MaxPeers)}
	got := parseErrors(t, text+"]", dualStackEnv())
	// Compare the errors without their line numbers, which the TOML library does not report for
	// such long lists.
	if len(got) != 1 || got[0][strings.Index(got[0], ":"):] != want[0][strings.Index(want[0], ":"):] {
		t.Errorf("got %q, want %q", got, want)
	}
}

// If beats go to an IPv6 address but node.address is IPv4, or the reverse, the agent needs a source
// address of the right family. The configuration is valid only if one can be found.
func TestSourceAddressFamilies(t *testing.T) {
	const text = "cluster = 'web'\nnode.address = '%s'\ngossip.accept = ['10.0.0.0/8', 'fd00::/8']\ngossip.send = ['%s']\n%s"
	const to4, to6 = "239.255.221.20:4445", "[ff05::db8:4445]:4445"
	const have4 = "lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"
	const have6 = "eth2 fd58:6::1, eth0 fd58:4::1, eth0 fe80::1"
	for _, row := range []struct {
		name, addr, to, more string
		want                 string // the error, or "" for none
	}{
		{"IPv4 to IPv4", "10.58.4.1:80", to4, "", ""},
		{"IPv6 to IPv6", "[fd58:4::1]:80", to6, "", ""},
		{"IPv6 to IPv6 on an IPv6-only interface", "[fd58:6::1]:80", to6, "", ""},
		{"IPv4 to IPv6 on a dual-stack interface", "10.58.4.1:80", to6, "", ""},
		{"IPv6 to IPv4 on a dual-stack interface", "[fd58:4::1]:80", to4, "", ""},
		{"IPv6 to IPv4 with a source address", "[fd58:6::1]:80", to4, "gossip.source = '10.58.4.1'", ""},
		{"IPv4 to IPv6 with a source address", "10.58.5.1:80", to6, "gossip.source = 'fd58:4::1'", ""},
		{"IPv4 to IPv6 with a named interface", "10.58.5.1:80", to6, "gossip.interface = 'eth0'", ""},
		{"loopback", "127.0.0.1:80", to4, "", ""},
		{
			"IPv4 to IPv6 on an IPv4-only interface", "10.58.5.1:80", to6, "",
			"4: gossip.send [ff05::db8:4445]:4445 is IPv6, but node.address 10.58.5.1 is not, and " +
				"its interface has no such address: " +
				"set source to an IPv6 address of this host, one of " + have6,
		},
		{
			"IPv6 to IPv4 on an IPv6-only interface", "[fd58:6::1]:80", to4, "",
			"4: gossip.send 239.255.221.20:4445 is IPv4, but node.address fd58:6::1 is not, and " +
				"its interface has no such address: " +
				"set source to an IPv4 address of this host, one of " + have4,
		},
		{
			"a source that does not help", "10.58.4.1:80", to6, "gossip.source = '10.58.5.1'",
			"4: gossip.send [ff05::db8:4445]:4445 is IPv6, but gossip.source 10.58.5.1 is not, " +
				"and its interface has no such address: " +
				"set source to an IPv6 address of this host, one of " + have6,
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := parseErrors(t, fmt.Sprintf(text, row.addr, row.to, row.more), dualStackEnv())
			if (row.want == "" && got != nil) || (row.want != "" && !slices.Equal(got, []string{row.want})) {
				t.Errorf("got errors %q, want %q", got, row.want)
			}
		})
	}
}

func TestAcceptIPv6(t *testing.T) {
	c := mustParse(t, `cluster = 'web'
gossip.accept = ['fd58:4::7/64', 'fd58:5::9', '::ffff:10.1.0.0/112', '{{ GetAllInterfaces | include "network" "fd58::/16" | join "string" " " }}']
`, dualStackEnv())
	want := []string{"fd58:4::/64", "fd58:5::9/128", "10.1.0.0/16", "fd58:6::/64", "fd58:4::/64"}
	var got []string
	for _, a := range c.Gossip.Accept {
		got = append(got, a.String())
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("accept (-want +got):\n%s", d)
	}
	if !slices.ContainsFunc(c.Gossip.Accept, func(p netip.Prefix) bool { return p.Contains(netip.MustParseAddr("fd58:6::77")) }) {
		t.Error("a neighbour is not accepted")
	}
}

func TestAcceptWarnings(t *testing.T) {
	const keys = "not authenticated"
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"no warning", "accept = ['10.58.4.0/24']\npeers = ['10.58.4.9:4445', 'web.example.com:4445']", nil},
		{"this node among the peers", "accept = ['10.58.5.0/24']\npeers = ['10.58.4.1:4445', '10.58.5.9:1']", nil},
		{
			"peers that are not accepted", "accept = ['10.58.4.0/24']\npeers = ['10.58.4.9:4445',\n'10.58.5.9:4445', '10.58.5.8:4445', '10.58.6.8:1']",
			[]string{"6: gossip.peers has 10.58.5.9:4445 and 2 more outside gossip.accept, " +
				"so beats from there would be dropped: add that network to gossip.accept"},
		},
		{
			"one peer that is not accepted", "accept = ['10.58.4.0/24']\npeers = ['10.58.5.9:4445']",
			[]string{"5: gossip.peers has 10.58.5.9:4445 outside gossip.accept, " +
				"so beats from there would be dropped: add that network to gossip.accept"},
		},
		{
			"an IPv6 group without an accepted IPv6 network", "accept = ['10.58.4.0/24']\nsend = ['239.255.221.20:4445',\n'[ff05::db8:4445]:4445']",
			[]string{"6: gossip.send [ff05::db8:4445]:4445 is IPv6, but gossip.accept has no " +
				"network of that family, so these beats would be dropped: " +
				"add the network of the other hosts"},
		},
		{
			"an IPv4 group without an accepted IPv4 network", "accept = ['fd58:4::/64']\nsend = ['239.255.221.20:4445']",
			[]string{"5: gossip.send 239.255.221.20:4445 is IPv4, but gossip.accept has no " +
				"network of that family, so these beats would be dropped: " +
				"add the network of the other hosts"},
		},
		{
			"IPv6 peers without an accepted IPv6 network", "accept = ['10.58.4.0/24']\nlisten = '[fd58:4::1]:4445'\npeers = ['_backhand._udp.example.com']",
			[]string{"6: gossip.peers are contacted over IPv6 from [fd58:4::1]:4445, but " +
				"gossip.accept has no network of that family, so their beats would be dropped: " +
				"add the network of the other hosts"},
		},
		{
			"listen without peers", "listen = '10.58.4.1:4445'\ninterval = '1s'",
			[]string{"4: gossip.listen has no effect without gossip.peers: " +
				"remove it, or list the other hosts in peers"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := mustParse(t, "cluster = 'web'\nnode.address = '10.58.4.1:80'\n[gossip]\n"+row.text, dualStackEnv())
			var got []string
			for _, w := range c.Warnings {
				if !strings.Contains(w, keys) {
					got = append(got, strings.TrimPrefix(w, "f:"))
				}
			}
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("warnings (-want +got):\n%s", d)
			}
		})
	}
}

func TestPeerSummary(t *testing.T) {
	const head = "cluster = 'web'\nnode.address = '10.58.4.1:80'\n[gossip]\naccept = ['10.58.4.0/24']\n"
	for text, want := range map[string]string{
		"peers = ['web.example.com:4445']":                                                      "beats go to web.example.com:4445",
		"peers = ['10.58.4.2:1', '10.58.4.3:1']":                                                "beats go to 2 peers",
		"peers = ['10.58.4.2:1', '10.58.4.3:1']\nsend = ['[ff05::1]:4445,2', '239.1.1.1:4445']": "beats go to [ff05::1]:4445,2 and 239.1.1.1:4445,1 and 2 peers",
	} {
		if got := mustParse(t, head+text, dualStackEnv()).Summary(); !strings.Contains(got, want) {
			t.Errorf("%s: Summary() = %s, want %q in it", text, got, want)
		}
	}
}
