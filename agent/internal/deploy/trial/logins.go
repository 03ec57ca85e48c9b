package trial

import (
	"fmt"
	"slices"

	"backhand/agent/internal/deploy/rollout"
)

// A release that has lost a secret answers an API's calls with 401, however many pages it serves
// besides. One that only ends the logins soon has more successes again. Sticky sessions are left
// out, because moving one ends it.

// minUnauthorized is the number of 401s from which a class of pages is suspect.
const minUnauthorized = 2

// deniesCalls reports whether the release answers most requests of a class with 401, while the other
// hosts serve them.
func (g *group) deniesCalls() bool {
	return g.Trial.Unauthorized >= minUnauthorized && 2*g.Trial.Unauthorized > g.Trial.total() &&
		g.reference().mostlySucceed()
}

// findDenial returns the class of pages whose calls the release denies, or nil.
func (e *evidence) findDenial() *group {
	for _, g := range e.groups[len(e.pages):] {
		if g != e.site && g.deniesCalls() {
			return g
		}
	}
	return nil
}

// isDenialProven reports whether chance cannot explain the 401s. Only the other hosts can show that
// the clients' credentials are still good.
func (g *group) isDenialProven() bool {
	denied := func(c Counts) (good, bad float64) {
		return float64(c.total() - c.Unauthorized), float64(c.Unauthorized)
	}
	good, bad := denied(g.Trial)
	otherGood, otherBad := denied(g.reference())
	return g.Others.mostlySucceed() && fisherTest(good, bad, otherGood, otherBad) < finalBadChance
}

// describeDenial describes the 401s of a class, and asks for more of its requests, because balancing
// soon avoids a host that sends them.
func (e *evidence) describeDenial(class *group) *doubt {
	var labels []string
	var needs rollout.Needs
	for _, g := range e.pages {
		if e.classes[g.Class] == class && g.Trial.Unauthorized > 0 && !slices.Contains(labels, g.Label) {
			labels = append(labels, g.Label)
			needs.Wanted |= wantedBit(g.Key)
		}
	}
	reason := fmt.Sprintf("it answered %d of %s with 401, for %s", class.Trial.Unauthorized,
		formatRequests(class.Trial.total()), joinLabels(labels))
	return &doubt{"the new release answers most calls of one kind with 401", reason, needs}
}
