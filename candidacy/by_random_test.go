package candidacy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

// numberedNodes returns the description of a cluster with n nodes, named www1, www2 and so on.
func numberedNodes(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "www%d\n", i+1)
	}
	return b.String()
}

func TestByRandomKeepsAll(t *testing.T) {
	for _, n := range []int{0, 1, 2, 9} {
		req := candidacytest.Request(candidacytest.Cluster(numberedNodes(n)))
		if got, want := sortedNames(selectFrom(req, "byRandom")), sortedNames(req.Farm.Members); !slices.Equal(got, want) {
			t.Errorf("input %q: got %q, want the same members", want, got)
		}
	}
}

func TestByRandomIsUniform(t *testing.T) {
	const each = 1000
	f := candidacytest.Cluster(numberedNodes(3))
	req := candidacytest.Request(f)
	count := map[string]int{}
	for range 6 * each {
		count[candidacytest.Names(selectFrom(req, "byRandom"))]++
	}
	if len(count) != 6 {
		t.Errorf("%d orders of 3 members, want 6: %v", len(count), count)
	}
	for order, n := range count {
		if n < each*85/100 || n > each*115/100 { // more than five standard deviations
			t.Errorf("order %s occurred %d of %d times, want about one sixth", order, n, 6*each)
		}
	}
}

func TestByRandomBreaksTies(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2\nwww3\nwww4 load=1")
	req := candidacytest.Request(f)
	first := map[string]int{}
	for range 300 {
		first[selectFrom(req, "byRandom", "byLoad")[0].Name]++
	}
	if len(first) != 3 || first["www4"] > 0 {
		t.Errorf("got first choices %v, want only and all of the three idle members", first)
	}
}

func Example_byRandom() {
	explain("www1\nwww2\nwww3", "byRandom")
	// Unordered output:
	// byRandom
	//   www1
	//   www2
	//   www3
}

func ExampleChain_Select() {
	chain := candidacytest.Chain(candidacy.Builtin(), "removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad")
	farm := candidacytest.Cluster("self balancer\nwww1 load=3\nwww2 load=0.5\nwww3 age=9s load=0.1")
	req := candidacytest.Request(farm)
	left := chain.Select(req, candidacy.AppendCandidates(nil, req, nil))
	fmt.Println(left[0].Name)
	// Output: www2
}
