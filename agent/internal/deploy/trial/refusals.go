package trial

import (
	"fmt"

	"backhand/agent/internal/deploy/rollout"
)

// A release may remove or redirect pages, and log everybody out. So redirects and 4xx make it bad
// only if little else is left of a farm.
const (
	// minRefusals is the number of such responses that a bad release must have sent. A 4xx counts
	// twice, because a redirect may lead to a page that is served.
	minRefusals = 10
	// refusalsPerSuccess is how many more they must be than its successes. Users who follow a
	// redirect, or get a login page, cause at least one success for every few refusals.
	refusalsPerSuccess = 10
)

// refusal sums up the pages of a farm that a release has lost, and those that it serves.
type refusal struct {
	lost      []string // labels
	stuck     int      // of those, refused more often than a login explains; twice with a 4xx
	refused   int      // requests for those
	with4xx   int      // of those
	others    Counts   // of the other hosts for those
	served    int      // pages
	successes int

	wanted rollout.Needs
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
	case 2*p.Trial.LoggedOut >= p.Trial.Rejected: // a script may poll for long without logging in
	case p.isLost():
		r.lost = append(r.lost, p.Label)
		if p.Trial.Rejected > maxLoginRedirects {
			r.stuck += 1 + min(p.Trial.Refused, 1)
		}
		r.refused, r.with4xx = r.refused+p.Trial.Rejected, r.with4xx+p.Trial.Refused
		r.others = r.others.plus(p.Others)
		r.wanted.Wanted |= wantedBit(p.Key)
	}
}

func (r *refusal) isSuspect() bool {
	hasLostMost := r.refused > maxLoginRedirects && len(r.lost) > r.served
	return hasLostMost && (r.isNearlyAll() || r.stuck > 2*r.served)
}

func (r *refusal) isNearlyAll() bool { return r.refused > refusalsPerSuccess*r.successes }
func (r *refusal) isProven() bool    { return r.refused+r.with4xx >= minRefusals }
func (r *refusal) othersServe() bool { return r.others.mostlySucceed() }

// needs asks for the lost pages until there are enough refusals, because balancing soon avoids a
// host that sends them.
func (r *refusal) needs() rollout.Needs {
	if r.isProven() {
		return rollout.Needs{}
	}
	return r.wanted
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
