package trial

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// maxBrokenPages limits Judgment.BrokenPages.
const maxBrokenPages = 32

// evidence holds the results of a trial. Errors are tested page by page, class by class, and all
// together, because on many sites no page is requested often.
type evidence struct {
	opt     Options
	pages   []*group
	byKey   map[uint64]*group
	classes map[node.Class]*group
	site    *group
	groups  []*group // all of the above, the single pages first

	hasResult bool
	warmAt    time.Duration // the Situation.Elapsed at which the warm-up ends, once hasResult is set
	isWarm    bool
	// othersHaveFailed is set once the other hosts have failed a check, or a page that used to work.
	othersHaveFailed bool
}

func newEvidence(opt Options) evidence {
	return evidence{opt: opt, byKey: map[uint64]*group{}, classes: map[node.Class]*group{}, site: new(group)}
}

// update adds the results that r has gained since the last call.
func (e *evidence) update(r Report, s Situation) {
	for _, pool := range e.classes {
		pool.Page = Page{Label: pool.Label}
	}
	e.site.Page = Page{Label: e.site.Label}
	for _, p := range r.withoutRateLimits() {
		e.updatePage(p, s)
	}
	e.groups = append(e.groups[:0], e.pages...)
	for _, g := range e.pages {
		if pool := e.classes[g.Class]; !slices.Contains(e.groups[len(e.pages):], pool) {
			e.groups = append(e.groups, pool)
		}
	}
	e.groups = append(e.groups, e.site)
	for _, g := range e.groups {
		g.compare()
	}
	e.othersHaveFailed = e.othersHaveFailed || s.OthersUnhealthy || e.site.Others.Failed > 0
	if e.hasResult && !e.isWarm && s.Elapsed >= e.warmAt {
		e.isWarm = true
		for _, g := range e.groups {
			g.forgiveFailures()
		}
	}
	if !e.hasResult {
		e.hasResult = slices.ContainsFunc(r.Pages, func(p Page) bool { return p.Trial != Counts{} })
		e.warmAt = s.Elapsed + warmUpBeats*e.opt.Beat
	}
}

func (e *evidence) updatePage(p Page, s Situation) {
	mustBeRepaired := slices.ContainsFunc(e.opt.BrokenPages, func(key uint64) bool { return key == p.Key || key == p.Key^p.Site })
	if mustBeRepaired { // a bad release is no reference
		p.Before, p.History = Counts{}, History{Served: true, Succeeds: true}
	}
	g := e.byKey[p.Key]
	if g == nil {
		g = &group{isSinglePage: true}
		e.byKey[p.Key] = g
		e.pages = append(e.pages, g)
	}
	if e.classes[p.Class] == nil {
		e.classes[p.Class] = new(group)
	}
	own, others := p.Trial.since(g.Trial), p.Others.since(g.reportedOthers)
	pooledOwn, pooledOthers := g.limitForPools(own, others, s.IsAlone)
	isNewlyTried := g.Trial == Counts{} && own != Counts{}
	g.Page, g.reportedOthers, g.mustBeRepaired = p, p.Others, mustBeRepaired
	if p.hasBrokenWithRelease() { // the pools keep those failures, which may be chance
		g.Page, g.mustBeRepaired = p.withoutSameRelease(), true
		g.record(own, Counts{Succeeded: others.Succeeded, Rejected: others.Rejected}, s.Elapsed)
		if others.Failed > 0 { // the page's users may have left this host for those
			g.failedAt = s.Elapsed
		}
	} else {
		g.record(own, others, s.Elapsed)
	}
	isOldFault := p.wasBroken() && (p.WasFailing || p.Before.Failed > 0)
	if p.isScan() || isOldFault {
		return
	}
	pools := []*group{e.classes[p.Class]}
	pools[0].recordOthers(g.countService(others))
	if !p.Class.IsFile() { // a web server sends those without the application
		pools = append(pools, e.site)
	}
	for _, pool := range pools {
		pool.add(&p)
		pool.WasFailing = false // says nothing about its other pages
		pool.record(pooledOwn, pooledOthers, s.Elapsed)
		if isNewlyTried {
			pool.triedPages++
		}
		if own.Failed+own.Slow > 0 && pool.Label == "" {
			pool.Label = p.Label
		}
	}
}

// isPage reports whether the page shows that the application works. A web server delivers files
// without it.
func (e *evidence) isPage(p *Page) bool {
	_, path, _ := strings.Cut(p.Label, " ")
	path, _, _ = strings.Cut(path, " of ")
	return !p.Class.IsFile() && !slices.Contains(e.opt.HealthPaths, path)
}

// isScan reports whether the page has only ever had redirects and 4xx, which show nothing.
func (p *Page) isScan() bool {
	all := p.reference().plus(p.Trial)
	return !p.Succeeds && all.Succeeded+all.Failed+all.Slow == 0
}

// hasOnlyFailed reports whether a suspect page, even a new one, or the whole site has only failed.
// If checked pages work, one failure is not enough.
func (e *evidence) hasOnlyFailed(g *group) bool {
	usedToWork := func(p *group) bool { return p.Has500 && p.isKnownToWork() }
	isWholeSite := g == e.site && g.Trial.Failed > min(e.opt.CheckedPages, 1) && slices.ContainsFunc(e.pages, usedToWork)
	isNews := !g.HasFailed && g.reference().Failed == 0 && !e.othersHaveFailed
	worksElsewhere := g.strikes >= minStrikes && g.chanceAgainst(g.Trial, g.Others) < finalBadChance
	hasFailedAll := g.isSuspect() && g.Trial.Failed > 0 && g.Trial.answered() == 0
	isJudged := g.isSinglePage || isWholeSite
	isOfRelease := isNews || worksElsewhere
	return isJudged && isOfRelease && hasFailedAll
}

// findSuspects describes the failures and hangs that still need an explanation, or returns nil.
func (e *evidence) findSuspects() *doubt {
	suspects := slices.DeleteFunc(slices.Clone(e.groups), func(g *group) bool { return !g.isSuspect() })
	if len(suspects) == 0 {
		return nil
	}
	var needs rollout.Needs
	for _, g := range suspects {
		if g.isSinglePage && g.isKnownToWork() {
			needs.Wanted |= wantedBit(g.Key)
		}
	}
	worst := slices.MinFunc(suspects, func(a, b *group) int { return cmp.Compare(a.chance(), b.chance()) })
	progress := "the new release has failed or delayed requests for " + worst.name()
	if worst.failsEverywhere() {
		progress = "requests for " + worst.name() + " fail on all hosts"
	}
	return &doubt{progress, worst.describeFailures(), needs}
}

// listBrokenPages returns the keys of the pages that worked, and that the release does not serve.
func (e *evidence) listBrokenPages() (keys []uint64) {
	for _, g := range e.pages {
		isBroken := g.isKnownToWork() && (g.own().Failed > g.own().answered() || g.isLost())
		if isBroken && len(keys) < maxBrokenPages {
			keys = append(keys, g.Key)
		}
	}
	return keys
}
