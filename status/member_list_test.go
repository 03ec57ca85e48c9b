package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// clusterWithForged returns a small cluster plus the given nodes, which stand for nodes that an
// attacker has announced. These nodes sort before all real nodes except the local one.
func clusterWithForged(forged ...*node.Node) *node.Snapshot {
	red := HealthyNode(3, "www2", "web")
	red.Services[0].Ready = false
	nodes := append(forged, HealthyNode(1, "balancer"), HealthyNode(2, "www1", "web"), red, HealthyNode(4, "www3", "web"))
	s := Snapshot(node.NewLiveSet(), nodes, Physical("reports", "app01", "http://10.58.4.21:8080/"))
	SendRequests(s, "web", "www2", 1, 0)
	return s
}

func TestForgedNodesDoNotDisplaceRows(t *testing.T) {
	s := clusterWithForged(leavingNodes(6000, "forged")...)
	v := NewView(s, SampleInfo(), Now)
	if v.Omitted != 6005-MaxRows || v.Nodes != 6004 || v.Physicals != 1 {
		t.Errorf("%d omitted, %d nodes, %d physicals", v.Omitted, v.Nodes, v.Physicals)
	}
	if d := cmp.Diff([]Count{{"up", 4}, {"leaving", 6000}, {"down", 1}}, v.States); d != "" {
		t.Errorf("state counts must include the omitted rows:\n%s", d)
	}
	var got []string
	for _, r := range v.Rows {
		if !strings.HasPrefix(r.Name, "!") {
			got = append(got, r.Name+"/"+r.Farm+" "+string(r.State))
		}
	}
	want := []string{"balancer/ up", "www1/web up", "www2/web down", "www3/web up", "app01/reports up"}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	if first, last := v.Rows[0], v.Rows[MaxRows-1]; len(v.Rows) != MaxRows || first.Entry != 0 || last.Entry != 6004 {
		t.Errorf("%d rows, entries %d to %d", len(v.Rows), first.Entry, last.Entry)
	}
}

func TestForgedNodesInRoutedFarmDoNotDisplaceUsedMembers(t *testing.T) {
	v := NewView(clusterWithForged(leavingNodes(6000, "web")...), SampleInfo(), Now)
	for _, name := range []string{"balancer", "www2", "app01"} {
		if !slices.ContainsFunc(v.Rows, func(r Row) bool { return r.Name == name }) {
			t.Errorf("%s is not shown", name)
		}
	}
}

func TestForgedNodesDoNotDisplaceMetrics(t *testing.T) {
	s := clusterWithForged(leavingNodes(2000, "forged")...)
	text := Scrape(t, newMetrics(func() (*node.Snapshot, Info) { return s, SampleInfo() }, FixedNow))
	for _, series := range []string{
		`backhand_beat_lateness_seconds{id="` + FixtureID(1).String() + `",node="balancer"} 0.002`,
		`backhand_peer_age_seconds{id="` + FixtureID(3).String() + `",node="www2"} 0.5`,
		`backhand_member_up{farm="web",id="` + FixtureID(3).String() + `",member="www2"} 0`,
		`backhand_member_up{farm="web",id="` + FixtureID(4).String() + `",member="www3"} 1`,
		`backhand_member_up{farm="reports",id="",member="app01"} 1`,
		`backhand_nodes{state="leaving"} 2000`,
		fmt.Sprintf("backhand_series_omitted %d", 2*(2004-maxMemberSeries)),
	} {
		if !strings.Contains(text, "\n"+series+"\n") {
			t.Errorf("the metrics lack %s", series)
		}
	}
	if n := strings.Count(text, "\nbackhand_member_up{"); n != maxMemberSeries {
		t.Errorf("got %d member series, want maxMemberSeries", n)
	}
	if n := strings.Count(text, "\nbackhand_beat_lateness_seconds{"); n != maxMemberSeries {
		t.Errorf("got %d node series, want maxMemberSeries", n)
	}
}

func TestKeepPriorities(t *testing.T) {
	live := node.NewLiveSet()
	s := Snapshot(live, []*node.Node{
		HealthyNode(1, "self", "web", "other"), HealthyNode(2, "idle"), HealthyNode(3, "used", "other", "web"), HealthyNode(4, "www", "other", "web"),
	}, Physical("other", "app01", "http://h/"))
	SendRequests(s, "other", "used", 1, 0)
	want := []string{
		"self/other 0", "self/web 0", "idle/ 4", "used/other 2", "used/web 3", "www/other 4", "www/web 3", "app01/other 1",
	}
	all := newMemberList(s, []Route{{Farm: "web"}, {Farm: "nobody"}}, Now)
	if d := cmp.Diff(want, formatRanking(all)); d != "" {
		t.Error(d)
	}
	if d := cmp.Diff([]string{"self/other 0", "idle/ 4", "used/other 2", "www/web 3"}, formatRanking(all.onePerNode())); d != "" {
		t.Errorf("a node must have the best priority of its members:\n%s", d)
	}
	if d := cmp.Diff(append(want[:2:2], want[3:]...), formatRanking(all.farmMembers())); d != "" {
		t.Error(d)
	}
}

func formatRanking(list memberList) []string {
	var out []string
	for _, e := range list {
		out = append(out, fmt.Sprintf("%s/%s %d", e.member.Name, e.member.Farm, e.priority))
	}
	return out
}

func TestLimitByPriorityPreservesOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		list := memberList{}
		for i := range rapid.IntRange(0, 30).Draw(t, "size") {
			list = append(list, memberEntry{index: i, priority: keepPriority(rapid.IntRange(0, int(numPriorities)-1).Draw(t, "rank"))})
		}
		most := rapid.IntRange(0, 30).Draw(t, "most")
		want := slices.Clone(list)
		slices.SortStableFunc(want, func(a, b memberEntry) int { return int(a.priority) - int(b.priority) })
		want = want[:min(most, len(want))]
		slices.SortFunc(want, func(a, b memberEntry) int { return a.index - b.index })
		if got := list.limitByPriority(most); !slices.Equal(want, got) {
			t.Fatalf("kept %v, want %v", got, want)
		}
	})
}

func TestOmittedRowsAreCheap(t *testing.T) {
	few, many := Snapshot(node.NewLiveSet(), leavingNodes(MaxRows, "web")), Snapshot(node.NewLiveSet(), leavingNodes(16384, "web"))
	cost := func(s *node.Snapshot) float64 {
		return testing.AllocsPerRun(2, func() { NewView(s, SampleInfo(), Now) })
	}
	if more := cost(many) - cost(few); more > 1000 {
		t.Errorf("%d rows that are not shown cost %v allocations", 16384-MaxRows, more)
	}
}
