package trial

import (
	"fmt"
	"math"
	"time"
)

// The result of a test is the chance of so many failures if the release were as good as its
// reference.
const (
	// badChance is low because a trial has many tests, and repeats them several times per second.
	// Three to five failures in a row reach it on a page that has always worked.
	badChance = 1e-6
	// finalBadChance replaces badChance for the one test at the end of the wait.
	finalBadChance = 1e-3
	// suspectChance keeps a suspicion alive although some requests succeed.
	suspectChance = 0.01
	// minStrikes is one more than an outage of all hosts can cause, as it begins and ends.
	minStrikes = 3

	// A page that is known to work counts as having had reliableCredit further successes. One that
	// has failed, but not since counting began, or that is unknown gets minCredit.
	reliableCredit, minCredit = 50, 5
	// minUnknownFailures make a page suspect that has never been seen to work.
	minUnknownFailures = 5
	// maxReference scales a larger reference down. So on a site without errors, a release is never
	// bad for a page that fails less than one request in 15.
	maxReference = 200
)

// group is one page, or a pool of several that are tested together.
type group struct {
	Page // as reported; its counts include the warm-up
	comparison
	isSinglePage   bool
	mustBeRepaired bool   // this release has broken the page elsewhere, or the bad one before it
	reportedOthers Counts // Page.Others, including the failures of this release on other hosts
	triedPages     int    // that the release has received
	latestOthers   Counts // see recordOthers
}

// comparison holds the results of the release and the other hosts in the same seconds. It divides
// the trial into rounds, each of which ends as soon as both sides have a result.
type comparison struct {
	roundOwn, roundOthers Counts        // of the current round
	pastOwn, pastOthers   Counts        // of the earlier rounds, unless both sides failed everything
	sharedFailures        int           // of the release in those other rounds
	strikes               int           // consecutive rounds in which the release failed more
	owed                  int           // responses that must follow forgiven failures
	failedAt              time.Duration // the Situation.Elapsed of the last failure
}

func (c *comparison) record(own, others Counts, elapsed time.Duration) {
	if own.Failed > 0 {
		c.failedAt = elapsed
	}
	c.roundOwn, c.roundOthers = c.roundOwn.plus(own), c.roundOthers.plus(others)
	c.owed = max(c.owed-own.answered(), 0)
}

// compare ends the round if it can.
func (c *comparison) compare() {
	own, others := c.roundOwn, c.roundOthers
	if own.total() == 0 || others.total() == 0 {
		return
	}
	c.roundOwn, c.roundOthers = Counts{}, Counts{}
	c.strikes++
	if own.Failed*others.total() <= others.Failed*own.total() {
		c.strikes = 0
	}
	if own.answered()+others.answered() == 0 {
		c.sharedFailures += own.Failed
		return
	}
	c.pastOwn, c.pastOthers = c.pastOwn.plus(own), c.pastOthers.plus(others)
}

// own and others return the results of one side, without the failures that both have shared.
func (c *comparison) own() Counts    { return c.pastOwn.plus(c.roundOwn) }
func (c *comparison) others() Counts { return c.pastOthers.plus(c.roundOthers) }

// failures returns all failures of the release that have not been forgiven.
func (c *comparison) failures() int { return c.own().Failed + c.sharedFailures }

// failsEverywhere reports whether the other hosts have had requests, and failed them all.
func (c *comparison) failsEverywhere() bool {
	return c.others().answered() == 0 && c.others().Failed+c.sharedFailures > 0
}

// forgiveFailures begins the comparison again. A suspect stays one until it has responded twice for
// each failure, so that a fault that goes on has time to show.
func (g *group) forgiveFailures() {
	next := comparison{pastOwn: g.own()}
	next.pastOwn.Failed = 0
	if g.isSuspect() {
		next.pastOwn = Counts{Slow: g.own().Slow}
		next.owed = min(2*g.failures(), minSuccesses)
	}
	g.comparison = next
}

// limitForPools returns what a pool counts of the page's new results. Visitors repeat a request
// that fails, and one page must not outweigh the rest. It counts with one failure per round, until
// the other hosts fail it too.
func (g *group) limitForPools(own, others Counts, isAlone bool) (_, _ Counts) {
	limit := 1
	if g.others().Failed+g.sharedFailures > 0 {
		limit = 0
	}
	others.Failed = min(others.Failed, limit)
	if g.roundOwn.Failed > 0 {
		limit = 0
	}
	if !isAlone || !g.isKnownToWork() {
		own.Failed = min(own.Failed, limit)
	}
	return own, others
}

// isKnownToWork reports whether requests work without the new release, or did until its deployment.
func (p *Page) isKnownToWork() bool {
	return !p.wasBroken() && (p.Served || p.reference().answered() > 0)
}

// wasBroken reports whether the page was failing when the deployment began, and no other host has
// served it since.
func (p *Page) wasBroken() bool {
	switch {
	case p.Others.answered() > 0:
		return false
	case p.Before.answered() > 0:
		return p.WasFailing && p.Before.Failed > 0
	}
	return p.WasFailing || p.Before.Failed > 0 || (!p.Served && p.Others.Failed > 0)
}

// chance returns the probability of the release's failures, or more, if it were no worse than the
// other hosts. As long as those fail nothing, the past adds to their weight.
func (g *group) chance() float64 {
	if g.others().Failed > 0 {
		return g.chanceAgainst(g.own(), g.others())
	}
	return g.chanceAgainst(g.own(), g.others().plus(g.Before))
}

func (g *group) chanceAgainst(results, reference Counts) float64 {
	if results.Failed == 0 || g.wasBroken() {
		return 1
	}
	good, bad := float64(reference.answered()), float64(reference.Failed)
	switch {
	case bad > 0:
	case g.isKnownToWork() && !g.HasFailed:
		good += reliableCredit
	case g.isKnownToWork() || g.isSinglePage:
		good += minCredit
	}
	scale := min(1, maxReference/(good+bad))
	good, bad = math.Round(good*scale), min(math.Ceil(bad*scale), maxReference)
	return fisherTest(float64(results.answered()), float64(results.Failed), good, bad)
}

// fisherTest returns the one-sided p-value of Fisher's exact test that the first pair of counts has
// the higher share of bad results.
func fisherTest(good, bad, otherGood, otherBad float64) (p float64) {
	logChoose := func(n, k float64) float64 {
		all, _ := math.Lgamma(n + 1)
		chosen, _ := math.Lgamma(k + 1)
		rest, _ := math.Lgamma(n - k + 1)
		return all - chosen - rest
	}
	size := good + bad
	otherSize := otherGood + otherBad
	allBad := bad + otherBad
	for k := otherBad; k >= 0 && allBad-k <= size; k-- {
		p += math.Exp(logChoose(size, allBad-k) + logChoose(otherSize, k) - logChoose(size+otherSize, allBad))
	}
	return p
}

// hasStoppedWorking reports whether the release has only failed the group, which used to work.
func (g *group) hasStoppedWorking() bool {
	switch {
	case !g.isKnownToWork() || g.own().answered() > 0:
		return false
	case g.failsEverywhere():
		return g.chanceAgainst(Counts{Failed: g.failures()}, g.Before) < finalBadChance
	}
	return g.chance() < finalBadChance
}

// hasHung reports whether a request has been slow and then failed, and none has had a response.
func (g *group) hasHung() bool {
	own := g.own()
	return g.isKnownToWork() && own.Slow > 0 && own.Failed > 0 && own.answered() == 0
}

// isSuspect reports whether the group's failures or hangs still need an explanation. One failure of
// a page is left to its class, because most pages are not requested again soon.
func (g *group) isSuspect() bool {
	symptoms := max(g.failures(), g.own().Slow)
	switch {
	case g.wasBroken():
		return false
	case g.owed > 0:
		return true
	case symptoms == 0, g.isSinglePage && symptoms == 1:
		return false
	case !g.isKnownToWork() && (!g.isSinglePage || symptoms < minUnknownFailures):
		return false
	case g.own().answered() == 0:
		return true
	}
	return g.chance() < suspectChance
}

// name describes the group for operators.
func (g *group) name() string {
	if g.triedPages > 1 {
		return g.Label + " and other pages"
	}
	return g.Label
}

// OnAllHosts ends the description of a fault that the other hosts share.
const OnAllHosts = ", as on all hosts since this deployment, so either the release has broken " +
	"something that they share, or a shared service is down"

func (g *group) describeFailures() string {
	if g.Trial.Failed == 0 {
		return "requests for " + g.name() + " have had no response yet"
	}
	return fmt.Sprintf("it failed %d of %s for %s", g.Trial.Failed, formatRequests(g.Trial.total()), g.name())
}

func (g *group) newFault(isWorse bool) *fault {
	if g.failsEverywhere() {
		return &fault{reason: g.describeFailures() + OnAllHosts}
	}
	return &fault{g.describeFailures(), isWorse}
}
