package candidacy_test

import (
	"maps"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// countFirstPath requests all the paths in order and repeats that the given number of times. It
// returns how often each member was chosen for paths[0].
func countFirstPath(f *node.Farm, loops int, paths []string, steps ...string) map[string]int {
	chain, counts := candidacytest.Chain(candidacy.Builtin(), steps...), map[string]int{}
	for i := range loops * len(paths) {
		req := candidacytest.Request(f)
		req.Path = paths[i%len(paths)]
		m := chain.Select(req, chain.AppendCandidates(nil, req, nil))[0]
		m.Live.StartClass(node.ClassOf(req.Method, req.Host, req.Path))
		m.Live.End()
		if req.Path == paths[0] {
			counts[m.Name]++
		}
	}
	return counts
}

// Idle members must take turns separately for each class of request, such as pages and images.
// Suppose that four members shared one rotation, and clients always fetched a page and then three
// assets. The same member would then serve the page every time.
func TestIdleMembersTakeTurnsInEachClass(t *testing.T) {
	f := candidacytest.Cluster("a slots=2 mu=10\nb slots=16 mu=11\nc slots=4 mu=30\nd slots=4 mu=10")
	got := countFirstPath(f, 40, []string{"/", "/a.js", "/b.js", "/c.js"}, "auto")
	if want := map[string]int{"a": 10, "b": 10, "c": 10, "d": 10}; !maps.Equal(got, want) {
		t.Errorf("pages went to %v, want %v", got, want)
	}
}

func TestNewSessionsAreSpreadByCapacity(t *testing.T) {
	for cluster, want := range map[string]map[string]int{
		"a slots=2\nb slots=8 outstanding=3":  {"a": 10, "b": 40},
		"a slots=2\nb slots=8 outstanding=12": {"a": 50},
		"a slots=2\nb slots=8 errors=2":       {"a": 50},
	} {
		got := countFirstPath(candidacytest.Cluster(cluster), 50, []string{"/"}, "bySession", "auto")
		if !maps.Equal(got, want) {
			t.Errorf("%q: sessions went to %v, want %v", cluster, got, want)
		}
	}
}

func TestFailingStaticServerShedsAnOverload(t *testing.T) {
	class := node.ClassOf("GET", "www.example.com", "/") // of candidacytest.Request
	for outstanding, want := range map[int]string{6: "good", 14: "broken"} {
		p := node.Parts{Taken: candidacytest.Now(), Live: node.NewLiveSet()}
		for _, m := range candidacytest.Cluster("physical broken\nphysical good").Members {
			p.Physicals = append(p.Physicals, *m.Physical)
		}
		members := node.NewSnapshot(p).Farm("web").Members
		for range 4 {
			for i, result := range []node.Result{node.Rejected, node.Completed} {
				members[i].Live.StartClass(class)
				members[i].Live.Record(p.Taken, node.Sample{Class: class, Result: result})
				members[i].Live.End()
			}
		}
		for range outstanding {
			members[1].Live.Start()
		}
		f := node.NewSnapshot(p).Farm("web")
		if got := selectFrom(candidacytest.Request(f), "auto")[0].Name; got != want {
			t.Errorf("with %d requests at the good member, chose %s, want %s", outstanding, got, want)
		}
	}
}

func TestErrorsOfADemotedMemberLeaveOtherClassesAlone(t *testing.T) {
	f := candidacytest.Cluster("broken slots=4 errors=1\ngood slots=4")
	f.Members[0].Demoted = candidacytest.Now()
	if got := countFirstPath(f, 10, []string{"/logo.png"}, "auto"); got["broken"] != 5 {
		t.Errorf("static files went to %v, want 5 of 10 on the demoted member", got)
	}
}
