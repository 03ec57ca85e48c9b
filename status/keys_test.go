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

// fingerprints returns a key fingerprint for each of the given key IDs.
func fingerprints(numbers ...uint8) []node.KeyMark {
	var out []node.KeyMark
	for _, k := range numbers {
		out = append(out, node.KeyMark{ID: k, Mark: 0xbeef00 + uint32(k)})
	}
	return out
}

// withKeys sets the ID of the key with which node n encrypts its beats (0 for no
// encryption), and the IDs of all keys that n holds.
func withKeys(n *node.Node, key uint8, holds ...uint8) *node.Node {
	n.Key, n.Keys = key, fingerprints(holds...)
	return n
}

// keyRotationCluster returns a cluster in the middle of a key rotation. Some nodes still encrypt
// with the old key, and one of those does not have the new key yet. Another node has stopped
// sending beats.
func keyRotationCluster() (*node.Snapshot, Info) {
	silent := withKeys(healthyNode(5, "www4", "web"), 1, 1)
	silent.Heard = now.Add(-time.Minute)
	apache := healthyNode(6, "old1", "web")
	apache.Untrusted, apache.Interval = true, time.Second
	info := sampleInfo()
	info.Unauthenticated = false
	info.Keys = &Keys{Mode: "enforce", Sealing: 2, Held: fingerprints(1, 2)}
	info.Findings = []finding.Finding{{
		Kind: "outage", Since: now.Add(-3 * time.Minute),
		Text: "cannot send beats on eth0: network is unreachable; bring the interface up", Remedy: "bring the interface up",
	}}
	return snapshot(node.NewLiveSet(), []*node.Node{
		withKeys(healthyNode(1, "balancer"), 1, 1), // this agent's own beat predates its key change
		withKeys(healthyNode(2, "www1", "web"), 2, 1, 2), withKeys(healthyNode(3, "www2", "web"), 1, 1, 2), withKeys(healthyNode(4, "www3", "web"), 1, 1, 3),
		silent, apache,
	}, physical("reports", "app01", "http://10.58.4.21:8080/")), info
}

func TestKeySummary(t *testing.T) {
	n := func(i int) *node.Node { return healthyNode(byte(i+1), fmt.Sprintf("www%d", i), "web") }
	all := func(key uint8, holds ...uint8) (out []*node.Node) {
		for i := range 4 {
			out = append(out, withKeys(n(i), key, holds...))
		}
		return out
	}
	with := func(list []*node.Node, i int, key uint8, holds ...uint8) []*node.Node {
		list[i] = withKeys(n(i), key, holds...)
		return list
	}
	keys := func(mode string, sealing uint8, holds ...uint8) *Keys {
		return &Keys{Mode: mode, Sealing: sealing, Held: fingerprints(holds...)}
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
			[]*node.Node{withKeys(healthyNode(1, "www1"), 1, 1)},
			[]string{"no beats from other nodes: if any are running, check that they have the key and encrypt with it"},
		},
		{
			"survivor of two hosts", keys("enforce", 1, 1), func() []*node.Node {
				list := all(1, 1)[:2]
				list[1].Heard = now.Add(-time.Minute)
				return list
			}(),
			[]string{"no beats from other nodes, so their keys are unknown", "1 silent node is not counted: www1"},
		},
		{
			"silent node is reported as not counted", keys("enforce", 1, 1), func() []*node.Node {
				list := all(1, 1)
				list[3].Heard, list[3].Key = now.Add(-time.Minute), 0
				return list
			}(),
			[]string{"all 3 nodes encrypt with key 1", "1 silent node is not counted: www3"},
		},
		{
			"nodes that left or are untrusted are ignored", keys("enforce", 1, 1), func() []*node.Node {
				list := all(1, 1)
				list[3].Heard, list[3].State, list[3].Key = now.Add(-time.Minute), node.Leaving, 0
				list[2].Untrusted, list[2].Key, list[2].Keys = true, 0, nil
				return list
			}(),
			[]string{"all 2 nodes encrypt with key 1"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			v := NewView(snapshot(node.NewLiveSet(), row.nodes), Info{Keys: row.ours}, now)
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
		list = append(list, healthyNode(byte(i+1), fmt.Sprintf("www%02d", i)))
	}
	list[1].Name = injectionName()
	list[0].Key = 1
	got := NewView(snapshot(node.NewLiveSet(), list), Info{Keys: &Keys{Mode: "permissive", Sealing: 1, Held: fingerprints(1)}}, now).Keys.Summary
	if len(got) != 2 || !strings.HasPrefix(got[0], "29 of 30 nodes lack key 1: ") || !strings.HasSuffix(got[0], " and 21 more") || len(got[0]) > 600 {
		t.Errorf("got %q, want a truncated list of names", got)
	}
	if strings.Contains(strings.Join(got, ""), "\x1b") {
		t.Error("a name was not sanitized")
	}
}

func TestKeyUsageCountsUnlistedNodes(t *testing.T) {
	others := &node.Others{}
	add := func(n int, key uint8, holds ...uint8) {
		for range n {
			n := withKeys(healthyNode(9, "x", "web"), key, holds...)
			others.Add(n, n.Services, now)
		}
	}
	add(1000, 2, 1, 2)
	add(30, 1, 1, 2)
	add(4, 1, 1)
	silent := healthyNode(9, "x", "web")
	silent.Heard = now.Add(-time.Minute)
	others.Add(silent, silent.Services, now)
	s := node.NewSnapshot(node.Parts{
		Taken: now, Self: id(1), Live: node.NewLiveSet(), Others: others,
		Nodes: []*node.Node{withKeys(healthyNode(1, "www1"), 2, 1, 2), withKeys(healthyNode(2, "www2", "web"), 1, 1), withKeys(healthyNode(3, "www3"), 2, 1, 2)},
	})
	info := Info{Routes: []Route{{Name: "/", Farm: "web"}}, Keys: &Keys{Mode: "enforce", Sealing: 2, Held: fingerprints(1, 2)}}
	v := NewView(s, info, now)
	if d := cmp.Diff([]Count{{"up", 1037}, {"stale", 1}}, v.States); d != "" || v.Nodes != 1038 || v.Unlisted != 1035 || len(v.Rows) != 3 {
		t.Errorf("%d nodes, of which %d are not listed, and %d rows; states:\n%s", v.Nodes, v.Unlisted, len(v.Rows), d)
	}
	if r := v.Routes[0]; r.Members != 1036 || r.Candidates != 1035 {
		t.Errorf("the route has %d candidates of %d members", r.Candidates, r.Members)
	}
	var table strings.Builder
	const line = "\n1,035 more nodes are not listed because no chain on this agent uses them.\n"
	if err := v.WriteTable(&table, 0); err != nil || !strings.Contains(table.String(), line) {
		t.Errorf("the table does not mention the unlisted nodes: %v\n%s", err, &table)
	}
	text := scrape(t, newMetrics(func() (*node.Snapshot, Info) { return s, info }, fixedNow))
	for _, want := range []string{`backhand_nodes{state="up"} 1037`, "backhand_series_omitted 1035", "backhand_nodes_lacking_key 5"} {
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
	got := v.Keys
	want := &KeyView{
		Mode: "enforce", Sealing: 2, Holds: []int{1, 2}, Nodes: 1037, Other: 35, Lacking: 5,
		Summary: []string{"5 of 1,037 nodes lack key 2: www2 and 4 more", "35 nodes still encrypt with key 1: www2 and 34 more"},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	got = NewView(s, Info{}, now).Keys
	if want := "1,036 of 1,037 nodes have keys, but this agent has none: www2, www3 and 1,034 more"; len(got.Summary) != 1 || got.Summary[0] != want {
		t.Errorf("without keys: got %q, want %q", got.Summary, want)
	}
}

func TestNewSeal(t *testing.T) {
	ours := &Keys{Mode: "enforce", Sealing: 2, Held: fingerprints(1, 2, 5)}
	for _, row := range []struct {
		name string
		node *node.Node
		ours *Keys
		want Seal
		cell string
	}{
		{"no keys on either side", healthyNode(2, "a"), nil, Seal{}, "unencrypted"},
		{"only this agent has keys", healthyNode(2, "a"), ours, Seal{Lacks: []int{1, 2, 5}}, "unencrypted; lacks 1, 2, 5"},
		{"the same keys", withKeys(healthyNode(2, "a"), 2, 1, 2, 5), ours, Seal{Key: 2, Holds: []int{1, 2, 5}}, "2"},
		{
			"missing and extra keys", withKeys(healthyNode(2, "a"), 3, 2, 3, 9), ours,
			Seal{Key: 3, Holds: []int{2, 3, 9}, Lacks: []int{1, 5}, Extra: []int{3, 9}},
			"3; lacks 1, 5, also has 3, 9",
		},
		{
			"another secret", func() *node.Node { n := withKeys(healthyNode(2, "a"), 2, 1, 2, 5); n.Keys[0].Mark++; return n }(), ours,
			Seal{Key: 2, Holds: []int{1, 2, 5}, Differs: []int{1}},
			"2; has a different 1",
		},
		{"only the node has keys", withKeys(healthyNode(2, "a"), 0, 1), nil, Seal{Holds: []int{1}, Extra: []int{1}}, "unencrypted; also has 1"},
		{"self uses the current keys", withKeys(healthyNode(1, "a"), 1, 1), ours, Seal{Key: 2, Holds: []int{1, 2, 5}}, "2"},
		{"self after removing the last key", withKeys(healthyNode(1, "a"), 1, 1), nil, Seal{}, "unencrypted"},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := NewView(snapshot(node.NewLiveSet(), []*node.Node{row.node}), Info{Keys: row.ours}, now).Rows[0]
			for _, list := range []*[]int{&row.want.Holds, &row.want.Lacks, &row.want.Extra, &row.want.Differs} {
				if *list == nil {
					*list = []int{} // so that JSON has [] instead of null
				}
			}
			if d := cmp.Diff(&row.want, got.Seal); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			if got.keyCell() != row.cell {
				t.Errorf("the cell is %q, want %q", got.keyCell(), row.cell)
			}
		})
	}
}

func TestKeyAndFindingMetrics(t *testing.T) {
	s, info := keyRotationCluster()
	text := scrape(t, newMetrics(func() (*node.Snapshot, Info) { return s, info }, fixedNow))
	for _, want := range []string{
		`backhand_node_key{id="` + id(1).String() + `",node="balancer"} 2`, `backhand_node_key{id="` + id(3).String() + `",node="www2"} 1`,
		"backhand_nodes_unsealed 0", "backhand_nodes_other_key 2", "backhand_nodes_lacking_key 1", "backhand_unauthenticated 0",
		`backhand_finding{kind="outage"} 1`, `backhand_finding{kind="igmp"} 0`,
	} {
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
	if strings.Contains(text, `node="old1"} 0`+"\n") && strings.Contains(text, `backhand_node_key{id="`+id(6).String()) {
		t.Error("an untrusted node has a key metric")
	}
	text = scrape(t, newMetrics(func() (*node.Snapshot, Info) { return sampleCluster(), sampleInfo() }, fixedNow))
	if !strings.Contains(text, "\nbackhand_nodes_unsealed 6\n") || !strings.Contains(text, "\nbackhand_nodes_other_key 0\n") {
		t.Error("without keys: want 6 unsealed nodes and 0 with another key")
	}
}

func TestFindingsAreShown(t *testing.T) {
	info := sampleInfo()
	for i := range maxFindings + 5 {
		info.Findings = append(info.Findings, finding.Finding{Kind: "late", Text: fmt.Sprint("<b>no ", i, "\n"), Since: now.Add(-time.Hour)})
	}
	v := NewView(sampleCluster(), info, now)
	if len(v.Findings) != maxFindings {
		t.Errorf("%d findings, want %d", len(v.Findings), maxFindings)
	}
	page := string(render(t, v, ""))
	if !strings.Contains(page, `<li data-kind="late"><i class="sign full"></i> &lt;b&gt;no 3`+"\uFFFD <small>for 60 min</small></li>") {
		t.Errorf("the page lacks the escaped finding")
	}
	var b strings.Builder
	if err := v.WriteTable(&b, 0); err != nil || !strings.Contains(b.String(), "\nfinding: <b>no 3\uFFFD (for 60 min)\n") {
		t.Errorf("the table lacks the finding: %v\n%s", err, b.String())
	}
}

func TestCutOff(t *testing.T) {
	keys := func(mode string, sealing uint8, holds ...uint8) *Keys {
		return &Keys{Mode: mode, Sealing: sealing, Held: fingerprints(holds...)}
	}
	all := func(key uint8, holds ...uint8) []*node.Node {
		return []*node.Node{withKeys(healthyNode(1, "www1"), key, holds...), withKeys(healthyNode(2, "www2"), key, holds...), withKeys(healthyNode(3, "www3"), key, holds...)}
	}
	unlike := all(1, 1)
	unlike[1].Keys[0].Mark++
	behind := all(1, 1, 2)
	behind[2] = withKeys(healthyNode(3, "www3"), 1, 1)
	gone := all(0)
	gone[1].Heard, gone[2].Untrusted = now.Add(-time.Minute), true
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
			if got := CutOff(snapshot(node.NewLiveSet(), row.nodes), row.old, row.new, now); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
	others := &node.Others{}
	for range 1000 {
		n := healthyNode(9, "x", "web")
		others.Add(n, n.Services, now)
	}
	s := node.NewSnapshot(node.Parts{Taken: now, Self: id(1), Live: node.NewLiveSet(), Others: others, Nodes: all(0)})
	if got := CutOff(s, nil, keys("enforce", 1, 1), now); got != "www2, www3 and 1,000 more" {
		t.Errorf("with unlisted nodes: got %q, want them counted", got)
	}
}
