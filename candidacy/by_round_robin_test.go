package candidacy_test

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"sync"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// newRoundRobin returns a byRoundRobin chain and a request for the cluster.
func newRoundRobin(cluster string) (*candidacy.Chain, *candidacy.Request) {
	chain := candidacytest.Chain(candidacy.Builtin(), "byRoundRobin")
	return chain, candidacytest.Request(candidacytest.Cluster(cluster))
}

// chooseMember runs the chain once and returns the chosen member. Members in tried are excluded.
func chooseMember(c *candidacy.Chain, req *candidacy.Request, tried ...*node.Member) *node.Member {
	return c.Select(req, c.AppendCandidates(nil, req, tried))[0]
}

// countChoices runs the chain n times and returns how often each member was chosen.
func countChoices(c *candidacy.Chain, req *candidacy.Request, n int) map[string]int {
	counts := map[string]int{}
	for range n {
		counts[chooseMember(c, req).Name]++
	}
	return counts
}

// weightedNodes returns a cluster of n nodes with fractional weights.
func weightedNodes(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "www%d addr=10.1.%d.%d:80 weight=%g\n", i, i/256, i%256, 0.3+float64(i%7)/3)
	}
	return b.String()
}

func TestByRoundRobinMeetsWeightsInEveryCycle(t *testing.T) {
	for cluster, want := range map[string]map[string]int{
		"a":                                      {"a": 1},
		"a slots=8\nb errors=9\nc inflight=9":    {"a": 1, "b": 1, "c": 1},
		"a weight=5\nb\nc":                       {"a": 5, "b": 1, "c": 1},
		"a weight=0.25\nb weight=1.5\nc":         {"a": 1, "b": 6, "c": 4},
		"physical a capacity=9\nphysical b":      {"a": 1, "b": 1},
		"physical a weight=3\nphysical b":        {"a": 3, "b": 1},
		"a\nb unreachable=true\nc weight=2\nd":   {"a": 1, "c": 2, "d": 1},
		"a unreachable=true\nb unreachable=true": {"a": 1, "b": 1},
	} {
		chain, req := newRoundRobin(cluster)
		req.Farm.Front = math.MaxUint64
		cycle := 0
		for _, n := range want {
			cycle += n
		}
		for range 3 * cycle {
			if got := countChoices(chain, req, cycle); !maps.Equal(got, want) {
				t.Fatalf("%q: got %v, want %v", cluster, got, want)
			}
			chooseMember(chain, req) // start the next cycle one turn later
		}
	}
}

func TestByRoundRobinIsSmooth(t *testing.T) {
	for _, n := range []int{2, 5, 64, 2000} {
		chain, req := newRoundRobin(weightedNodes(n))
		total := 0.0
		for _, m := range req.Farm.Candidates {
			total += m.Weight()
		}
		counts := map[*node.Member]float64{}
		for turns := 1.0; turns <= 5000; turns++ {
			m := chooseMember(chain, req)
			counts[m]++
			if want := turns * m.Weight() / total; math.Abs(counts[m]-want) > 2 {
				t.Fatalf("%d members: %s has %v of %v turns, want %.1f", n, m.Name, counts[m], turns, want)
			}
		}
	}
}

func TestByRoundRobinSpreadsRetries(t *testing.T) {
	chain, req := newRoundRobin("a\nb\nc weight=2")
	first, retries := map[string]int{}, map[string]int{}
	for range 4000 {
		m := chooseMember(chain, req)
		first[m.Name]++
		if m.Name == "a" {
			retries[chooseMember(chain, req, m).Name]++
		}
	}
	if want := map[string]int{"a": 1000, "b": 1000, "c": 2000}; !maps.Equal(first, want) {
		t.Errorf("first attempts: got %v, want %v", first, want)
	}
	if retries["a"] > 0 || retries["b"] < 270 || retries["b"] > 400 {
		t.Errorf("retries: got %v, want a third for b and the rest for c", retries)
	}
}

func TestByRoundRobinIgnoresPinnedRequests(t *testing.T) {
	chain, req := newRoundRobin("a\nb")
	first := chooseMember(chain, req)
	chain.Select(req, []*node.Member{first})
	if chooseMember(chain, req) == first {
		t.Error("a request with one candidate used up a turn")
	}
}

func TestByRoundRobinExplainsNextTurn(t *testing.T) {
	chain, req := newRoundRobin(numberedNodes(3))
	seen := map[*node.Member]bool{}
	for range 3 {
		explained := chain.Explain(req, chain.AppendCandidates(nil, req, nil))[0].Kept[0].Member
		if got := chooseMember(chain, req); got != explained || seen[got] {
			t.Fatalf("Explain chose %s, then Select chose %s", explained.Name, got.Name)
		}
		seen[explained] = true
	}
}

func TestByRoundRobinStartDependsOnFront(t *testing.T) {
	starts := map[string]int{}
	for i := range uint64(40) {
		chain, req := newRoundRobin(numberedNodes(4))
		req.Farm.Front = node.Mix(i)
		starts[chooseMember(chain, req).Name]++
	}
	if len(starts) != 4 {
		t.Errorf("40 fronts start at %v, want all 4 members", starts)
	}
}

func TestByRoundRobinLosesNoConcurrentTurns(t *testing.T) {
	chain, req := newRoundRobin("a weight=3\nb")
	var wg sync.WaitGroup
	var counts [4]int
	for i := range counts {
		wg.Go(func() { counts[i] = countChoices(chain, candidacytest.Request(req.Farm), 1001)["b"] })
	}
	wg.Wait()
	if got := counts[0] + counts[1] + counts[2] + counts[3]; got != 1001 {
		t.Errorf("b has %d of 4004 turns, want 1001", got)
	}
}

func TestByRoundRobinDoesNotAllocate(t *testing.T) {
	chain, req := newRoundRobin(weightedNodes(64) + "gone unreachable=true")
	buf := make([]*node.Member, 0, 66)
	decide := func() { chain.Select(req, chain.AppendCandidates(buf, req, nil)) }
	if n := testing.AllocsPerRun(100, decide); n > 0 && !hasRaceDetector() {
		t.Errorf("a decision allocates %v times", n)
	}
}

func BenchmarkByRoundRobin(b *testing.B) {
	for _, n := range []int{4, 64, 2000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			chain, req := newRoundRobin(weightedNodes(n))
			buf := make([]*node.Member, 0, n+1)
			for b.Loop() {
				chain.Select(req, chain.AppendCandidates(buf, req, nil))
			}
		})
	}
}

func Example_byRoundRobin() {
	chain, req := newRoundRobin("a weight=4\nb\nc")
	req.Farm.Front = 0
	for range 6 {
		fmt.Print(chooseMember(chain, req).Name)
	}
	// Output: abaaca
}
