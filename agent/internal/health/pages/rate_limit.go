package pages

import (
	"cmp"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

// A 429 is usually meant for a crawler. But a limit that takes all visitors for one client turns
// most of them away. So a farm has a problem while the 429s for browsers outnumber its pages.

const (
	// minLimitedClients is the number of addresses that must be affected.
	minLimitedClients = 3
	// limitedInterval is how often an address counts, so that a busy one cannot outweigh the rest.
	limitedInterval = 5 * time.Second
)

// rateLimit holds the 429s for pages that have worked.
type rateLimit struct {
	visits float64 // decays like record.served
	last   failure
	// The other fields describe the time since the pages were last in the majority.
	since   time.Time
	clients []uint64
}

// recordLimited adds a member's 429.
func (c *Component) recordLimited(f *farm, page key, o *proxy.Outcome) {
	if o.Hop || !o.IsPageLoad || c.pages.get(page)&wasServed == 0 {
		return
	}
	client, now := node.ClientKey(o.Client), time.Now()
	if c.limited.addFailure(key(node.Mix(client^uint64(now.Truncate(limitedInterval).UnixNano())))) != 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &f.limit
	l.visits++
	l.last = failure{Site: c.siteOf(o.Host), Page: Describe(o.Method, o.Target), At: now}
	l.since = cmp.Or(l.since, now)
	if len(l.clients) < minLimitedClients && !slices.Contains(l.clients, client) {
		l.clients = append(l.clients, client)
	}
}

// judgeLimit returns the problem of a farm that turns most visitors away, or nil.
func (r *record) judgeLimit(now time.Time) *status.PageProblem {
	l := &r.limit
	if l.visits <= r.served || now.Sub(l.last.At) >= doubtTime {
		l.since, l.clients = time.Time{}, nil
	}
	if len(l.clients) < minLimitedClients || l.last.At.Sub(l.since) < freshTime {
		return nil
	}
	return &status.PageProblem{
		Sites: appendSites(nil, l.last.Site), Page: l.last.Page, Reason: "429", IsOutage: true, Since: l.since, ServedAt: r.servedAt,
	}
}
