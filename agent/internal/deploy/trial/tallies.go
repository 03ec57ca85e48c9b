package trial

import (
	"strings"
	"time"

	"backhand/agent/internal/component"
	"backhand/gossip/node"
	"backhand/proxy"
)

const (
	// maxPages limits the pages of a farm. Further ones are counted by class, up to twice that
	// limit.
	maxPages = 512
	// recentFailure is how long a failure keeps a page from counting as reliable.
	recentFailure = 10 * time.Minute
	// A page is failing after minFailingRun failures, which tells that from an occasional error,
	// until maxFailingAge has passed. Other agents may have seen it recover by then.
	minFailingRun, maxFailingAge = 2, 10 * time.Second
	// historyMargin allows for times that are rounded down. The first failures of a new release must
	// not count as those of the old one.
	historyMargin = time.Second
	maxLabelSize  = 80
)

// tallies counts the results of a farm's requests, except those of releases that are in doubt.
type tallies struct {
	since time.Time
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
	id := pageID{s.Sender, s.Page}
	isOverflow := t.pages[id] == nil && len(t.pages) >= maxPages
	if isOverflow {
		id.key = uint64(node.FarmHash(s.Member.Farm))<<8 | uint64(s.Class)
	}
	if p := t.pages[id]; p != nil || len(t.pages) >= 2*maxPages {
		return id, p
	}
	p := &tally{Page: Page{Key: id.key, Class: s.Class, Farm: s.Member.Farm, Label: describePage(s.Method, s.Path)}}
	if isOverflow {
		p.Label += " and other pages"
	} else {
		isEarlier := func(at time.Time) bool { return !at.IsZero() && at.Before(t.since.Add(-historyMargin)) }
		p.Served, p.Succeeds = !s.NeverServed, s.Succeeds
		p.WasFailing = isEarlier(s.FailingSince)
		p.HasFailed = isEarlier(s.FailedAt) && t.since.Sub(s.FailedAt) < recentFailure
	}
	t.pages[id] = p
	return id, p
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

// describePage returns a Page.Label. It hides the segments with digits, which may be secret tokens.
func describePage(method, path string) string {
	segments := strings.Split(path[:min(len(path), 2*maxLabelSize)], "/")
	for i, segment := range segments {
		if strings.ContainsAny(segment, "0123456789") {
			segments[i] = "*"
		}
	}
	return component.TruncatePrintable(method+" "+strings.Join(segments, "/"), maxLabelSize)
}
