package candidacy_test

import (
	"math"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

var (
	noCPUFree = node.OtherShare{Share: 1, Avoided: true}
	halfFree  = node.OtherShare{Share: .5}
)

// newLoadedFarm returns a farm in which the member a has other work.
func newLoadedFarm(cluster string, other node.OtherShare) (*node.Farm, *node.Member) {
	f := candidacytest.Cluster(cluster)
	a := candidacytest.Member(f, "a")
	a.Other = other
	return f, a
}

// fill returns the names of the members that get n requests, of which none ends.
func fill(f *node.Farm, n int) (order string) {
	req := candidacytest.Request(f)
	for range n {
		m := selectFrom(req, "auto")[0]
		m.Live.Start()
		order += m.Name
	}
	return order
}

func TestOtherWorkLooksAtMostFull(t *testing.T) {
	for _, cluster := range []string{"a slots=4\nb slots=4\nc slots=4", "self a slots=4\nb slots=4\nc slots=4"} {
		f, loaded := newLoadedFarm(cluster, noCPUFree)
		if order := fill(f, 11); strings.Index(order, "a") < 8 || loaded.Live.Active() != 1 {
			t.Errorf("%q: requests went to %s, want a once, after the others are full", cluster, order)
		}
	}
}

func TestAvoidedHostRelievesAFullOneInAWeightedFarm(t *testing.T) {
	for seed := range uint64(20) {
		f, loaded := newLoadedFarm("a slots=4\nb slots=4 weight=2", noCPUFree)
		req := candidacytest.Request(f)
		req.Rand = candidacytest.Rand(seed)
		for range 9 {
			selectFrom(req, "auto")[0].Live.Start()
		}
		if n := loaded.Live.Active(); n < 2 || n > 3 {
			t.Errorf("seed %d: a has %d of 9 requests, want 2 or 3", seed, n)
		}
	}
}

func TestHostWithOtherWorkOwesNothingForRelievingAFullOne(t *testing.T) {
	f, loaded := newLoadedFarm("a slots=4\nb slots=4 weight=2", noCPUFree)
	req, chain := candidacytest.Request(f), candidacytest.Chain(candidacy.Builtin(), "auto")
	countTurns := func() (turns int) {
		for range 30 {
			if chain.Select(req, candidacy.AppendCandidates(nil, req, nil))[0] == loaded {
				turns++
			}
		}
		return turns
	}
	const queue = 5
	preferred := candidacytest.Member(f, "b")
	for range queue {
		preferred.Live.Start()
	}
	if n := countTurns(); n != 30 {
		t.Fatalf("a gets %d of 30 requests while b has a queue, want all", n)
	}
	for range queue {
		preferred.Live.End()
	}
	loaded.Other = node.OtherShare{}
	if n := countTurns(); n < 7 {
		t.Errorf("a gets %d of 30 requests after its other work, want about 10", n)
	}
}

func TestHalfFreeHostFillsHalfAsQuickly(t *testing.T) {
	f, loaded := newLoadedFarm("a slots=16\nb slots=16", halfFree)
	order := fill(f, 12)
	if loaded.Live.Active() != 4 {
		t.Errorf("requests went to %s, want a third at a", order)
	}
}

func TestTurnsFollowTheFreeCapacity(t *testing.T) {
	const two, three = "a slots=4\nb slots=4", "a slots=4\nb slots=4\nc slots=4"
	auto, sticky := []string{"auto"}, []string{"bySession", "auto", "addSession"}
	for _, c := range []struct {
		cluster string
		other   node.OtherShare
		chain   []string
		want    float64 // the share of a
	}{
		{two, halfFree, auto, .33},
		{three, halfFree, auto, .2},
		{three, halfFree, sticky, .2},
		{"a slots=4 weight=2\nb slots=4\nc slots=4", halfFree, auto, .33},
		{"a slots=4\nb slots=4 weight=0.05", halfFree, auto, .91},
		{three, noCPUFree, auto, .01},
		{three, noCPUFree, sticky, .01},
		{"a slots=4 weight=2\nb slots=4\nc slots=4", noCPUFree, auto, .01},
	} {
		const requests = 1000
		f, loaded := newLoadedFarm(c.cluster, c.other)
		chain := candidacytest.Chain(candidacy.Builtin(), c.chain...)
		for i := range uint64(requests) {
			req := candidacytest.Request(f)
			req.Rand = candidacytest.Rand(i)
			m := chain.Select(req, candidacy.AppendCandidates(nil, req, nil))[0]
			m.Live.StartClass(node.ClassOf(req.Method, req.Host, req.Path))
			m.Live.End()
		}
		if got := float64(loaded.Live.Chosen()) / requests; got == 0 || math.Abs(got-c.want) > .2*c.want {
			t.Errorf("%q, %+v, %q: a gets %v of the requests, want %v", c.cluster, c.other, c.chain, got, c.want)
		}
	}
}
