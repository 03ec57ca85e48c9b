package trial

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

const (
	// maxPages limits the pages of a farm. Further ones are counted by class, up to twice that
	// limit.
	maxPages = 512
	maxSites = 8 // further host names share their pages
	// recentFailure is how long a failure keeps a page from counting as reliable.
	recentFailure = 10 * time.Minute
	// A page is failing after minFailingRun failures, which tells that from an occasional error,
	// until maxFailingAge has passed. Other agents may have seen it recover by then.
	minFailingRun, maxFailingAge = 2, 10 * time.Second
	// historyMargin allows for times that are rounded down. The first failures of a new release must
	// not count as those of the old one.
	historyMargin = time.Second
)

// tallies counts the results of a farm's requests, except those of releases that are in doubt.
type tallies struct {
	since time.Time
	sites []uint64
	pages map[pageID]*tally
}

// pageID keeps the requests of each agent apart. A member also counts the requests that other
// agents send to it, in case they are too old to report.
type pageID struct {
	sender node.ID
	key    uint64
}

type tally struct {
	Page     // without counts
	counts   Counts
	run      int // consecutive failures up to now
	failedAt time.Time

	byRelease map[releaseID]Counts // the part of counts from recently deployed members
	// earlierFailure is the start of the failures that History reports, as far as that is known.
	earlierFailure time.Time
}

func (p *tally) add(c Counts) {
	p.counts = p.counts.plus(c)
	if c.Failed > 0 {
		p.run++
		p.failedAt = time.Now()
	}
	if c.answered() > 0 {
		p.run = 0
	}
}

func newTallies(now time.Time) *tallies { return &tallies{since: now, pages: map[pageID]*tally{}} }

// find returns the tally for a sample, which it adds if necessary, or nil if there is no room.
func (t *tallies) find(s *proxy.ReleaseSample) (pageID, *tally) {
	site := t.findSite(s.Host)
	id := pageID{s.Sender, s.Page ^ site}
	isOverflow := t.pages[id] == nil && len(t.pages) >= maxPages
	if isOverflow {
		id.key = overflowKey(s.Member.Farm, s.Class)
	}
	if p := t.pages[id]; p != nil || len(t.pages) >= 2*maxPages {
		return id, p
	}
	p := &tally{Key: id.key, Site: site, Class: s.Class, Farm: s.Member.Farm, Label: pagekey.Describe(s.Method, s.Target)}
	if len(t.sites) > 1 {
		p.Label += human.Printable(" of " + s.Host[:min(len(s.Host), node.MaxName)])
	}
	if isOverflow {
		p.Label += " and other pages"
	} else {
		isEarlier := func(at time.Time) bool { return !at.IsZero() && at.Before(t.since.Add(-historyMargin)) }
		p.Served, p.Succeeds = !s.NeverServed, s.Succeeds
		p.WasFailing = isEarlier(s.FailingSince)
		p.HasFailed = isEarlier(s.FailedAt) && t.since.Sub(s.FailedAt) < recentFailure
		if p.WasFailing {
			p.earlierFailure = s.FailingSince
		} else if p.HasFailed {
			p.earlierFailure = s.FailedAt
		}
	}
	t.pages[id] = p
	return id, p
}

// overflowKey stands for the pages of a class beyond maxPages.
func overflowKey(farm string, c node.Class) uint64 { return uint64(node.FarmHash(farm))<<8 | uint64(c) }

// findSite returns the bits that keep the pages of a host name apart. They leave wantedBit as it
// is.
func (t *tallies) findSite(host string) uint64 {
	site := uint64(node.FarmHash(strings.TrimPrefix(host, "www."))) << 32
	isName := strings.ContainsFunc(host, unicode.IsLetter)
	if isName && len(t.sites) < maxSites && !slices.Contains(t.sites, site) {
		t.sites = append(t.sites, site)
	}
	if !slices.Contains(t.sites, site) {
		return 0
	}
	return site
}

// moment is the state of the tallies at some time.
type moment map[pageID]pageMoment

type pageMoment struct {
	Counts
	isFailing bool
}

func (t *tallies) now() moment {
	m := make(moment, len(t.pages))
	for id, p := range t.pages {
		m[id] = pageMoment{p.counts, p.run >= minFailingRun && time.Since(p.failedAt) < maxFailingAge}
	}
	return m
}
