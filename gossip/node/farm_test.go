package node

import (
	"math"
	"testing"
	"time"
)

func TestFarmAggregatesAnnouncements(t *testing.T) {
	member := func(id byte, change func(*Node)) *Node { return modifyNode(newNode(id, "www", "web"), change) }
	serves := func(slots, mu, average float64) func(*Node) {
		return func(n *Node) { n.Services[0].Slots, n.Services[0].Mu, n.Services[0].Average = slots, mu, average }
	}
	silent := member(4, serves(100, 100, 100))
	silent.Heard = start().Add(-7 * time.Second)
	silent.Interval = time.Second
	f := NewSnapshot(Parts{
		Taken: start(), Self: ID{1}, Live: NewLiveSet(),
		Nodes: []*Node{
			member(1, serves(4, 10, 6)), member(2, serves(4, 20, 2)), member(3, serves(2, 5, 2)),
			silent, member(5, serves(4, 0, 9)),
		},
	}).Farm("web")
	if want := 10 / (40. + 80 + 10); math.Abs(f.Level-want) > 1e-9 || f.Mu != 10 {
		t.Errorf("got level %v, mu %v; want %v, 10 (without silent members and those with no rate)", f.Level, f.Mu, want)
	}
	empty := NewSnapshot(Parts{Taken: start(), Live: NewLiveSet(), Nodes: []*Node{member(5, serves(4, 0, 9))}}).Farm("web")
	if empty.Level != 0 || empty.Mu != 0 {
		t.Errorf("no usable member: got level %v, mu %v; want 0, 0", empty.Level, empty.Mu)
	}
}

func TestShareOfAFront(t *testing.T) {
	front := func(id byte, dispatched float64) *Node {
		return modifyNode(newNode(id, "www", "web"), func(n *Node) { n.Stats.Dispatched = dispatched })
	}
	for _, row := range []struct {
		name   string
		nodes  []*Node
		share  float64
		fronts int
	}{
		{"single front", []*Node{front(1, 50)}, 1, 1},
		{"no traffic yet", []*Node{front(1, 0), front(2, 0)}, 1, 1},
		{"proportional to dispatched requests", []*Node{front(1, 30), front(2, 10), front(3, 0)}, 0.75, 2},
		{"at least an equal share", []*Node{front(1, 0), front(2, 30), front(3, 30)}, 1 / 3., 3},
		{"silent fronts are ignored", []*Node{front(1, 10), modifyNode(front(2, 90), func(n *Node) { n.Heard = start().Add(-time.Hour) })}, 1, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := newFleet(&Parts{Taken: start(), Self: ID{1}}, row.nodes)
			if math.Abs(f.Share-row.share) > 1e-9 || f.Fronts != row.fronts {
				t.Errorf("share %v of %d fronts, want %v of %d", f.Share, f.Fronts, row.share, row.fronts)
			}
		})
	}
}

func TestEligibleSince(t *testing.T) {
	live := NewLiveSet()
	see := func(seconds float64, change func(*Node)) time.Time {
		n := modifyNode(newNode(2, "www2", "web"), change)
		return NewSnapshot(Parts{Taken: at(seconds), Self: ID{1}, Nodes: []*Node{n}, Live: live}).Farm("web").Members[0].Live.Since()
	}
	same := func(*Node) {}
	for _, step := range []struct {
		name   string
		at     float64
		change func(*Node)
		want   time.Time
	}{
		{"first seen", 1, same, at(1)},
		{"unchanged later", 5, same, at(1)},
		{"zero while draining", 6, func(n *Node) { n.State = Draining }, time.Time{}},
		{"reset after draining", 8, same, at(8)},
		{"reset after a restart", 9, func(n *Node) { n.Boot = 99 }, at(9)},
	} {
		if got := see(step.at, step.change); !got.Equal(step.want) {
			t.Errorf("%s: since %v, want %v", step.name, got, step.want)
		}
	}
}

func TestRestartDiscardsLoadReport(t *testing.T) {
	live := NewLiveSet()
	see := func(seconds float64, boot uint64) *Live {
		n := modifyNode(newNode(2, "www2", "web"), func(n *Node) { n.Boot = boot })
		return NewSnapshot(Parts{Taken: at(seconds), Self: ID{1}, Nodes: []*Node{n}, Live: live}).Farm("web").Members[0].Live
	}
	l := see(1, 1)
	l.Heard(Load{InFlight: 50, Slots: 4, Mu: 10}, at(1))
	see(2, 1)
	if l.LastHeard().InFlight != 50 {
		t.Errorf("same boot: got report %+v, want it kept", l.LastHeard())
	}
	see(3, 2)
	if l.LastHeard().At != 0 {
		t.Errorf("after a restart: got report %+v, want none", l.LastHeard())
	}
}

func TestHashesAreStable(t *testing.T) {
	// These hash values must never change. Otherwise old and new agents would choose different
	// members for bySubset and byHash during an upgrade.
	if a, b := stableHash([]byte("web/app1")), Mix(1); a != 0xf5a87fa21671dd22 || b != 0x910a2dec89025cc1 {
		t.Errorf("hashes changed: got %#x, %#x", a, b)
	}
}

func TestAllReachable(t *testing.T) {
	live := NewLiveSet()
	f := NewSnapshot(Parts{Taken: start(), Live: live, Nodes: []*Node{newNode(2, "www2", "web"), newNode(3, "www3", "web")}}).Farm("web")
	if !f.AllReachable(start()) {
		t.Error("AllReachable = false before any failure")
	}
	f.Members[1].Live.ConnectFailed(start())
	if f.AllReachable(start()) || f.AllReachable(at(0.9)) || !f.AllReachable(at(1)) {
		t.Error("want AllReachable to be false for exactly one second")
	}
	if (&Farm{}).AllReachable(start()) {
		t.Error("AllReachable = true for a farm without a snapshot, want false")
	}
}
