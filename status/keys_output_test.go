package status_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/internal/cell"
	"backhand/status/term"
)

func TestKeyUsageCountsUnlistedNodes(t *testing.T) {
	others := &node.Others{}
	add := func(n int, key uint8, holds ...uint8) {
		for range n {
			n := status.WithKeys(status.HealthyNode(9, "x", "web"), key, holds...)
			others.Add(n, n.Services, status.Now)
		}
	}
	add(1000, 2, 1, 2)
	add(30, 1, 1, 2)
	add(4, 1, 1)
	silent := status.HealthyNode(9, "x", "web")
	silent.Heard = status.Now.Add(-time.Minute)
	others.Add(silent, silent.Services, status.Now)
	s := node.NewSnapshot(node.Parts{
		Taken: status.Now, Self: status.FixtureID(1), Live: node.NewLiveSet(), Others: others,
		Nodes: []*node.Node{status.WithKeys(status.HealthyNode(1, "www1"), 2, 1, 2), status.WithKeys(status.HealthyNode(2, "www2", "web"), 1, 1), status.WithKeys(status.HealthyNode(3, "www3"), 2, 1, 2)},
	})
	info := status.Info{Routes: []status.Route{{Name: "/", Farm: "web"}}, Keys: &status.Keys{Mode: "enforce", Sealing: 2, Held: status.Fingerprints(1, 2)}}
	v := status.NewView(s, info, status.Now)
	if d := cmp.Diff([]status.Count{{"up", 1037}, {"stale", 1}}, v.States); d != "" || v.Nodes != 1038 || v.Unlisted != 1035 || len(v.Rows) != 3 {
		t.Errorf("%d nodes, of which %d are not listed, and %d rows; states:\n%s", v.Nodes, v.Unlisted, len(v.Rows), d)
	}
	if r := v.Routes[0]; r.Members != 1036 || r.Candidates != 1035 {
		t.Errorf("the route has %d candidates of %d members", r.Candidates, r.Members)
	}
	var table strings.Builder
	const line = "\n1,035 more nodes are not listed because no chain on this agent uses them.\n"
	if err := term.WriteTable(v, &table, 0); err != nil || !strings.Contains(table.String(), line) {
		t.Errorf("the table does not mention the unlisted nodes: %v\n%s", err, &table)
	}
	text := status.Scrape(t, status.NewMetricsWithClock(func() (*node.Snapshot, status.Info) { return s, info }, status.FixedNow))
	for _, want := range []string{`backhand_nodes{state="up"} 1037`, "backhand_series_omitted 1035", "backhand_nodes_lacking_key 5"} {
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
	got := v.Keys
	want := &status.KeyView{
		Mode: "enforce", Sealing: 2, Holds: []int{1, 2}, Nodes: 1037, Other: 35, Lacking: 5,
		Summary: []string{"5 of 1,037 nodes lack key 2: www2 and 4 more", "35 nodes still encrypt with key 1: www2 and 34 more"},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	got = status.NewView(s, status.Info{}, status.Now).Keys
	if want := "1,036 of 1,037 nodes have keys, but this agent has none: www2, www3 and 1,034 more"; len(got.Summary) != 1 || got.Summary[0] != want {
		t.Errorf("without keys: got %q, want %q", got.Summary, want)
	}
}

func TestNewSeal(t *testing.T) {
	ours := &status.Keys{Mode: "enforce", Sealing: 2, Held: status.Fingerprints(1, 2, 5)}
	for _, row := range []struct {
		name string
		node *node.Node
		ours *status.Keys
		want status.Seal
		cell string
	}{
		{"no keys on either side", status.HealthyNode(2, "a"), nil, status.Seal{}, "unencrypted"},
		{"only this agent has keys", status.HealthyNode(2, "a"), ours, status.Seal{Lacks: []int{1, 2, 5}}, "unencrypted; lacks 1, 2, 5"},
		{"the same keys", status.WithKeys(status.HealthyNode(2, "a"), 2, 1, 2, 5), ours, status.Seal{Key: 2, Holds: []int{1, 2, 5}}, "2"},
		{
			"missing and extra keys", status.WithKeys(status.HealthyNode(2, "a"), 3, 2, 3, 9), ours,
			status.Seal{Key: 3, Holds: []int{2, 3, 9}, Lacks: []int{1, 5}, Extra: []int{3, 9}},
			"3; lacks 1, 5, also has 3, 9",
		},
		{
			"another secret", func() *node.Node {
				n := status.WithKeys(status.HealthyNode(2, "a"), 2, 1, 2, 5)
				n.Keys[0].Mark++
				return n
			}(), ours,
			status.Seal{Key: 2, Holds: []int{1, 2, 5}, Differs: []int{1}},
			"2; has a different 1",
		},
		{"only the node has keys", status.WithKeys(status.HealthyNode(2, "a"), 0, 1), nil, status.Seal{Holds: []int{1}, Extra: []int{1}}, "unencrypted; also has 1"},
		{"self uses the current keys", status.WithKeys(status.HealthyNode(1, "a"), 1, 1), ours, status.Seal{Key: 2, Holds: []int{1, 2, 5}}, "2"},
		{"self after removing the last key", status.WithKeys(status.HealthyNode(1, "a"), 1, 1), nil, status.Seal{}, "unencrypted"},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := status.NewView(status.Snapshot(node.NewLiveSet(), []*node.Node{row.node}), status.Info{Keys: row.ours}, status.Now).Rows[0]
			for _, list := range []*[]int{&row.want.Holds, &row.want.Lacks, &row.want.Extra, &row.want.Differs} {
				if *list == nil {
					*list = []int{} // so that JSON has [] instead of null
				}
			}
			if d := cmp.Diff(&row.want, got.Seal); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			if cell.KeyCell(got) != row.cell {
				t.Errorf("the cell is %q, want %q", cell.KeyCell(got), row.cell)
			}
		})
	}
}

func TestFindingsAreShown(t *testing.T) {
	info := status.SampleInfo()
	for i := range status.MaxFindings + 5 {
		info.Findings = append(info.Findings, finding.Finding{Kind: "late", Text: fmt.Sprint("<b>no ", i, "\n"), Since: status.Now.Add(-time.Hour)})
	}
	v := status.NewView(status.SampleCluster(), info, status.Now)
	if len(v.Findings) != status.MaxFindings {
		t.Errorf("%d findings, want %d", len(v.Findings), status.MaxFindings)
	}
	page := string(render(t, v, ""))
	if !strings.Contains(page, `<li data-kind="late"><i class="sign full"></i> &lt;b&gt;no 3`+"\uFFFD <small>for 60 min</small></li>") {
		t.Errorf("the page lacks the escaped finding")
	}
	var b strings.Builder
	if err := term.WriteTable(v, &b, 0); err != nil || !strings.Contains(b.String(), "\nfinding: <b>no 3\uFFFD (for 60 min)\n") {
		t.Errorf("the table lacks the finding: %v\n%s", err, b.String())
	}
}
