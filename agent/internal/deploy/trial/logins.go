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

// callsWithoutRelease returns the reference for 401s, without the hosts that send them with the same
// release.
func (g *group) callsWithoutRelease() Counts {
	if g.Same.Unauthorized > 0 {
		return g.reference().since(g.Same)
	}
	return g.reference()
}

// deniesCalls reports whether the release answers a quarter of a class with 401, and twice the usual
// share. That is less than makes it bad, so that a lucky moment does not end the doubt.
func (g *group) deniesCalls() bool {
	own, usual := g.Trial, g.callsWithoutRelease()
	return own.Unauthorized >= minUnauthorized && 4*own.Unauthorized > own.total() &&
		usual.mostlySucceed() && own.Unauthorized*usual.total() > 2*usual.Unauthorized*own.total()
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

// isDenialProven reports whether most calls get 401, which chance cannot explain. Only the other
// hosts can show that the clients' credentials are still good.
func (g *group) isDenialProven() bool {
	denied := func(c Counts) (good, bad float64) {
		return float64(c.total() - c.Unauthorized), float64(c.Unauthorized)
	}
	good, bad := denied(g.Trial)
	otherGood, otherBad := denied(g.callsWithoutRelease())
	return bad > good && g.Others.Succeeded > 0 && fisherTest(good, bad, otherGood, otherBad) < finalBadChance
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
	return &doubt{"the new release answers many calls of one kind with 401", reason, needs}
}
