package trial

import "backhand/gossip/node"

// maxLatest is the number of results from which a class shows what the other hosts serve now.
const maxLatest = 16

// minClearGain is the share of the requests by which a release serves clearly more.
const minClearGain = 0.1

// countService reduces results to those that were served and those that should have been.
func (p *Page) countService(c Counts) Counts {
	if p.usuallySucceeds() && p.Key != overflowKey(p.Farm, p.Class) { // that one has a crawler's 404s too
		return Counts{Succeeded: c.Succeeded, Failed: c.Failed + c.Rejected}
	}
	return Counts{Succeeded: c.Succeeded, Failed: c.Failed}
}

// recordOthers adds results to latestOthers. Those age by number and not by time, because balancing
// sends few requests to hosts that fail them.
func (g *group) recordOthers(c Counts) {
	latest := g.latestOthers.plus(c)
	for latest.total() > maxLatest {
		latest = Counts{Succeeded: latest.Succeeded / 2, Failed: latest.Failed / 2}
	}
	g.latestOthers = latest
}

// compareService returns the share of the site's requests that the release would serve beyond the
// other hosts, and whether those are clearly failing. failAll says that they serve no page.
func (e *evidence) compareService(failAll bool) (gain float64, othersFail bool) {
	type service struct {
		demand float64
		own    Counts
		usual  Counts // a crawler, for one, gets 404 from every release
	}
	classes := map[node.Class]service{}
	for _, g := range e.pages {
		if g.wasBroken() {
			continue
		}
		c := classes[g.Class]
		c.demand += float64(g.countService(g.reference().plus(g.Trial)).total())
		c.own, c.usual = c.own.plus(g.countService(g.Trial)), c.usual.plus(g.countService(g.Before))
		classes[g.Class] = c
	}
	demand := 0.0
	for class, c := range classes {
		pool := e.classes[class]
		usual := c.usual.plus(Counts{Succeeded: 1}).successShare()
		others, own := usual, usual // without evidence, a side gets its chance
		if failAll && !class.IsFile() {
			others = 0
		} else if pool.latestOthers.total() > 0 {
			others = pool.latestOthers.successShare()
		}
		if c.own.total() > 0 {
			own = c.own.successShare()
		} else if e.opt.FailsPages && !class.IsFile() {
			own /= 2 // it gets its chance only once the others have lost half of the pages
		}
		gain += c.demand * (own - others)
		demand += c.demand
		othersFail = othersFail || pool.chanceAgainst(pool.latestOthers, c.usual) < finalBadChance
	}
	return gain / max(demand, 1), othersFail || failAll
}
