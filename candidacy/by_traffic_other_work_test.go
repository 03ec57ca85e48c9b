package candidacy_test

import (
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// newLoadedFarm returns a farm in which other work takes the whole host of the member a.
func newLoadedFarm(cluster string) (*node.Farm, *node.Member) {
	f := candidacytest.Cluster(cluster)
	a := candidacytest.Member(f, "a")
	a.OtherLoad = a.Capacity()
	return f, a
}

func TestOtherWorkLooksAtMostFull(t *testing.T) {
	for _, cluster := range []string{"a slots=4\nb slots=4\nc slots=4", "self a slots=4\nb slots=4\nc slots=4"} {
		f, loaded := newLoadedFarm(cluster)
		req := candidacytest.Request(f)
		var order string
		for range 11 {
			m := selectFrom(req, "auto")[0]
			m.Live.Start()
			order += m.Name
		}
		if strings.Index(order, "a") < 8 || loaded.Live.Active() != 1 {
			t.Errorf("%q: requests went to %s, want a once, after the others are full", cluster, order)
		}
	}
}

func TestOtherWorkTakesNoTurns(t *testing.T) {
	for _, c := range []struct {
		cluster string
		share   float64
		chain   []string
	}{
		{"a slots=4\nb slots=4\nc slots=4", .4, []string{"auto"}},
		{"a slots=4\nb slots=4\nc slots=4", .4, []string{"bySession", "auto", "addSession"}},
		{"a slots=4 weight=2\nb slots=4\nc slots=4", .4, []string{"auto"}},
	} {
		f, loaded := newLoadedFarm(c.cluster)
		loaded.OtherLoad *= c.share
		chain, counts := candidacytest.Chain(candidacy.Builtin(), c.chain...), map[string]int{}
		for i := range uint64(100) {
			req := candidacytest.Request(f)
			req.Rand = candidacytest.Rand(i)
			m := chain.Select(req, candidacy.AppendCandidates(nil, req, nil))[0]
			m.Live.StartClass(node.ClassOf(req.Method, req.Host, req.Path))
			m.Live.End()
			counts[m.Name]++
		}
		if counts["a"] > 0 || min(counts["b"], counts["c"]) < 40 {
			t.Errorf("%q, %q: got %v, want b and c in turn", c.cluster, c.chain, counts)
		}
	}
}
