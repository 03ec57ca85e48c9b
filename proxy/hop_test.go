package proxy

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/hop"
)

func TestBelieve(t *testing.T) {
	now := time.Now()
	n := func(name, addr, from string, heard time.Duration) *node.Node {
		return &node.Node{
			ID: idOf(name), Name: name, Addr: netip.MustParseAddrPort(addr), From: netip.MustParseAddr(from),
			State: node.Up, Interval: time.Second, Heard: now.Add(-heard),
		}
	}
	silent := n("slow", "10.0.0.6:80", "10.0.0.6", 100*time.Second)
	silent.Interval = 20 * time.Second
	apache := n("apache", "10.0.0.7:80", "10.0.0.7", 0)
	apache.Untrusted = true
	snap := node.NewSnapshot(node.Parts{Taken: now, Self: idOf("me"), Live: node.NewLiveSet(), Nodes: []*node.Node{
		n("me", "10.0.0.1:80", "10.0.0.1", 0), n("front", "10.0.0.2:80", "10.0.0.3", time.Second),
		n("far", "172.16.0.1:80", "172.16.0.1", 0), n("old", "10.0.0.5:80", "10.0.0.5", 61*time.Second), silent,
		n("six", "[2001:db8::1]:80", "2001:db8::1", 0), apache,
	}})
	h := New(Config{
		Self: idOf("me"), Snapshot: func() *node.Snapshot { return snap },
		Accept: func(a netip.Addr) bool {
			return netip.MustParsePrefix("10.0.0.0/24").Contains(a) || netip.MustParsePrefix("2001:db8::/64").Contains(a)
		},
	}, &Site{})
	for _, tc := range []struct{ what, name, from, want string }{
		{"the node's address", "front", "10.0.0.2", ""},
		{"the source of its beats", "front", "10.0.0.3", ""},
		{"IPv6", "six", "2001:db8::1", ""},
		{"another accepted address", "front", "10.0.0.9", "different address"},
		{"another node's address", "front", "10.0.0.5", "different address"},
		{"an address that is not accepted", "far", "172.16.0.1", "outside gossip.accept"},
		{"a node that nobody knows", "ghost", "10.0.0.2", "is unknown"},
		{"a host that only sends heartbeats", "apache", "10.0.0.7", "is untrusted"},
		{"ourselves", "me", "10.0.0.1", "this node's own id"},
		{"silent for more than a minute", "old", "10.0.0.5", "silent"},
		{"silent for less than six long intervals", "slow", "10.0.0.6", ""},
	} {
		err := h.believe(hop.Info{Sender: idOf(tc.name)}, netip.MustParseAddr(tc.from), now)
		if tc.want == "" && err != nil || tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: %v, want %q", tc.what, err, tc.want)
		}
	}
	h.cfg.Accept = nil
	if h.believe(hop.Info{Sender: idOf("front")}, netip.MustParseAddr("10.0.0.2"), now) == nil {
		t.Error("without Accept a hop is believed")
	}
}
