package status

import (
	"cmp"
	"maps"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	maxPageCounts = 4096
	// pageCountMemory outlasts the announcements of a total at the longest interval.
	pageCountMemory = 15 * time.Minute
)

// pageCounts turns the running totals in beats into the pages of each sample.
type pageCounts map[pageCountKey]*heardCount

type pageCountKey struct {
	node node.ID
	node.PageSource
}

type heardCount struct {
	boot    uint64
	series  uint32
	total   node.PageTally
	heardAt time.Time
}

// advance returns the pages that the nodes have counted since the last call, or nil. The sources
// are printable, and those of members have their names.
func (all pageCounts) advance(cs *clusterStatus) (pages map[node.PageSource]node.PageTally) {
	for _, n := range cs.snapshot.Nodes {
		if n.ID != cs.snapshot.Self && (n.Kept || n.IsSilent(cs.snapshotClock)) {
			continue
		}
		for i := range n.Pages {
			c := &n.Pages[i]
			added := all.subtractLast(n, c, cs.now)
			if added.Pages == 0 {
				continue
			}
			if p := cs.history.speeds[c.Farm]; p != nil && added.Slow > 0 && !c.IsOfFew {
				p.sharedAt = cs.now
			}
			source := c.PageSource
			if source.IsMember {
				source.Name = cmp.Or(source.Name, n.Name)
			}
			source.Name = human.Printable(source.Name)
			if pages == nil {
				pages = map[node.PageSource]node.PageTally{}
			}
			added.Add(pages[source])
			pages[source] = added
		}
	}
	maps.DeleteFunc(all, func(_ pageCountKey, c *heardCount) bool { return cs.now.Sub(c.heardAt) > pageCountMemory })
	return pages
}

// subtractLast returns what a total has gained since this agent last heard it.
func (all pageCounts) subtractLast(n *node.Node, c *node.PageCount, now time.Time) node.PageTally {
	key := pageCountKey{n.ID, c.PageSource}
	last := all[key]
	if last == nil {
		if len(all) == maxPageCounts {
			return node.PageTally{}
		}
		last = new(heardCount)
		all[key] = last
	}
	if last.heardAt.IsZero() || last.boot != n.Boot || last.series != c.Series {
		*last = heardCount{boot: n.Boot, series: c.Series}
		if !c.IsNew { // most of its pages are from before this agent could hear them
			last.total = c.PageTally
		}
	}
	added, ok := c.Since(last.total)
	last.total, last.heardAt = c.PageTally, now
	if !ok {
		return node.PageTally{}
	}
	return added
}
