package trial

import (
	"fmt"

	"backhand/agent/internal/deploy/rollout"
)

// A release may remove or redirect pages, and log everybody out. So redirects and 4xx make it bad
// only if little else is left of a farm.
const (
	// minRefusals is the number of such responses that a bad release must have sent.
	minRefusals = 10
	// refusalsPerSuccess is how many more they must be than its successes. Users who follow a
	// redirect, or get a login page, cause at least one success for every few refusals.
	refusalsPerSuccess = 10
	// If no login lasts, only the login page succeeds. stuckPerServed pages show that, at the
	// timeout.
	stuckPerServed = 2
)

// refusal sums up the pages of a farm that a release has lost, and those that it serves.
type refusal struct {
	lost      []string // labels
	stuck     int      // of those, refused more often than a login explains
	refused   int      // requests for those
	others    Counts   // of the other hosts for those
	served    int      // pages
	successes int

	servedBits, sessionBits uint64 // see rollout.Needs
}

// usuallySucceeds reports whether the page mostly succeeds on the other hosts, or used to.
func (p *Page) usuallySucceeds() bool {
	return p.Others.mostlySucceed() || p.Before.mostlySucceed() || (p.Succeeds && p.Before.total() == 0)
}

// isLost reports whether the release refuses a page that usually succeeds.
func (p *Page) isLost() bool {
	return p.Trial.Succeeded == 0 && p.Trial.Rejected > 0 && p.usuallySucceeds()
}

// findRefusal returns the sums for a farm that is suspect, or the zero value.
func (e *evidence) findRefusal() (worst refusal) {
	farms := map[string]*refusal{}
	for _, g := range e.pages {
		if farms[g.Farm] == nil {
			farms[g.Farm] = new(refusal)
		}
		if e.isPage(&g.Page) {
			farms[g.Farm].add(&g.Page)
		}
	}
	for _, r := range farms {
		if r.isSuspect() && r.refused > worst.refused {
			worst = *r
		}
	}
	return worst
}

func (r *refusal) add(p *Page) {
	switch {
	case p.Trial.Succeeded > 0:
		r.served++
		r.successes += p.Trial.Succeeded
		r.servedBits |= wantedBit(p.Key)
	case 2*p.Trial.LoggedOut >= p.Trial.Rejected: // a script may poll for long without logging in
	case p.isLost():
		r.lost = append(r.lost, p.Label)
		if p.Trial.Rejected > maxLoginRedirects {
			r.stuck++
		}
		r.refused += p.Trial.Rejected
		r.others = r.others.plus(p.Others)
		r.sessionBits |= p.wantedSessions()
	}
}

func (r *refusal) isSuspect() bool {
	hasLostMost := r.refused > maxLoginRedirects && len(r.lost) > r.served
	return hasLostMost && (r.isNearlyAll() || r.stuck > stuckPerServed*r.served)
}

func (r *refusal) isNearlyAll() bool { return r.refused > refusalsPerSuccess*r.successes }
func (r *refusal) isProven() bool    { return r.refused >= minRefusals }
func (r *refusal) othersServe() bool { return r.others.mostlySucceed() }

// needs asks for any page until there are enough refusals, and then only for those that do no harm.
func (r *refusal) needs() rollout.Needs {
	needs := rollout.Needs{NeedsReference: true, Wanted: r.servedBits}
	if r.refused < 2*minRefusals {
		needs.Wanted = allPages
	}
	if !r.isProven() {
		needs.WantedSessions = r.sessionBits
	}
	return needs
}

func (r *refusal) describe() string {
	return fmt.Sprintf("it served %s, and answered %d with a redirect or 4xx; %s",
		formatRequests(r.successes), r.refused, describeLost(r.lost))
}

func describeLost(labels []string) string {
	if len(labels) == 1 {
		return labels[0] + " no longer succeeds"
	}
	return joinLabels(labels) + " no longer succeed"
}
