package agent

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/report/diagnose"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

func TestClearTextFinding(t *testing.T) {
	_, lan, _ := net.ParseCIDR("198.51.100.0/24")
	const public = "203.0.113.2:80"
	for _, tc := range []struct {
		addr   string
		node   node.Node
		gossip config.Gossip
		remedy string // its beginning
	}{
		{addr: public, remedy: "enforce gossip.keys"},
		{addr: "[2001:db8::2]:80", gossip: config.Gossip{KeyMode: wire.Enforce}, remedy: "set tls = true"},
		{addr: public, node: node.Node{AnnounceOnly: true}, gossip: config.Gossip{TLS: true}, remedy: "these nodes only announce"},
		{addr: public, gossip: config.Gossip{TLS: true}},
		{addr: public, gossip: config.Gossip{ClearText: true}},
		{addr: public, node: node.Node{TLS: true}},
		{addr: "198.51.100.2:80"},
		{addr: "10.1.2.3:80"},
		{addr: "100.100.1.2:80"},
		{addr: "[fd00::2]:80"},
		{addr: "127.0.0.2:80"},
	} {
		tc.node.Addr = netip.MustParseAddrPort(tc.addr)
		got := ""
		for _, f := range diagnose.ClearText(&tc.gossip, []*node.Member{{Node: &tc.node}}, func() []net.Addr { return []net.Addr{lan} }) {
			got += f.Remedy
		}
		if !strings.HasPrefix(got, tc.remedy) || (got == "") != (tc.remedy == "") {
			t.Errorf("%s: got the remedy %q, want %q", tc.addr, got, tc.remedy)
		}
	}
}
