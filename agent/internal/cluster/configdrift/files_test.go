package configdrift

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestConfigDriftFinding(t *testing.T) {
	now := time.Unix(1e9, 0)
	// nodes creates a node for each configuration hash in a space-separated list. A hash that
	// begins with "f" makes the node a front.
	nodes := func(hashes string) (all []*node.Node) {
		for i, h := range strings.Fields(hashes) {
			n := &node.Node{
				ID: node.ID{byte(i + 1)}, Name: fmt.Sprintf("www%d", i+1), State: node.Up, Interval: time.Second, Heard: now,
				Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, byte(i + 1)}), 80), ConfigHash: uint64(h[len(h)-1]),
			}
			if h[0] != 'f' {
				n.Services = []node.Service{{Farm: "web", Ready: true}}
			}
			if h[0] == 's' {
				n.Heard = now.Add(-time.Minute)
			}
			switch h[0] {
			case 'l':
				n.Labels = []node.Label{{Key: "big"}}
			case 'v':
				n.Labels = []node.Label{{Key: "version.web", Value: "2"}}
			case 'w':
				n.Services[0].Weight = 2
			case 'a':
				n.Services = append(n.Services, node.Service{Farm: "api"})
			case 'o':
				n.Services, n.AnnounceOnly = nil, true
			case 'c':
				n.Access = []node.AccessDigest{{Farm: node.FarmHash("web")}}
			}
			all = append(all, n)
		}
		return all
	}
	for _, row := range []struct{ name, hashes, want string }{
		{"one of four", "1 1 2 1", "1 of 4 hosts that serve web use a different configuration file than the rest: " +
			"www3 (10.58.4.3:80); if this is not intended, copy the file to them and reload"},
		{"two nodes with different files", "1 1 2 1 3 1", "2 of 6 hosts that serve web"},
		{"all alike", "1 1 1 1 1", ""},
		{"a file for each host", "1 2 3 4 5", ""},
		{"half and half", "1 1 2 2", ""},
		{"too few nodes to judge", "1 1 2", ""},
		{"fronts have a separate file", "1 1 1 1 f2 f2", ""},
		{"one balancer of four", "1 f2 f2 f2 f3", "1 of 4 hosts that serve no farm"},
		{"hosts that are only watched", "o1 o1 o1 o2", ""},
		{"a label", "1 1 1 1 l2", ""},
		{"a weight", "1 1 1 1 w2", ""},
		{"a further farm", "1 1 1 1 a2", ""},
		{"a member that also balances", "1 1 1 1 c2", ""},
		{"a version is no role", "1 1 1 1 v2", "1 of 5 hosts"},
		{"a silent host", "1 1 1 1 s2", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := node.NewSnapshot(node.Parts{Nodes: nodes(row.hashes), Taken: now, Live: node.NewLiveSet()})
			got := ""
			for _, f := range fileFindings(s, now, now) {
				got += f.Text + "\n"
			}
			if (row.want == "" && got != "") || !strings.HasPrefix(got, row.want) {
				t.Errorf("got  %s\nwant %s", got, row.want)
			}
		})
	}

	// Simulate a configuration change that reaches one more host every four minutes, but never the
	// last host.
	var w Detector
	for i, hashes := range []string{"1 1 1 1 1", "2 1 1 1 1", "2 2 1 1 1", "2 2 2 1 1", "2 2 2 2 1", "2 2 2 2 1", "2 2 2 2 1"} {
		then := now.Add(time.Duration(i) * 4 * time.Minute)
		s := node.NewSnapshot(node.Parts{Nodes: nodes(hashes), Taken: now, Live: node.NewLiveSet()})
		w.Observe(s, then)
		want := 0
		if i == 6 {
			want = 1
		}
		if got := w.Findings(s, then); len(got) != want {
			t.Errorf("unexpected findings after step %d: %+v", i, got)
		}
	}
}
