package pages

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy"
	"backhand/status"
)

// A 429 is usually meant for a crawler. But a limit that takes all visitors for one client turns
// most of them away. Likewise, a 400 is usually for a scanner, but an application that distrusts
// the proxy sends it to all, and so does a member without clients = true with its 403. So a farm
// has a problem while such refusals of pages that have worked outnumber its pages.
//
// Any other 403 may come from a rule that is meant to keep strangers out. It counts only while the
// farm serves nobody.

// The values of proxy.Outcome.Reason for a listener without clients, and for a route's allow.
const reasonNoClients, reasonNotAllowed = "clients", "allow"

const (
	// So many addresses must be affected, of visitors or of any clients.
	minRefusedVisitors, minRefusedClients = 3, 10
	// limitedInterval is how often an address counts, so that a busy one cannot outweigh the rest.
	limitedInterval = 5 * time.Second
	// The problem ends at once after so many pages in a row.
	minRecoveryPages = 8
	// A farm is public again once it has served for selectiveTime without refusing a stranger.
	selectiveTime = 24 * time.Hour
)

// refusals holds the refused requests for pages that have worked.
type refusals struct {
	visits, pages float64 // refused and served; they decay like record.served
	last          failure
	served        uint32    // pages in the ticks since the last one
	strangerAt    time.Time // of the first 403 that makes the farm selective if a page follows
	// The other fields describe the time since the pages were last in the majority.
	since             time.Time
	visitors, clients []uint64
}

// recordLimited adds a member's 429 or 400.
func (c *Component) recordLimited(f *farm, page key, o *proxy.Outcome) {
	if !o.Hop && o.IsPageLoad && c.pages.get(page)&wasServed != 0 {
		c.addRefusedVisit(f, o, true)
	}
}

// recordForbidden adds a 403 of a member or of allow. A stranger's shows something only if a
// member sends it, and the farm is public.
func (c *Component) recordForbidden(f *farm, page key, o *proxy.Outcome) {
	if o.Hop || !o.IsPageLoad || c.pages.get(page)&wasServed == 0 {
		return
	}
	if c.isVisitor(o) {
		c.addRefusedVisit(f, o, true)
		return
	}
	if o.Reason != "" || !hasName(o) {
		return
	}
	c.mu.Lock()
	// A public site has private pages too.
	if l := &f.refused; o.Target == "/" || len(l.clients) >= minRefusedClients-1 {
		l.strangerAt = cmp.Or(l.strangerAt, time.Now())
	}
	isPublic := f.SelectiveAt.IsZero()
	c.mu.Unlock()
	if isPublic {
		c.addRefusedVisit(f, o, false)
	}
}

// recordDirectVisit adds a request that a listener has refused before routing it. It belongs to the
// farms that have served its page. Beside a listener for clients, such a refusal is intended.
func (c *Component) recordDirectVisit(o *proxy.Outcome) {
	isVisitor := c.isVisitor(o)
	if !c.refusesClients.Load() || o.IsFile || (!isVisitor && !hasName(o)) {
		return
	}
	for name, f := range *c.farms.Load() {
		if c.pages.get(key(pagekey.Of(name, o.Method, o.Host, o.Target).OnSite))&wasServed != 0 {
			c.addRefusedVisit(f, o, isVisitor)
		}
	}
}

// isVisitor reports whether the client has been served before.
func (c *Component) isVisitor(o *proxy.Outcome) bool {
	return c.clients.get(clientKey(o))&wasServed != 0
}

// hasName reports whether a request is for a host name. Most scanners know only addresses.
func hasName(o *proxy.Outcome) bool {
	name := hostName(o.Host)
	_, err := netip.ParseAddr(name)
	return name != "" && err != nil
}

func (c *Component) addRefusedVisit(f *farm, o *proxy.Outcome, isVisitor bool) {
	client, now := node.ClientKey(o.Client), time.Now()
	isRepeated := c.limited.addFailure(newKey(f.name)^key(node.Mix(client^uint64(now.Truncate(limitedInterval).UnixNano())))) != 0
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &f.refused
	l.served, l.last.At = 0, now
	if isRepeated {
		return
	}
	l.visits++
	l.last = failure{Site: c.siteOf(o.Host), Page: pagekey.Describe(o.Method, o.Target), Reason: cmp.Or(o.Reason, strconv.Itoa(o.Status)), At: now}
	l.since = cmp.Or(l.since, now)
	if isVisitor && len(l.visitors) < minRefusedVisitors && !slices.Contains(l.visitors, client) {
		l.visitors = append(l.visitors, client)
	}
	if len(l.clients) < minRefusedClients && !slices.Contains(l.clients, client) {
		l.clients = append(l.clients, client)
	}
}

// advanceRefusals adds the successes of the last tickInterval. Old results fade by the factor keep.
//
// A farm that serves a page after it has refused its home page to a stranger, or any page to many,
// is selective. Further strangers then show nothing, so they raise no alarm while its users sleep,
// and at most one a day.
func (r *record) advanceRefusals(keep float64, successes uint32, now time.Time) {
	l := &r.refused
	l.visits *= keep
	l.pages = keep*l.pages + float64(successes)
	if successes == 0 {
		return
	}
	if now.Sub(l.last.At) > tickInterval && l.visits > 0 {
		l.served += successes
	}
	mayBeIntended := l.last.Reason == reasonNotAllowed || l.last.Reason == strconv.Itoa(http.StatusForbidden)
	if l.served >= minRecoveryPages || mayBeIntended {
		l.visits, l.served = 0, 0
	}
	switch {
	case !l.strangerAt.IsZero() && now.Sub(l.strangerAt) > 2*tickInterval: // the page is no older request
		r.isUnsaved = r.isUnsaved || r.SelectiveAt.IsZero()
		r.SelectiveAt, l.strangerAt = now, time.Time{}
	case now.Sub(r.SelectiveAt) > selectiveTime:
		r.SelectiveAt = time.Time{}
	}
}

// judgeRefusals returns the problem of a farm that turns most visitors away, or nil.
func (r *record) judgeRefusals(now time.Time) *status.PageProblem {
	l := &r.refused
	if l.visits <= l.pages || now.Sub(l.last.At) >= doubtTime {
		l.since, l.visitors, l.clients = time.Time{}, nil, nil
	}
	areMany := len(l.visitors) == minRefusedVisitors || len(l.clients) == minRefusedClients
	if !areMany || l.last.At.Sub(l.since) < freshTime {
		return nil
	}
	return &status.PageProblem{
		Sites: appendSites(nil, l.last.Site), Page: l.last.Page, Reason: l.last.Reason, IsOutage: true, IsRefusal: true,
		Since: l.since, ServedAt: r.servedAt,
	}
}
