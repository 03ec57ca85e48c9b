package candidacy_test

import (
	"fmt"
	"slices"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// A chainCase is a test case. Running the chain on the cluster must return the members in want, in
// order.
type chainCase struct {
	name    string
	cluster string
	chain   []string
	want    string
}

// checkChainCases runs each row's chain on its cluster and compares the result with the expected
// members.
func checkChainCases(t *testing.T, rows []chainCase) {
	t.Helper()
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			got := ""
			if f := candidacytest.Cluster(r.cluster); len(f.Candidates) > 0 {
				got = explainOrder(t, f, 1, r.chain...)
			}
			if got != r.want {
				t.Errorf("%q: got %q, want %q", r.chain, got, r.want)
			}
		})
	}
}

// selectFrom runs the steps on the request's candidates.
func selectFrom(req *candidacy.Request, steps ...string) []*node.Member {
	c := candidacytest.Chain(candidacy.Builtin(), steps...)
	return c.Select(req, candidacy.AppendCandidates(nil, req, nil))
}

// checkErrors checks that invalid chain steps are rejected. The wants argument maps the text of
// each step to the expected parse error.
func checkErrors(t *testing.T, wants map[string]string) {
	t.Helper()
	for step, want := range wants {
		t.Run(step, func(t *testing.T) {
			_, err := candidacy.Builtin().Step(step)
			if err == nil || err.Error() != want {
				t.Errorf("got  %v\nwant %s", err, want)
			}
		})
	}
}

// explain prints the members that each step of a chain keeps and drops. Examples use it.
func explain(cluster string, steps ...string) {
	explainRequest(candidacytest.Request(candidacytest.Cluster(cluster)), steps...)
}

func explainRequest(req *candidacy.Request, steps ...string) {
	c := candidacytest.Chain(candidacy.Builtin(), steps...)
	for _, st := range c.Explain(req, candidacy.AppendCandidates(nil, req, nil)) {
		fmt.Println(st.Step)
		for _, m := range st.Kept {
			printMark("  ", m)
		}
		for _, m := range st.Dropped {
			printMark("  dropped ", m)
		}
	}
}

func printMark(lead string, m candidacy.Mark) {
	if m.Note == "" {
		fmt.Println(lead + m.Member.Name)
		return
	}
	fmt.Printf("%s%s (%s)\n", lead, m.Member.Name, m.Note)
}

// sortedNames returns the members' names in alphabetical order, so that tests can compare
// results whose order is random.
func sortedNames(members []*node.Member) []string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	slices.Sort(names)
	return names
}
