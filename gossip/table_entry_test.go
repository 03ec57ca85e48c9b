package gossip

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// withStats adds statistics to the farms of a beat, all with the given value. Each of the final
// arguments is a space-separated list of statistic names for one farm. If there are more farms than
// lists, the lists are reused.
func withStats(value float64, b *wire.Beat, names ...string) *wire.Beat {
	for i := range b.Node.Services {
		for name := range strings.FieldsSeq(names[i%len(names)]) {
			b.Node.Services[i].Pushed = append(b.Node.Services[i].Pushed, node.Stat{Name: name, Value: value})
		}
	}
	return b
}

// formatStats formats the statistics of the only node in the table. It lists each farm's name,
// followed by that farm's statistics as name=value pairs.
func formatStats(t *testing.T, table *Table) string {
	t.Helper()
	nodes := table.AppendNodes(nil)
	if len(nodes) != 1 {
		t.Fatalf("%d nodes, want 1", len(nodes))
	}
	var words []string
	for _, s := range nodes[0].Services {
		words = append(words, s.Farm)
		for _, st := range s.Pushed {
			words = append(words, st.Name+"="+string(rune('0'+int(st.Value))))
		}
	}
	return strings.Join(words, " ")
}

func TestStatisticsComeFromLatestBeatWithFarm(t *testing.T) {
	for _, row := range []struct {
		name  string
		beats []*wire.Beat
		want  string
	}{
		{"none", []*wire.Beat{beat(1, 1, "a")}, "a"},
		{"separate per farm", []*wire.Beat{withStats(1, beat(1, 1, "a", "b", "c"), "jobs queue", "", "jobs")}, "a jobs=1 queue=1 b c jobs=1"},
		{"updated", []*wire.Beat{withStats(1, beat(1, 1, "a"), "jobs"), withStats(2, beat(1, 2, "a"), "jobs")}, "a jobs=2"},
		{"removed", []*wire.Beat{withStats(1, beat(1, 1, "a"), "jobs"), beat(1, 2, "a")}, "a"},
		{"a replay changes nothing", []*wire.Beat{withStats(2, beat(1, 2, "a"), "jobs"), withStats(1, beat(1, 1, "a"), "jobs")}, "a jobs=2"},
		{"a lost part keeps the previous values", []*wire.Beat{
			withStats(1, beatPart(1, 1, 1, 2, "a"), "jobs"), withStats(1, beatPart(1, 1, 2, 2, "b"), "jobs"), withStats(2, beatPart(1, 2, 2, 2, "b"), "jobs"),
		}, "a jobs=1 b jobs=2"},
		{"a restart clears them", []*wire.Beat{withStats(1, beat(1, 1, "a"), "jobs"), beat(2, 1, "a")}, "a"},
		{"a farm that returns has no old values", []*wire.Beat{withStats(1, beat(1, 1, "a"), "jobs"), beat(1, 2, "b"), beat(1, 3, "a")}, "a"},
	} {
		t.Run(row.name, func(t *testing.T) {
			table := NewTable(selfID, selfBoot)
			for _, b := range row.beats {
				table.Observe(b, senderAddr, start)
			}
			if got := formatStats(t, table); got != row.want {
				t.Errorf("%q, want %q", got, row.want)
			}
		})
	}
}

// Once the table has returned a node, any goroutine may read the node's statistics, so they must
// never change. The table must therefore copy the statistics from the beat, whose memory the parser
// reuses.
func TestPublishedStatisticsNeverChange(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	b := withStats(1, beat(1, 1, "a", "b"), "jobs queue")
	table.Observe(b, senderAddr, start)
	before := table.AppendNodes(nil)[0]
	var want [][]node.Stat
	for _, s := range before.Services {
		want = append(want, slices.Clone(s.Pushed))
	}
	unchanged := func(when string) {
		t.Helper()
		for i, s := range before.Services {
			if diff := cmp.Diff(want[i], s.Pushed); diff != "" {
				t.Errorf("%s: %s", when, diff)
			}
		}
	}
	b.Node.Services[0].Pushed[1].Value = 9
	b.Node.Services[1].Pushed = b.Node.Services[1].Pushed[:0]
	unchanged("after modifying the beat")
	b.Node.Sequence = 2
	table.Observe(b, senderAddr, start)
	unchanged("after the next beat")
	if got := formatStats(t, table); got != "a jobs=1 queue=9 b" {
		t.Errorf("got %q, want the values of the second beat", got)
	}
	b.Node.Sequence = 3
	if got := testing.AllocsPerRun(100, func() {
		table.Observe(b, senderAddr, start)
		b.Node.Sequence++
	}); got != 0 {
		t.Errorf("%v allocations for a beat whose statistics did not change", got)
	}
}

// The statistics of two nodes must stay separate when one parser reads their beats in turn.
func TestStatisticsOfNodesDoNotMix(t *testing.T) {
	table, parser := NewTable(selfID, selfBoot), wire.NewParser(wire.HashCluster("web"))
	var heard wire.Beat
	for sequence := range uint64(4) {
		for i := range uint64(2) {
			n := node.Node{
				ID: id(10 + i), Boot: 1, Sequence: sequence + 1, Name: "www", Addr: lanAddr(int(i)), State: node.Up, VersionMin: 1,
				VersionMax: 1, Interval: 1e9, Services: []node.Service{{Farm: "a"}, {Farm: "b"}},
			}
			n.Services[i].Pushed = []node.Stat{{Name: "jobs", Value: float64(10*i + sequence)}}
			parts, err := wire.Append(nil, &n, wire.HashCluster("web"), nil)
			if err == nil {
				err = parser.Parse(parts[0], nil, &heard)
			}
			if err != nil {
				t.Fatal(err)
			}
			table.Observe(&heard, senderAddr, start)
		}
		for i := range uint64(2) {
			got := table.Find(id(10+i), start).Services
			want := []node.Stat{{Name: "jobs", Value: float64(10*i + sequence)}}
			if diff := cmp.Diff(want, got[i].Pushed); diff != "" || got[1-i].Pushed != nil {
				t.Errorf("beat %d of node %d: %+v", sequence, i, got)
			}
		}
	}
}

func TestReceivingABeatWithStatisticsAllocatesNothing(t *testing.T) {
	keys, _ := sealedBeats(t, 1, 1)
	g := newReceivingGossiper(t, keys)
	r := receiver{g: g, parser: wire.NewParser(g.cluster)}
	var beats [][]byte
	for s := range uint64(150) {
		b := withStats(3, beat(1, s+1, "a", "b"), "jobs queue.length temperature")
		n := &b.Node
		n.Addr, n.VersionMin, n.VersionMax = lanAddr(2), 1, 1
		parts, err := wire.Append(nil, n, wire.HashCluster("web"), keys)
		if err != nil {
			t.Fatal(err)
		}
		beats = append(beats, parts[0])
	}
	next := 0
	take := func() { r.handleDatagram(beats[next], senderAddr); next++ }
	take()
	if n := testing.AllocsPerRun(100, take); n != 0 {
		t.Errorf("%v allocations for a beat, want none", n)
	}
	if dropped := g.Counters().Dropped; dropped != [Reasons]uint64{} {
		t.Errorf("got drops %v, want none", dropped)
	}
	if got := formatStats(t, g.table); got != "a jobs=3 queue.length=3 temperature=3 b jobs=3 queue.length=3 temperature=3" {
		t.Errorf("got %q, want three statistics per farm", got)
	}
}

// withLabels adds labels to a beat. The labels are given as space-separated key=value pairs, such
// as "rack=r1 gpu=".
func withLabels(labels string, b *wire.Beat) *wire.Beat {
	for l := range strings.FieldsSeq(labels) {
		key, value, _ := strings.Cut(l, "=")
		b.Node.Labels = append(b.Node.Labels, node.Label{Key: key, Value: value})
	}
	return b
}

// labelsOf returns the labels of the only node in the table, as space-separated key=value pairs.
func labelsOf(t *testing.T, table *Table) string {
	t.Helper()
	nodes := table.AppendNodes(nil)
	if len(nodes) != 1 {
		t.Fatalf("%d nodes, want 1", len(nodes))
	}
	var words []string
	for _, l := range nodes[0].Labels {
		words = append(words, l.Key+"="+l.Value)
	}
	return strings.Join(words, " ")
}

func TestLabelsComeFromLatestFirstPart(t *testing.T) {
	for _, row := range []struct {
		name  string
		beats []*wire.Beat
		want  string
	}{
		{"no labels", []*wire.Beat{beat(1, 1)}, ""},
		{"two labels", []*wire.Beat{withLabels("gpu= rack=r1", beat(1, 1))}, "gpu= rack=r1"},
		{"updated", []*wire.Beat{withLabels("rack=r1", beat(1, 1)), withLabels("rack=r2", beat(1, 2))}, "rack=r2"},
		{"removed", []*wire.Beat{withLabels("rack=r1", beat(1, 1)), beat(1, 2)}, ""},
		{"a replay does not restore them", []*wire.Beat{beat(1, 2), withLabels("rack=r1", beat(1, 1))}, ""},
		{"first part arrives last", []*wire.Beat{beatPart(1, 1, 2, 2, "b"), withLabels("rack=r1", beatPart(1, 1, 1, 2, "a"))}, "rack=r1"},
		{"later parts do not remove them", []*wire.Beat{
			withLabels("rack=r1", beatPart(1, 1, 1, 2, "a")), beatPart(1, 1, 2, 2, "b"), beatPart(1, 2, 2, 2, "b"),
		}, "rack=r1"},
		{"first part of the next beat removes them", []*wire.Beat{
			withLabels("rack=r1", beatPart(1, 1, 1, 2, "a")), beatPart(1, 2, 2, 2, "b"), beatPart(1, 2, 1, 2, "a"),
		}, ""},
		{"a restart clears them", []*wire.Beat{withLabels("rack=r1", beat(1, 1)), beatPart(2, 1, 2, 2, "b")}, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			table := NewTable(selfID, selfBoot)
			for _, b := range row.beats {
				table.Observe(b, senderAddr, start)
			}
			if got := labelsOf(t, table); got != row.want {
				t.Errorf("%q, want %q", got, row.want)
			}
		})
	}
}

// Once the table has returned a node, any goroutine may read the node's labels, so they must never
// change. The table must therefore copy the labels from the beat, whose memory the parser reuses.
func TestPublishedLabelsNeverChange(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	b := withLabels("gpu= rack=r1", beat(1, 1))
	table.Observe(b, senderAddr, start)
	before := table.AppendNodes(nil)[0]
	want := slices.Clone(before.Labels)
	b.Node.Labels[1].Value = "r9"
	if !slices.Equal(before.Labels, want) {
		t.Fatalf("got %v after modifying the beat, want %v", before.Labels, want)
	}
	b.Node.Sequence = 2
	table.Observe(b, senderAddr, start)
	if !slices.Equal(before.Labels, want) {
		t.Errorf("%v after the next beat, want %v", before.Labels, want)
	}
	if got := labelsOf(t, table); got != "gpu= rack=r9" {
		t.Errorf("got %q, want the labels of the second beat", got)
	}
	b.Node.Sequence = 3
	if got := testing.AllocsPerRun(100, func() {
		table.Observe(b, senderAddr, start)
		b.Node.Sequence++
	}); got != 0 {
		t.Errorf("%v allocations for a beat whose labels did not change", got)
	}
}

func TestAccessDigestsLastUntilAWholeBeatHasNone(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	for i, tc := range []struct {
		beat       *wire.Beat
		sent, want uint16
	}{
		{beatPart(1, 1, 1, 2), 7, 7},
		{beatPart(1, 1, 2, 2), 0, 7},
		{beatPart(1, 2, 2, 2), 0, 7}, // the part with the digests is lost
		{beat(1, 3), 8, 8},
		{beat(1, 4), 0, 0},
	} {
		if tc.sent != 0 {
			tc.beat.Node.Access = []node.AccessDigest{{Rules: tc.sent}}
		}
		table.Observe(tc.beat, senderAddr, start)
		clear(tc.beat.Node.Access) // the parser would reuse this memory
		var got uint16
		for _, d := range table.AppendNodes(nil)[0].Access {
			got += d.Rules
		}
		if got != tc.want {
			t.Errorf("after datagram %d the digest is %d, want %d", i, got, tc.want)
		}
	}
}

// withClients adds client traffic counters for the given farms to a beat. It uses the beat's
// sequence number as the request count.
func withClients(b *wire.Beat, farms ...string) *wire.Beat {
	b.Node.Counts = true
	for _, f := range farms {
		b.Node.Traffic = append(b.Node.Traffic, node.Traffic{Farm: f, Over: time.Second, Requests: uint32(b.Node.Sequence)})
	}
	return b
}

func TestTrafficOverParts(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	check := func(what string, b *wire.Beat, want string) {
		t.Helper()
		table.Observe(b, senderAddr, start)
		clear(b.Node.Traffic) // the parser would reuse this memory
		var got []string
		for _, f := range table.AppendNodes(nil)[0].Traffic {
			got = append(got, fmt.Sprint(f.Farm, f.Requests))
		}
		if strings.Join(got, " ") != want || table.trafficCount != len(got) {
			t.Errorf("%s: got %v with trafficCount %d, want %s", what, got, table.trafficCount, want)
		}
	}
	check("first part", withClients(beatPart(1, 1, 1, 2), "a"), "a1")
	check("parts add up", withClients(beatPart(1, 1, 2, 2), "b"), "a1 b1")
	for seq := uint64(2); seq <= 7; seq++ {
		check("traffic of a lost part is kept", withClients(beatPart(1, seq, 1, 2), "a"), fmt.Sprintf("a%d b1", seq))
	}
	check("traffic of a lost part expires", withClients(beatPart(1, 8, 1, 2), "a"), "a8")
	check("a complete beat replaces all traffic", withClients(beat(1, 9), "c"), "c9")
	table.maxServices = 2
	check("entries are limited", withClients(beat(1, 10), "c", "d", "e"), "c10 d10")
	table.Expire(start.Add(2 * Shown))
	if table.trafficCount != 0 {
		t.Errorf("trafficCount = %d after all nodes expired, want 0", table.trafficCount)
	}
}

func TestTrafficOutOfFocusIsAggregated(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	for i := range uint64(FocusFrom + 3) {
		b := withID(id(2+i), beat(1, 2))
		b.Node.Key = 1
		if i >= 3 {
			withClients(b, "web")
		}
		table.Observe(b, senderAddr, start)
	}
	_, o := table.Survey(start, Focus{})
	if o.Counted != FocusFrom || o.Traffic["web"].Requests != 2*FocusFrom {
		t.Errorf("got %d counted, %v requests per second; want FocusFrom, 2*FocusFrom", o.Counted, o.Traffic["web"].Requests)
	}
}
