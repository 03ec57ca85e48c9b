package trial

import (
	"fmt"
	"slices"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/text/human"
)

// Times in units of Options.Beat.
const (
	// holdBeats is how long the next host waits before it drains, unless there is a doubt.
	holdBeats = 1
	// settleBeats lets all fronts begin to use the host, and report the first requests that
	// hang. Until then, a page that hangs looks like a page that gets no requests.
	settleBeats = 4
	// minPeriodBeats of counting show which pages are in regular use.
	minPeriodBeats = 10
	// idleBeats is the wait on a site with hardly any requests.
	idleBeats = 8
	// pageBeats is the wait for a page that is in use, unless the release has failed it.
	pageBeats = 15
)

const (
	// minSuccesses is the number of requests that a good release must have served.
	minSuccesses = 10
	// minCheckedPages stand for those on a quiet site. A home page alone shows little.
	minCheckedPages = 2
	// A page is in regular use with minRegularRequests, at regularRate per second or more.
	minRegularRequests, regularRate = 3, 0.25
	// One in light use is awaited too, but a good verdict does not need it.
	minLightRequests, lightRate = 2, 0.1
	// Further requests would not help once maxFutileRequests of the farm have not become successes
	// of the release, or maxFutilePageRequests for one page have all gone elsewhere. Then sessions
	// or the chain keep them away.
	maxFutileRequests, maxFutilePageRequests = 20, 8
	// maxLoginRedirects is how many users may be asked to log in before one gets the page.
	maxLoginRedirects = 2
	maxNamedPages     = 3
)

const wantedBits = 64

// wantedBit returns the page's bit in rollout.Needs.
func wantedBit(page uint64) uint64 { return 1 << (page % wantedBits) }

const allPages = ^uint64(0)

// coverage sums up what a release has served.
type coverage struct {
	isSilent bool // not even files or scanners
	checked  int  // see Options.CheckedPages
	sum      Page
	unserved []*group // in regular use, or only failed so far
	light    []*group // in light use, and not served
	lost     []string // labels
	shared   []string // those that have failed on the other hosts too, or before
}

func (e *evidence) measureCoverage(period time.Duration) (c coverage) {
	pages := slices.DeleteFunc(slices.Clone(e.pages), func(g *group) bool { return !e.isPage(&g.Page) })
	c.checked, c.isSilent = e.opt.CheckedPages, len(e.pages) == 0
	if len(pages) == 0 && !e.opt.HasPages && c.checked == 0 { // a farm of files
		pages = e.pages
	}
	for _, g := range pages {
		p := g.Page
		p.Trial.Failed = g.failures()
		if !p.isScan() && (p.isKnownToWork() || p.Trial.Succeeded > 0) {
			c.sum.add(&p)
		}
		hasFailedAlone := g.Trial.Failed > 0 && !e.othersHaveFailed && g.isKnownToWork()
		isRequired := g.mustBeRepaired || g.isInUse(minRegularRequests, regularRate, period) || hasFailedAlone
		switch {
		case g.isServed():
		case isRequired:
			c.unserved = append(c.unserved, g)
		case g.isInUse(minLightRequests, lightRate, period) && g.Trial == Counts{}:
			c.light = append(c.light, g)
		}
		switch {
		case g.isLost() && (p.Trial.Refused > 0 || p.Trial.Rejected > 1): // one may be a login
			c.lost = append(c.lost, p.Label)
		case g.sharedFailures > 0, g.wasBroken() && g.Trial.Failed > 0 && g.Trial.answered() == 0:
			c.shared = append(c.shared, p.Label)
		}
	}
	return c
}

// judgeCoverage decides whether the release has served enough, or can still do so. period is that
// of the reports.
func (j *Judge) judgeCoverage(period time.Duration, s Situation) rollout.Judgment {
	c, beats := j.evidence.measureCoverage(period), int(s.Elapsed/j.opt.Beat)
	needs := c.findNeeds(beats)
	if isLearning := period < minPeriodBeats*j.opt.Beat; (needs.Wanted != 0 || isLearning) && s.Elapsed < j.opt.Timeout {
		needs.HoldsTurn = beats < holdBeats
		reason := fmt.Sprintf("the new release has not served enough requests yet; the wait for them ends after %v", j.opt.Timeout)
		return rollout.Judgment{Verdict: rollout.Pending, Reason: reason, Needs: needs}
	}
	result := rollout.Judgment{Verdict: rollout.Good, Reason: c.describe()}
	isChecked := c.isQuiet() && c.checked >= minCheckedPages
	lacksSuccesses := c.sum.Trial.Succeeded < minSuccesses && !isChecked
	if lacksSuccesses || len(c.unserved) > 0 {
		result.Verdict = rollout.Thin
	}
	return result
}

// isQuiet reports whether the agent's own requests must stand for those of the visitors.
func (c *coverage) isQuiet() bool {
	return c.checked > 0 && len(c.unserved) == 0 && c.sum.reference().total()+c.sum.Trial.total() < minRegularRequests
}

// findNeeds returns the requests that are still worth waiting for after so many beats.
func (c *coverage) findNeeds(beats int) (needs rollout.Needs) {
	own := c.sum.Trial
	others := c.sum.Others
	hasSettled := beats >= settleBeats
	isFutile := hasSettled && others.total()+own.Rejected+own.Failed >= maxFutileRequests
	// Without sticky sessions, the chain may only keep one busy client away from this host.
	staysAway := 2*others.Pinned > others.total() || beats >= pageBeats
	getsNothing := own.total() == 0 && isFutile && staysAway
	isIdle := beats >= idleBeats && (c.isQuiet() || c.isSilent)
	switch {
	case isIdle, getsNothing:
		return needs
	case own.total() == 0, own.Succeeded < minSuccesses && !isFutile:
		needs.Wanted = allPages
	}
	for _, g := range slices.Concat(c.unserved, c.light) {
		staysElsewhere := hasSettled && g.Trial == Counts{} && g.Others.total() >= maxFutilePageRequests
		if !staysElsewhere && g.Trial.Rejected < minRefusals && (beats < pageBeats || g.Trial.Failed > 0) {
			needs.Wanted |= wantedBit(g.Key)
		}
	}
	return needs
}

func (c *coverage) describe() string {
	text := "it served " + formatRequests(c.sum.Trial.Succeeded)
	if c.checked > 0 {
		text += fmt.Sprintf(" of visitors, and %d of check_pages", c.checked)
		if c.checked < minCheckedPages {
			text += " (list one page of each kind there)"
		}
	} else if c.sum.Trial.Succeeded == 0 {
		text = "nothing was tested, because neither a visitor's page nor any of check_pages has succeeded"
	}
	var untried []string
	for _, g := range c.unserved {
		if !slices.Contains(c.lost, g.Label) {
			untried = append(untried, g.Label)
		}
	}
	if len(untried) > 0 && c.sum.Trial.Succeeded+c.checked > 0 {
		text += ", but none for " + joinLabels(untried)
	}
	if len(c.lost) > 0 {
		text += "; " + describeLost(c.lost)
	}
	if len(c.shared) > 0 {
		text += "; " + joinLabels(c.shared) + " failed, as without this release"
	}
	return text
}

// isInUse reports whether the page has had so many requests, at that rate per second. The names of
// files change with each release.
func (p *Page) isInUse(requests int, rate float64, period time.Duration) bool {
	isInDemand := p.demand() >= requests && float64(p.demand()) >= rate*period.Seconds()
	return !p.Class.IsFile() && p.isKnownToWork() && isInDemand
}

// isServed reports whether the release has responded to the page as the reference usually does. A
// redirect to the login page says nothing about the page behind it.
func (p *Page) isServed() bool {
	return p.Trial.Succeeded > 0 || (p.Trial.Rejected > 0 && p.reference().Rejected >= p.reference().Succeeded)
}

func joinLabels(labels []string) string {
	slices.Sort(labels)
	return human.List(labels, maxNamedPages)
}

func formatRequests(n int) string {
	if n == 1 {
		return "1 request"
	}
	return fmt.Sprint(n, " requests")
}
