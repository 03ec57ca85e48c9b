package trial

import (
	"maps"
	"math"
	"slices"

	"backhand/gossip/node"
)

// The failures of a release are tested page by page, class by class, and all together. The result
// of a test is the chance of so many failures if the release were as good as its reference.
const (
	// badChance is low because a trial has many tests, and repeats them several times per second.
	// Three to five failures in a row reach it on a page that has always worked.
	badChance = 1e-6
	// finalBadChance replaces badChance once a suspicion has lasted as long as it may. It applies
	// only to a page that has worked, and whose requests now mostly fail.
	finalBadChance = 1e-3
	// suspectChance keeps a suspicion alive although some requests succeed.
	suspectChance = 0.01

	// A page that is known to work counts as having had reliableCredit further successes. One that
	// has failed, but not since counting began, or that is unknown gets minCredit.
	reliableCredit, minCredit = 50, 5
	// minUnknownFailures make a page suspect that has never been seen to work.
	minUnknownFailures = 5
	// maxReference scales a larger reference down. So on a site without errors, a release is never
	// bad for a page that fails less than one request in 15.
	maxReference = 200
)

// group is one page or several, which are tested together.
type group struct {
	Page
	isSinglePage bool
	triedPages   int // that the release has received
}

// name describes the group for operators.
func (g *group) name() string {
	if g.triedPages > 1 {
		return g.Label + " and other pages"
	}
	return g.Label
}

// isKnownToWork reports whether some request has worked without the new release.
func (p *Page) isKnownToWork() bool {
	return p.reference().answered() > 0 || p.Served && !p.wasBroken()
}

// wasBroken reports whether the page fails without the new release too.
func (p *Page) wasBroken() bool {
	return p.reference().answered() == 0 && (p.reference().Failed > 0 || p.WasFailing)
}

// groupPages returns the groups to test, the single pages first.
func groupPages(pages []Page) (all []group) {
	classes, site := map[node.Class]*group{}, group{}
	for _, p := range pages {
		if p.wasBroken() {
			p.Trial = Counts{}
		} else {
			all = append(all, group{Page: p, isSinglePage: true})
		}
		// One URL that has never worked must not condemn its neighbors, however often it is tried.
		if !p.isKnownToWork() {
			p.Before.Failed, p.Others.Failed, p.Trial.Failed = min(p.Before.Failed, 1), min(p.Others.Failed, 1), min(p.Trial.Failed, 1)
		}
		if classes[p.Class] == nil {
			classes[p.Class] = new(group)
		}
		for _, g := range []*group{classes[p.Class], &site} {
			if p.Trial.Failed+p.Trial.Slow > 0 && g.Label == "" {
				g.Label = p.Label
			}
			if p.Trial != (Counts{}) {
				g.triedPages++
			}
			g.add(&p)
		}
	}
	for _, class := range slices.Sorted(maps.Keys(classes)) {
		all = append(all, *classes[class])
	}
	return append(all, site)
}

// chance returns the probability of the group's failures in the trial, or more, if the release were
// no worse than the reference.
func (g *group) chance() float64 {
	reference := g.reference()
	switch {
	case g.Trial.Failed == 0:
		return 1
	case g.Others.Failed > 0 && g.Trial.answered() > 0: // the fault is probably in the requests
		reference = g.Others
	case g.Trial.answered() == 0 && g.Before.answered() > 0: // the release may have broken the others too
		reference = g.Before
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
	return fisherTest(float64(g.Trial.answered()), float64(g.Trial.Failed), good, bad)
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
	size, otherSize, allBad := good+bad, otherGood+otherBad, bad+otherBad
	for k := otherBad; k >= 0 && allBad-k <= size; k-- {
		p += math.Exp(logChoose(size, allBad-k) + logChoose(otherSize, k) - logChoose(size+otherSize, allBad))
	}
	return p
}

// isSuspect reports whether the group's failures or hangs still need an explanation. One failure of
// a page is left to its class, because most pages are not requested again soon.
func (g *group) isSuspect() bool {
	symptoms := max(g.Trial.Failed, g.Trial.Slow)
	switch {
	case symptoms == 0, g.isSinglePage && symptoms == 1:
		return false
	case !g.isKnownToWork() && (!g.isSinglePage || symptoms < minUnknownFailures):
		return false
	case g.Trial.answered() == 0:
		return true
	}
	return g.chance() < suspectChance
}
