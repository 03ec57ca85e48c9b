package candidacy_test

import (
	"slices"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestPreparedChainsMatchUnprepared(t *testing.T) {
	for _, chain := range [][]string{
		{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"},
		candidacy.DefaultChain(),
		{"bySession", "byAge 6", "bySubset 5", "byRandom"},
		{"bySubset 5", "byRandom", "byTraffic", "byRandom", "byLogWindow"},
	} {
		text := "self www0 load=1\nold age=7s\n" + identicalNodes(60)
		plain, ahead := candidacytest.Cluster(text), candidacytest.Cluster(text)
		plain.Front, ahead.Front, plain.Share, ahead.Share = 5, 5, 0.001, 0.001
		a := candidacytest.Chain(candidacy.Builtin(), chain...)
		b := candidacytest.Chain(candidacy.Builtin(), chain...)
		b.Prepare(ahead, candidacytest.Now())
		for seed := range uint64(50) {
			ra, rb := candidacytest.Request(plain), candidacytest.Request(ahead)
			ra.Rand, rb.Rand = candidacytest.Rand(seed), candidacytest.Rand(seed)
			var tried []*node.Member
			if seed%2 == 1 {
				tried = plain.Candidates[10:12]
			}
			x, y := a.Select(ra, a.AppendCandidates(nil, ra, tried)), b.Select(rb, b.AppendCandidates(nil, rb, tried))
			if chain[0] != "bySubset 5" || len(tried) == 0 { // a precomputed subset ignores tried members
				if x[0].Name != y[0].Name || ra.Limit != rb.Limit || ra.Hops != rb.Hops {
					t.Errorf("%q: got %s with limit %v without Prepare, but %s with limit %v with it", chain, x[0].Name, ra.Limit, y[0].Name, rb.Limit)
				}
			}
			for _, m := range y {
				for _, was := range tried {
					if m.Key == was.Key {
						t.Errorf("%q returned the tried member %s", chain, m.Name)
					}
				}
			}
		}
		if x, y := a.Dropped(), b.Dropped(); chain[0] == "removeSelf" && !slices.Equal(x, y) {
			t.Errorf("%q: Dropped() = %v without Prepare, but %v with it", chain, x, y)
		}
	}
}

func TestStepsAfterCustomStepArePrecomputed(t *testing.T) {
	runs := 0
	registry := candidacy.Builtin()
	registry.Add(candidacy.Spec{Name: "lastForAdmins", Make: func(*candidacy.Args) candidacy.Step {
		return candidacy.Step{Run: func(req *candidacy.Request, in []*node.Member) []*node.Member {
			if req.Path == "/admin" {
				return in[len(in)-1:]
			}
			return in
		}}
	}})
	registry.Add(candidacy.Spec{Name: "firstTwo", Make: func(*candidacy.Args) candidacy.Step {
		return candidacy.Step{Ahead: candidacy.Once, Run: func(_ *candidacy.Request, in []*node.Member) []*node.Member {
			runs++
			return in[:min(2, len(in))]
		}}
	}})
	farm, chain := candidacytest.Cluster("a age=5s\nb\nc\nd"), candidacytest.Chain(registry, "lastForAdmins", "byAge 6", "firstTwo")
	chain.Prepare(farm, candidacytest.Now())
	for _, c := range []struct {
		path  string
		later time.Duration
		left  string
		runs  int
	}{{"/", 0, "a b", 0}, {"/admin", 0, "d", 1}, {"/", 2 * time.Second, "b c", 1}} {
		req := candidacytest.Request(farm)
		req.Path, req.Now, runs = c.path, req.Now.Add(c.later), 0
		if got := candidacytest.Names(chain.Select(req, chain.AppendCandidates(nil, req, nil))); got != c.left || runs != c.runs {
			t.Errorf("%s after %v: %q are left and the last step ran %d times, want %q and %d", c.path, c.later, got, runs, c.left, c.runs)
		}
	}
}

// largeFarm returns a farm of n members that have all reported their load. The farm is set up as if
// the cluster had 1,000 fronts.
func largeFarm(n int) *node.Farm {
	f := candidacytest.Cluster(identicalNodes(n))
	f.Front, f.Share, f.Level, f.Mu = 7, 0.001, 0.2, 10
	for i, m := range f.Members {
		m.Live.Heard(node.Load{InFlight: float64(i % 7), Slots: 4, Mu: 10}, candidacytest.Now().Add(-time.Second/2))
	}
	return f
}

// newDecider prepares a chain and returns a function that makes one decision with it.
func newDecider(f *node.Farm, steps ...string) func() []*node.Member {
	c := candidacytest.Chain(candidacy.Builtin(), steps...)
	req := candidacytest.Request(f)
	c.Prepare(f, req.Now)
	buf := make([]*node.Member, 0, len(f.Candidates)+1)
	return func() []*node.Member { return c.Select(req, c.AppendCandidates(buf, req, nil)) }
}

func TestPreparedDecisionsDoNotAllocate(t *testing.T) {
	for _, chain := range [][]string{classicChain(), candidacy.DefaultChain()} {
		d := newDecider(largeFarm(300), chain...)
		if n := testing.AllocsPerRun(20, func() { d() }); n > 0 && !hasRaceDetector() {
			t.Errorf("%q allocates %v times", chain, n)
		}
	}
}

// BenchmarkAuto64Of1000 measures one decision of the auto chain in a farm of 1,000 members. It
// should take at most 1 µs.
func BenchmarkAuto64Of1000(b *testing.B) {
	d := newDecider(largeFarm(1000), candidacy.Auto)
	if n := len(d()); n != 64 {
		b.Fatalf("got %d of 1000 members, want 64", n)
	}
	b.ReportAllocs()
	for b.Loop() {
		d()
	}
}

func BenchmarkClassicChainOf100(b *testing.B) {
	d := newDecider(hundredMembers(), classicChain()...)
	b.ReportAllocs()
	for b.Loop() {
		d()
	}
}

// BenchmarkPrepare10000 measures the precomputation of a chain for 10,000 members. It should take
// at most 2 ms.
func BenchmarkPrepare10000(b *testing.B) {
	f := largeFarm(10000)
	c := candidacytest.Chain(candidacy.Builtin(), candidacy.Auto)
	b.ReportAllocs()
	for b.Loop() {
		c.Prepare(f, candidacytest.Now())
	}
}

// A retry may go to a member in another zone once all members in the local zone have been tried.
func TestFallbackWhenAllPreparedCandidatesWereTried(t *testing.T) {
	f := candidacytest.Cluster("self www1 zone=a\nwww2 zone=a\nwww3 zone=b")
	c := candidacytest.Chain(candidacy.Builtin(), "removeSelf", "byZone")
	c.Prepare(f, candidacytest.Now())
	left := func(tried ...*node.Member) string {
		req := candidacytest.Request(f)
		return candidacytest.Names(c.Select(req, c.AppendCandidates(nil, req, tried)))
	}
	www2, www3 := candidacytest.Member(f, "www2"), candidacytest.Member(f, "www3")
	if got := left(); got != "www2" {
		t.Errorf("first attempt: got %s, want www2", got)
	}
	if got := left(www2); got != "www3" {
		t.Errorf("second attempt: got %s, want www3", got)
	}
	if got := left(www2, www3); got != "" {
		t.Errorf("third attempt: got %s, want none", got)
	}
}
