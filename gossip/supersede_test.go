package gossip

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

// addSameNameBeats feeds the table with beats from several nodes that have the same name. Each
// timeline is a string that describes one node, with one character for every 4 s. The node sends
// unencrypted beats during "x", sends encrypted beats during "k", shuts down gracefully at "l", and
// is silent during ".".
func addSameNameBeats(table *Table, timelines ...string) (now time.Time) {
	for second := range 4 * len(timelines[0]) {
		now = start.Add(time.Duration(second) * time.Second)
		for i, timeline := range timelines {
			b := withID(id(uint64(10+i)), beat(1, uint64(1+second), "web"))
			switch timeline[second/4] {
			case '.':
				continue
			case 'k':
				b.Node.Key = 1
			case 'l':
				b.Node.State = node.Leaving
			}
			table.Observe(b, senderAddr, now)
		}
		table.removeSuperseded(now)
	}
	return now
}

func TestLiveNodeSupersedesSilentNamesake(t *testing.T) {
	for name, c := range map[string]struct {
		timelines []string
		want      []int // indexes of the remaining nodes
	}{
		"replaced at once":                     {[]string{"x...", ".xxx"}, []int{1}},
		"replaced later":                       {[]string{"x.....", ".....x"}, []int{1}},
		"replaced after a shutdown":            {[]string{"xl...", "..xxx"}, []int{1}},
		"not silent yet":                       {[]string{"x.", ".x"}, []int{0, 1}},
		"crash loop":                           {[]string{"x.....", ".x....", "..x...", "...xxx"}, []int{3}},
		"successor dies too":                   {[]string{"x....", ".x..."}, []int{1}},
		"successor is leaving":                 {[]string{"x...", "...l"}, []int{0, 1}},
		"one of two clones dies":               {[]string{"x.....", "xxxxxx"}, []int{0, 1}},
		"a clone is briefly silent":            {[]string{"x...xx", "xxxxxx"}, []int{0, 1}},
		"clones return one by one":             {[]string{"x......", "x...xxx"}, []int{0, 1}},
		"two clones die, one is new":           {[]string{"x.....", "xx....", "....xx"}, []int{0, 2}},
		"one of two clones is replaced":        {[]string{"x.....", "xxxxxx", "....xx"}, []int{1, 2}},
		"superseded node was only partitioned": {[]string{"x....x", "..xxxx"}, []int{0, 1}},
		"encrypted successor":                  {[]string{"k...", ".kkk"}, []int{1}},
		"unencrypted successor":                {[]string{"k...", ".xxx"}, []int{0, 1}},
	} {
		table := NewTable(selfID, selfBoot)
		addSameNameBeats(table, c.timelines...)
		var got []int
		for i := range c.timelines {
			if table.nodes[id(uint64(10+i))] != nil {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, c.want) || table.serviceCount != len(got) {
			t.Errorf("%s: nodes %v with %d farms remain, want %v", name, got, table.serviceCount, c.want)
		}
	}
}

func TestNodeWithAnotherNameSupersedesNothing(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	now := addSameNameBeats(table, "x...")
	other := beat(1, 1)
	other.Node.Name = "other"
	table.Observe(other, senderAddr, now)
	if removed := table.removeSuperseded(now); len(removed) != 0 {
		t.Errorf("removed %s", removed[0].name)
	}
}

func TestForgetRemovesOnlySilentNodesUntilTheirNextBeat(t *testing.T) {
	g := &Gossiper{table: NewTable(selfID, selfBoot)}
	now := addSameNameBeats(g.table, "x...", "xxxx")
	if g.Forget(id(11), now) || g.Forget(id(99), now) || !g.Forget(id(10), now) || g.Known() != 1 {
		t.Errorf("%d nodes remain, want only the live one", g.Known())
	}
	if got := g.table.Observe(withID(id(10), beat(1, 4)), senderAddr, now); got != Replay {
		t.Errorf("replayed beat: result %v", got)
	}
	if got := g.table.Observe(withID(id(10), beat(1, 17)), senderAddr, now); got != Added {
		t.Errorf("new beat: result %v", got)
	}
}

func TestUpgradePreservesWhichNodeSupersedesWhich(t *testing.T) {
	for successor, want := range map[string]int{"xx": 2, ".x": 1} {
		synctest.Test(t, func(t *testing.T) {
			old, next := &Gossiper{table: NewTable(selfID, selfBoot)}, &Gossiper{table: NewTable(selfID, selfBoot)}
			time.Sleep(time.Until(addSameNameBeats(old.table, "x.", successor)))
			state, _, err := old.HandOver()
			if err == nil {
				err = next.TakeOver(state)
			}
			next.table.removeSuperseded(time.Now().Add(5 * time.Second))
			if err != nil || next.Known() != want {
				t.Errorf("%s: %d nodes remain, want %d; error %v", successor, next.Known(), want, err)
			}
		})
	}
}
