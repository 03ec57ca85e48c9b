package athenaapi

import (
	"fmt"
	"math"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/node"
)

// A node's reported load changes only with its next beat. Until then, the agent must add the jobs
// that it has assigned to the node, so that it does not keep choosing the same one.
func TestAthenaQueriesForNodesAreCountedUntilTheirNextBeat(t *testing.T) {
	chain, errs := candidacy.Builtin().Parse([]string{"byLoad"})
	if errs != nil {
		t.Fatal(errs)
	}
	now := time.Now()
	var nodes []*node.Node
	for i, load := range []float64{1, 1, 6} {
		nodes = append(nodes, &node.Node{
			ID: node.NewID(), Name: fmt.Sprintf("www%d", i+1), State: node.Up, Heard: now, Interval: time.Hour, Sequence: 7,
			Addr: netip.AddrPortFrom(netip.MustParseAddr("10.58.4.1"), uint16(80+i)), Stats: node.Stats{CPUs: 4, Load1: load},
			Services: []node.Service{{Farm: "web", Ready: true, Slots: 4, Mu: 10}},
		})
	}
	snap := node.NewSnapshot(node.Parts{Taken: now, Nodes: nodes, Live: node.NewLiveSet()})
	e := New(&Agent{Started: now})
	cfg := &config.Config{Farm: []config.Farm{{Name: "web", Chain: chain}}}
	s := e.getScratch(&athena.Question{Farm: "web"}, now)
	by := map[string]int{}
	for range 305 {
		var c athena.Choice
		e.chooseMembers(cfg, snap.Farm("web"), &athena.Question{Farm: "web", Members: 1}, s, &c)
		by[c.Members[0].Name]++
	}
	// www1 and www2 start with a load of 1 and www3 with 6. So the first two get five extra queries
	// each, and the rest are spread evenly.
	if by["www1"] < 103 || by["www2"] < 103 || by["www3"] < 98 {
		t.Errorf("chose %v", by)
	}
}

// An assignment counts as outstanding from when it is added until it finishes or expires, in any
// order of operations. Expiry is rounded up to the end of a 100 ms interval.
func TestAssignments(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := time.Unix(1000, 0)
		a := newAssignments(start)
		lives := []*node.Live{{}, {}, {}}
		ends := make([][]time.Duration, len(lives)) // since the start
		at := time.Duration(0)
		expire := func() {
			for i := range ends {
				ends[i] = slices.DeleteFunc(ends[i], func(end time.Duration) bool { return at >= end })
			}
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			i := rapid.IntRange(0, len(lives)-1).Draw(t, "member")
			switch rapid.SampledFrom([]string{"add", "add", "done", "wait", "rest"}).Draw(t, "what") {
			case "add":
				lasts := time.Duration(rapid.IntRange(0, 12000).Draw(t, "ms")) * time.Millisecond
				a.add(lives[i], lasts, start.Add(at))
				least := at + min(max(lasts, minAssignmentTTL), maxAssignmentTTL)
				ends[i] = append(ends[i], least.Truncate(bucketWidth)+bucketWidth)
			case "done":
				if did := a.finishOldest(lives[i], start.Add(at)); did != (len(ends[i]) > 0) {
					t.Fatalf("with %d outstanding, finishOldest = %v", len(ends[i]), did)
				}
				slices.Sort(ends[i])
				ends[i] = ends[i][min(1, len(ends[i])):]
			case "wait":
				at += time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * time.Millisecond
			case "rest":
				at += time.Minute
			}
			a.expire(start.Add(at))
			expire()
			for i, l := range lives {
				if n := int(l.Outstanding()); n != len(ends[i]) {
					t.Fatalf("%d assignments are outstanding on member %d, want %d", n, i, len(ends[i]))
				}
			}
		}
	})
}

func TestAssignmentsDropIdleMembers(t *testing.T) {
	now := time.Unix(1000, 0)
	a := newAssignments(now)
	for range 1000 {
		a.add(&node.Live{}, time.Second, now)
	}
	a.expire(now.Add(time.Hour))
	if len(a.byMember) != 0 {
		t.Errorf("%d members remain, want 0", len(a.byMember))
	}
}

func TestExpectedServiceTime(t *testing.T) {
	answered := func(d time.Duration) *node.Live {
		l := &node.Live{}
		l.Answered(d)
		return l
	}
	for _, row := range []struct {
		name string
		of   node.Member
		want time.Duration
	}{
		{"unknown", node.Member{Live: &node.Live{}}, time.Second},
		{"reported by the node", node.Member{Live: answered(time.Minute), Service: &node.Service{Mu: 4}}, 250 * time.Millisecond},
		{"an invalid report from the node", node.Member{Live: &node.Live{}, Service: &node.Service{Mu: 1e-300}}, 10 * time.Second},
		{"measured from requests", node.Member{Live: answered(300 * time.Millisecond)}, 300 * time.Millisecond},
	} {
		if got := expectedServiceTime(&row.of); got != row.want {
			t.Errorf("%s: %v, want %v", row.name, got, row.want)
		}
	}
}

func TestLocalStatistics(t *testing.T) {
	now := time.Unix(1000, 0)
	var o localStats
	push := func(at time.Time, stats ...node.Stat) error { return o.update(stats, at, nil) }
	if err := push(now, node.Stat{Name: "queue", Value: 3}, node.Stat{Name: "db", Value: 1, At: now.Add(-time.Minute)}); err != nil {
		t.Fatal(err)
	}
	first := o.list(now)
	want := []node.Stat{{Name: "db", Value: 1, At: now.Add(-time.Minute)}, {Name: "queue", Value: 3, At: now}}
	if d := cmp.Diff(want, first); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	for _, bad := range []node.Stat{{Name: "", Value: 1}, {Name: "a\nb", Value: 1}, {Name: "x", Value: -1}, {Name: "x", Value: math.NaN()}} {
		if err := push(now, node.Stat{Name: "ok", Value: 1}, bad); err == nil {
			t.Errorf("the invalid statistic %+v was accepted", bad)
		}
	}
	if err := o.update([]node.Stat{{Name: "ok", Value: 1}}, now, func() error { return fmt.Errorf("no") }); err == nil || err.Error() != "no" {
		t.Errorf("got %v", err)
	}
	// A value that is older than the stored one is ignored without an error.
	if err := push(now, node.Stat{Name: "queue", Value: 9, At: now.Add(-time.Second)}); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, o.list(now)); d != "" {
		t.Errorf("a rejected push changed the statistics (-want +got):\n%s", d)
	}
	if got := o.list(now.Add(localStatTTL - time.Minute)); len(got) != 1 || got[0].Name != "queue" {
		t.Errorf("shortly before the TTL: got %v, want only queue", got)
	}
	if got := o.list(now.Add(localStatTTL)); len(got) != 0 || len(first) != 2 || first[0].Name != "db" {
		t.Errorf("after the TTL: got %v, want none; the first list is now %v, want it unchanged", got, first)
	}
}

// BenchmarkAthenaBalance measures a balance query with the default chain, for farms of different
// sizes.
func BenchmarkAthenaBalance(b *testing.B) {
	for _, n := range []int{3, 100} {
		b.Run(fmt.Sprintf("of %d physicals", n), func(b *testing.B) {
			chain, errs := candidacy.Builtin().Parse(candidacy.DefaultChain())
			if errs != nil {
				b.Fatal(errs)
			}
			now := time.Now()
			var list []node.Physical
			for i := range n {
				list = append(list, node.Physical{Farm: "jobs", Name: fmt.Sprintf("app%02d", i), URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}})
			}
			cfg := &config.Config{Farm: []config.Farm{{Name: "jobs", Chain: chain}}}
			snap := node.NewSnapshot(node.Parts{Taken: now, Physicals: list, Live: node.NewLiveSet()})
			chain.Prepare(snap.Farm("jobs"), now)
			e := New(&Agent{Started: now, Config: func() *config.Config { return cfg }, Snapshot: func() *node.Snapshot { return snap }})
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if c, err := e.Balance(athena.Question{Farm: "jobs", Members: 1}); err != nil || len(c.Members) != 1 {
						b.Errorf("chose %v, %v", c.Members, err)
					}
				}
			})
		})
	}
}

// The Athena API must close new connections that exceed its connection limit, and leave the
// existing ones open.
func TestAthenaBoundsConnections(t *testing.T) {
	s := &server{}
	conns := make([]*closedConn, maxConnsPerListener+2)
	for i := range conns {
		conns[i] = &closedConn{}
		s.trackConn(conns[i], http.StateNew)
	}
	if conns[maxConnsPerListener-1].closed || !conns[maxConnsPerListener].closed || !conns[maxConnsPerListener+1].closed {
		t.Error("want those closed that are more than may be")
	}
	for range 3 {
		s.trackConn(nil, http.StateClosed)
	}
	next := &closedConn{}
	s.trackConn(next, http.StateNew)
	if next.closed {
		t.Error("a connection was closed although the count is below the limit again")
	}
}

type closedConn struct {
	net.Conn
	closed bool
}

func (c *closedConn) Close() error {
	c.closed = true
	return nil
}
