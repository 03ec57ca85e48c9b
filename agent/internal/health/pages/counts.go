package pages

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
	"backhand/proxy"
)

const (
	// A total is announced so many times after it has last grown, and is new for as many.
	announcements = 10
	// maxStaticCounters limits the members without an agent whose pages are counted in one farm.
	maxStaticCounters = 32
	// countShift places the number of pages above the sum of their levels, so that one addition
	// counts a page.
	countShift = 37
)

// counter counts the pages of one [node.PageSource].
type counter struct {
	// Requests add to these, and AnnounceCounts empties them.
	bySpeed       [numSpeeds]atomic.Uint64
	usual, failed atomic.Uint64

	// Component.mu guards the rest.
	total       node.PageCount
	age, unsent int // in announcements: since the series began, and until it ends
}

// counters has the counters of one site or member; see [node.PageSource.IsQuick].
type counters struct{ ordinary, quick counter }

func newCounters(farm string, isMember bool, name string) *counters {
	c := new(counters)
	c.ordinary.total.PageSource = node.PageSource{Farm: strings.Clone(farm), IsMember: isMember, Name: strings.Clone(name)}
	c.quick.total.PageSource = c.ordinary.total.PageSource
	c.quick.total.IsQuick = true
	return c
}

func (c *counters) name() string { return c.ordinary.total.Name }

// add counts a successful page. c may be nil.
func (c *counters) add(t timing) {
	if c == nil {
		return
	}
	n := &c.ordinary
	if t.isQuick {
		n = &c.quick
	}
	n.bySpeed[t.speed].Add(1<<countShift | uint64(t.level))
	if t.speed == slow {
		n.usual.Add(uint64(t.usual))
	}
}

// collect moves the latest pages into the total.
func (n *counter) collect(nextSeries *uint32) {
	t := node.PageTally{Failed: n.failed.Swap(0), UsualLevels: n.usual.Swap(0)}
	t.Pages = t.Failed
	for p := range numSpeeds {
		v := n.bySpeed[p].Swap(0)
		pages, levels := v>>countShift, v%(1<<countShift)
		t.Pages += pages
		if p >= uncompared {
			t.Timed, t.Levels = t.Timed+pages, t.Levels+levels
		}
		if p >= timely {
			t.Compared += pages
		}
		if p == slow {
			t.Slow, t.SlowLevels = pages, levels
		}
	}
	if t == (node.PageTally{}) {
		return
	}
	if n.unsent == 0 {
		*nextSeries++
		n.total.Series, n.total.PageTally, n.age = *nextSeries, node.PageTally{}, 0
	}
	n.total.Add(t)
	n.unsent = announcements
}

// findSiteCounters returns the counters for the pages of a site, which may be nil.
func (f *farm) findSiteCounters(site *siteState) *counters {
	if site == nil {
		return f.otherPages
	}
	return site.pages
}

// findMemberCounters returns the counters of the member that has served a page, or nil if its own
// agent counts it.
func (c *Component) findMemberCounters(f *farm, o *proxy.Outcome) *counters {
	switch {
	case o.Self:
		return f.ownPages
	case !o.IsForStaticMember():
		return nil
	}
	all := *f.staticPages.Load()
	if n := all[o.Member.Name]; n != nil || len(all) >= maxStaticCounters {
		return n
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	all = maps.Clone(*f.staticPages.Load())
	n := cmp.Or(all[o.Member.Name], newCounters(o.Farm, true, o.Member.Name))
	all[n.name()] = n
	f.staticPages.Store(&all)
	return n
}

// AnnounceCounts returns the totals for the next beat: those that have grown lately or, if they do
// not fit, those that have waited longest.
func (c *Component) AnnounceCounts() (counts []node.PageCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isOfFew := false
	collect := func(both *counters) {
		for _, n := range [...]*counter{&both.ordinary, &both.quick} {
			wasQueued := n.unsent > 0
			n.collect(&c.series)
			n.total.IsOfFew = isOfFew && n.total.Slow > 0
			if n.unsent > 0 && !wasQueued {
				c.queue = append(c.queue, n)
			}
		}
	}
	for _, f := range *c.farms.Load() {
		isOfFew = f.slowClients.areFew(time.Now())
		collect(f.ownPages)
		collect(f.otherPages)
		for _, s := range f.sites.Load().byName {
			collect(s.pages)
		}
		for _, n := range *f.staticPages.Load() {
			collect(n)
		}
	}
	room := wire.MaxPagesSize
	for _, n := range c.queue {
		n.total.IsNew = n.age < announcements
		room -= wire.PageCountSize(&n.total)
		if room < 0 {
			break
		}
		counts = append(counts, n.total)
		n.age, n.unsent = n.age+1, n.unsent-1
	}
	c.queue = slices.Concat(c.queue[len(counts):], c.queue[:len(counts)])
	c.queue = slices.DeleteFunc(c.queue, func(n *counter) bool { return n.unsent == 0 })
	return counts
}
