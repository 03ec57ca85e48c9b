package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// Fingerprints returns a key fingerprint for each of the given key IDs.
func Fingerprints(numbers ...uint8) []node.KeyMark {
	var out []node.KeyMark
	for _, k := range numbers {
		out = append(out, node.KeyMark{ID: k, Mark: 0xbeef00 + uint32(k)})
	}
	return out
}

// WithKeys sets the ID of the key with which node n encrypts its beats (0 for no
// encryption), and the IDs of all keys that n holds.
func WithKeys(n *node.Node, key uint8, holds ...uint8) *node.Node {
	n.Key, n.Keys = key, Fingerprints(holds...)
	return n
}

// KeyRotationCluster returns a cluster in the middle of a key rotation. Some nodes still encrypt
// with the old key, and one of those does not have the new key yet. Another node has stopped
// sending beats.
func KeyRotationCluster() (*node.Snapshot, Info) {
	silent := WithKeys(HealthyNode(5, "www4", "web"), 1, 1)
	silent.Heard = Now.Add(-time.Minute)
	apache := HealthyNode(6, "old1", "web")
	apache.Untrusted, apache.Interval = true, time.Second
	info := SampleInfo()
	info.Unauthenticated = false
	info.Keys = &Keys{Mode: "enforce", Sealing: 2, Held: Fingerprints(1, 2)}
	info.Findings = []finding.Finding{{
		Kind: "outage", Since: Now.Add(-3 * time.Minute),
		Text: "cannot send beats on eth0: network is unreachable; bring the interface up", Remedy: "bring the interface up",
	}}
	return Snapshot(node.NewLiveSet(), []*node.Node{
		WithKeys(HealthyNode(1, "balancer"), 1, 1), // this agent's own beat predates its key change
		WithKeys(HealthyNode(2, "www1", "web"), 2, 1, 2), WithKeys(HealthyNode(3, "www2", "web"), 1, 1, 2), WithKeys(HealthyNode(4, "www3", "web"), 1, 1, 3),
		silent, apache,
	}, Physical("reports", "app01", "http://10.58.4.21:8080/")), info
}

func TestKeySummary(t *testing.T) {
	n := func(i int) *node.Node { return HealthyNode(byte(i+1), fmt.Sprintf("www%d", i), "web") }
	all := func(key uint8, holds ...uint8) (out []*node.Node) {
		for i := range 4 {
			out = append(out, WithKeys(n(i), key, holds...))
		}
		return out
	}
	with := func(list []*node.Node, i int, key uint8, holds ...uint8) []*node.Node {
		list[i] = WithKeys(n(i), key, holds...)
		return list
	}
	keys := func(mode string, sealing uint8, holds ...uint8) *Keys {
		return &Keys{Mode: mode, Sealing: sealing, Held: Fingerprints(holds...)}
	}
	for _, row := range []struct {
		name  string
		ours  *Keys
		nodes []*node.Node
		want  []string
	}{
		{"no keys anywhere", nil, all(0), nil},
		{
			"only other nodes have keys", nil, with(all(0, 1), 2, 0),
			[]string{"2 of 4 nodes have keys, but this agent has none: www1, www3"},
		},
		{
			"first key is being distributed", keys("receive-only", 0, 1), with(all(0, 1), 2, 0),
			[]string{"1 of 4 nodes lacks key 1: www2"},
		},
		{
			"the first key is everywhere", keys("receive-only", 0, 1), all(0, 1),
			[]string{`all 4 nodes have key 1: you can set key_mode = "permissive"`},
		},
		{
			"some nodes encrypt but this agent does not", keys("receive-only", 0, 1), with(with(all(1, 1), 3, 0, 1), 0, 0, 1),
			[]string{"2 of 4 nodes still send unencrypted beats: www0, www3"},
		},
		{
			"one node lacks the key and does not encrypt", keys("permissive", 1, 1), with(all(1, 1), 3, 0),
			[]string{"1 of 4 nodes lacks key 1: www3", "1 of 4 nodes still sends unencrypted beats: www3"},
		},
		{"all nodes encrypt", keys("permissive", 1, 1), all(1, 1), []string{`all 4 nodes encrypt: you can set key_mode = "enforce"`}},
		{"steady state", keys("enforce", 1, 1), all(1, 1), []string{"all 4 nodes encrypt with key 1"}},
		{
			"second key is being distributed", keys("enforce", 1, 1, 2), with(all(1, 1), 1, 1, 1, 2),
			[]string{"2 of 4 nodes lack key 2: www2, www3"},
		},
		{
			"the second key is everywhere but here", keys("enforce", 1, 1), all(1, 1, 2),
			[]string{"3 of 4 nodes have key 2, which this agent lacks: www1, www2, www3"},
		},
		{
			"the second key is everywhere", keys("enforce", 1, 1, 2), all(1, 1, 2),
			[]string{"all 4 nodes have key 2: you can remove its receive-only mark"},
		},
		{
			"two steps are possible", keys("permissive", 1, 1, 2), all(1, 1, 2),
			[]string{"all 4 nodes have key 2: you can remove its receive-only mark", `all 4 nodes encrypt: you can set key_mode = "enforce"`},
		},
		{
			"this agent and some others use the second key", keys("enforce", 2, 1, 2), with(with(all(2, 1, 2), 1, 1, 1, 2), 3, 1, 1, 2),
			[]string{"2 nodes still encrypt with key 1: www1, www3"},
		},
		{
			"only other nodes use the second key", keys("enforce", 1, 1, 2), all(2, 1, 2),
			[]string{"1 node still encrypts with key 1: www0"},
		},
		{
			"all nodes use the second key", keys("enforce", 2, 1, 2), all(2, 1, 2),
			[]string{"all 4 nodes encrypt with key 2: you can remove key 1"},
		},
		{
			"first key is removed elsewhere", keys("enforce", 2, 1, 2), with(all(2, 2), 3, 2, 1, 2),
			[]string{"all 4 nodes encrypt with key 2: you can remove key 1"},
		},
		{
			"first key is removed here", keys("enforce", 2, 2), with(all(2, 2), 3, 2, 1, 2),
			[]string{"1 of 4 nodes still has key 1: www3"},
		},
		{
			"same key number with different secrets", keys("permissive", 1, 1), func() []*node.Node {
				list := all(1, 1)
				list[2].Key, list[2].Keys = 0, []node.KeyMark{{ID: 1, Mark: 7}}
				return list
			}(),
			[]string{"1 of 4 nodes has a different key 1 than this agent: www2", "1 of 4 nodes still sends unencrypted beats: www2"},
		},
		{
			"no other nodes", keys("permissive", 1, 1), all(1, 1)[:1],
			[]string{"no beats from other nodes, so their keys are unknown"},
		},
		{
			"isolated by enforcing too early", keys("enforce", 1, 1),
			[]*node.Node{WithKeys(HealthyNode(1, "www1"), 1, 1)},
			[]string{"no beats from other nodes: if any are running, check that they have the key and encrypt with it"},
		},
		{
			"survivor of two hosts", keys("enforce", 1, 1), func() []*node.Node {
				list := all(1, 1)[:2]
				list[1].Heard = Now.Add(-time.Minute)
				return list
			}(),
			[]string{"no beats from other nodes, so their keys are unknown", "1 silent node is not counted: www1"},
		},
		{
			"silent node is reported as not counted", keys("enforce", 1, 1), func() []*node.Node {
				list := all(1, 1)
				list[3].Heard, list[3].Key = Now.Add(-time.Minute), 0
				return list
			}(),
			[]string{"all 3 nodes encrypt with key 1", "1 silent node is not counted: www3"},
		},
		{
			"nodes that left or are untrusted are ignored", keys("enforce", 1, 1), func() []*node.Node {
				list := all(1, 1)
				list[3].Heard, list[3].State, list[3].Key = Now.Add(-time.Minute), node.Leaving, 0
				list[2].Untrusted, list[2].Key, list[2].Keys = true, 0, nil
				return list
			}(),
			[]string{"all 2 nodes encrypt with key 1"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			v := NewView(Snapshot(node.NewLiveSet(), row.nodes), Info{Keys: row.ours}, Now)
			var got []string
			if v.Keys != nil {
				got = v.Keys.Summary
			}
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestKeySummaryLimitsNames(t *testing.T) {
	var list []*node.Node
	for i := range 30 {
		list = append(list, HealthyNode(byte(i+1), fmt.Sprintf("www%02d", i)))
	}
	list[1].Name = InjectionName()
	list[0].Key = 1
	got := NewView(Snapshot(node.NewLiveSet(), list), Info{Keys: &Keys{Mode: "permissive", Sealing: 1, Held: Fingerprints(1)}}, Now).Keys.Summary
	if len(got) != 2 || !strings.HasPrefix(got[0], "29 of 30 nodes lack key 1: ") || !strings.HasSuffix(got[0], " and 21 more") || len(got[0]) > 600 {
		t.Errorf("got %q, want a truncated list of names", got)
	}
	if strings.Contains(strings.Join(got, ""), "\x1b") {
		t.Error("a name was not sanitized")
	}
}

func TestKeyAndFindingMetrics(t *testing.T) {
	s, info := KeyRotationCluster()
	text := Scrape(t, newMetrics(func() (*node.Snapshot, Info) { return s, info }, FixedNow))
	for _, want := range []string{
		`backhand_node_key{id="` + FixtureID(1).String() + `",node="balancer"} 2`, `backhand_node_key{id="` + FixtureID(3).String() + `",node="www2"} 1`,
		"backhand_nodes_unsealed 0", "backhand_nodes_other_key 2", "backhand_nodes_lacking_key 1", "backhand_unauthenticated 0",
		`backhand_finding{kind="outage"} 1`, `backhand_finding{kind="igmp"} 0`,
	} {
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
	if strings.Contains(text, `node="old1"} 0`+"\n") && strings.Contains(text, `backhand_node_key{id="`+FixtureID(6).String()) {
		t.Error("an untrusted node has a key metric")
	}
	text = Scrape(t, newMetrics(func() (*node.Snapshot, Info) { return SampleCluster(), SampleInfo() }, FixedNow))
	if !strings.Contains(text, "\nbackhand_nodes_unsealed 6\n") || !strings.Contains(text, "\nbackhand_nodes_other_key 0\n") {
		t.Error("without keys: want 6 unsealed nodes and 0 with another key")
	}
}

func TestCutOff(t *testing.T) {
	keys := func(mode string, sealing uint8, holds ...uint8) *Keys {
		return &Keys{Mode: mode, Sealing: sealing, Held: Fingerprints(holds...)}
	}
	all := func(key uint8, holds ...uint8) []*node.Node {
		return []*node.Node{WithKeys(HealthyNode(1, "www1"), key, holds...), WithKeys(HealthyNode(2, "www2"), key, holds...), WithKeys(HealthyNode(3, "www3"), key, holds...)}
	}
	unlike := all(1, 1)
	unlike[1].Keys[0].Mark++
	behind := all(1, 1, 2)
	behind[2] = WithKeys(HealthyNode(3, "www3"), 1, 1)
	gone := all(0)
	gone[1].Heard, gone[2].Untrusted = Now.Add(-time.Minute), true
	for _, row := range []struct {
		name     string
		nodes    []*node.Node
		old, new *Keys
		want     string
	}{
		{"no keys before and after", all(0), nil, nil, ""},
		{"first key in the default enforce mode", all(0), nil, keys("enforce", 1, 1), "www2, www3"},
		{"first key in permissive mode before others have it", all(0), nil, keys("permissive", 1, 1), "www2, www3"},
		{"first key in receive-only mode", all(0), nil, keys("receive-only", 0, 1), ""},
		{"permissive after all have the key", all(0, 1), keys("receive-only", 0, 1), keys("permissive", 1, 1), ""},
		{"enforce before others encrypt", all(0, 1), keys("receive-only", 0, 1), keys("enforce", 1, 1), "www2, www3"},
		{"enforce after all encrypt", all(1, 1), keys("permissive", 1, 1), keys("enforce", 1, 1), ""},
		{"one node has a different secret", unlike, keys("receive-only", 0, 1), keys("permissive", 1, 1), "www2"},
		{"one node lacks the new key", behind, keys("enforce", 1, 1, 2), keys("enforce", 2, 1, 2), "www3"},
		{"removing a key that others encrypt with", all(1, 1, 2), keys("enforce", 2, 1, 2), keys("enforce", 2, 2), "www2, www3"},
		{"nodes that are already cut off", all(0), keys("enforce", 1, 1), keys("enforce", 1, 1), ""},
		{"removing all keys while others encrypt", all(1, 1), keys("permissive", 1, 1), nil, "www2, www3"},
		{"back to receive-only from permissive", all(1, 1), keys("permissive", 1, 1), keys("receive-only", 0, 1), ""},
		{"back to receive-only while the others may enforce", all(1, 1), keys("enforce", 1, 1), keys("receive-only", 0, 1), "www2, www3"},
		{"silent and untrusted nodes are ignored", gone, nil, keys("enforce", 1, 1), ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := CutOff(Snapshot(node.NewLiveSet(), row.nodes), row.old, row.new, Now); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
	others := &node.Others{}
	for range 1000 {
		n := HealthyNode(9, "x", "web")
		others.Add(n, n.Services, Now)
	}
	s := node.NewSnapshot(node.Parts{Taken: Now, Self: FixtureID(1), Live: node.NewLiveSet(), Others: others, Nodes: all(0)})
	if got := CutOff(s, nil, keys("enforce", 1, 1), Now); got != "www2, www3 and 1,000 more" {
		t.Errorf("with unlisted nodes: got %q, want them counted", got)
	}
}
