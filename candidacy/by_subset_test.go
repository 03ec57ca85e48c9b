package candidacy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// identicalNodes returns a cluster description with n nodes of equal capacity.
func identicalNodes(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "www%05d slots=4 mu=10\n", i)
	}
	return b.String()
}

// keptMembers runs one chain step and returns the members that it keeps. The front argument
// is the ID of the front that runs the step. The share argument is the fraction of the
// cluster's traffic which that front handles.
func keptMembers(f *node.Farm, front uint64, share float64, step string) []*node.Member {
	f.Front, f.Share = front, share
	return selectFrom(candidacytest.Request(f), step)
}

func TestBySubset(t *testing.T) {
	f := candidacytest.Cluster(identicalNodes(200))
	a, b := keptMembers(f, 1, 0.001, "bySubset 64"), keptMembers(f, 2, 0.001, "bySubset 64")
	if len(a) != 64 || len(b) != 64 {
		t.Fatalf("got subsets of %d and %d members, want 64", len(a), len(b))
	}
	if again := keptMembers(f, 1, 0.001, "bySubset 64"); !slices.Equal(a, again) {
		t.Error("the same front got a different subset the second time")
	}
	common := 0
	for _, m := range a {
		if slices.Contains(b, m) {
			common++
		}
	}
	if common < 10 || common > 31 { // expect about 64*64/200 = 20 common members
		t.Errorf("two fronts have %d of 64 members in common, want about 20", common)
	}
	if !slices.IsSortedFunc(a, func(x, y *node.Member) int { return strings.Compare(x.Name, y.Name) }) {
		t.Error("bySubset changed the order of the members")
	}
	if got := keptMembers(f, 1, 0.5, "bySubset 64"); len(got) != 200 {
		t.Errorf("share 0.5: got %d of 200 members, want all", len(got))
	}
	if got := keptMembers(f, 1, 0.02, "bySubset 10"); len(got) != 80 {
		t.Errorf("share 0.02: got %d of 200 members, want 80 (20 times the share)", len(got))
	}
	if got := keptMembers(candidacytest.Cluster(identicalNodes(64)), 1, 0.001, "bySubset"); len(got) != 64 {
		t.Errorf("got %d of 64 members, want all", len(got))
	}
}

// Each front uses a subset of the members, and all members must be in about the same number
// of subsets. When a member is removed, each subset that contained it gains exactly one new member.
// The other subsets do not change.
func TestSubsetsAreFairAndStable(t *testing.T) {
	f := candidacytest.Cluster(identicalNodes(100))
	count := map[*node.Member]int{}
	before := map[uint64][]*node.Member{}
	for front := range uint64(400) {
		got := keptMembers(f, node.Mix(front), 0.001, "bySubset 10")
		before[front] = slices.Clone(got)
		for _, m := range got {
			count[m]++
		}
	}
	for m, n := range count {
		if n < 20 || n > 65 { // each member should be in about 40 subsets
			t.Errorf("%s is in %d of 400 subsets, want about 40", m.Name, n)
		}
	}
	gone := f.Candidates[17]
	f.Candidates = slices.DeleteFunc(f.Candidates, func(m *node.Member) bool { return m == gone })
	for front := range uint64(400) {
		fresh := 0
		for _, m := range keptMembers(f, node.Mix(front), 0.001, "bySubset 10") {
			if !slices.Contains(before[front], m) {
				fresh++
			}
		}
		if had := slices.Contains(before[front], gone); had != (fresh == 1) || fresh > 1 {
			t.Errorf("front %d (had the removed member: %v) got %d new members, want 1 if it had it, else 0", front, had, fresh)
		}
	}
}
