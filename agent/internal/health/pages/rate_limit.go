package pages

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

// A 429 is usually meant for a crawler. But a limit that takes all visitors for one client turns
// most of them away. Likewise, a 400 is usually for a scanner, but an application that distrusts
// the proxy sends it to all. So a farm has a problem while these, for browsers, outnumber its
// pages.

const (
	// minLimitedClients is the number of addresses that must be affected.
	minLimitedClients = 3
	// limitedInterval is how often an address counts, so that a busy one cannot outweigh the rest.
	limitedInterval = 5 * time.Second
	// The problem ends at once after so many pages in a row.
	minRecoveryPages = 8
)

// rateLimit holds the 429s and 400s for pages that have worked.
type rateLimit struct {
	visits float64 // decays like record.served
	last   failure
	served uint32 // pages in the ticks since the last one
	// The other fields describe the time since the pages were last in the majority.
	since   time.Time
	clients []uint64
}

// recordLimited adds a member's 429 or 400.
func (c *Component) recordLimited(f *farm, page key, o *proxy.Outcome) {
	if o.Hop || !o.IsPageLoad || c.pages.get(page)&wasServed == 0 {
		return
	}
	client, now := node.ClientKey(o.Client), time.Now()
	isRepeated := c.limited.addFailure(key(node.Mix(client^uint64(now.Truncate(limitedInterval).UnixNano())))) != 0
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &f.limit
	l.served, l.last.At = 0, now
	if isRepeated {
		return
	}
	l.visits++
	l.last = failure{Site: c.siteOf(o.Host), Page: Describe(o.Method, o.Target), Reason: strconv.Itoa(o.Status), At: now}
	l.since = cmp.Or(l.since, now)
	if len(l.clients) < minLimitedClients && !slices.Contains(l.clients, client) {
		l.clients = append(l.clients, client)
	}
}

// advance adds the successes of the last tickInterval. Old results fade by the factor keep.
func (l *rateLimit) advance(keep float64, successes uint32, now time.Time) {
	l.visits *= keep
	if now.Sub(l.last.At) > tickInterval && l.visits > 0 {
		l.served += successes
	}
	if l.served >= minRecoveryPages {
		l.visits, l.served = 0, 0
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
		Sites: appendSites(nil, l.last.Site), Page: l.last.Page, Reason: l.last.Reason, IsOutage: true, Since: l.since, ServedAt: r.servedAt,
	}
}
