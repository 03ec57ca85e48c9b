// Package dnscache remembers where the servers are whose address is a name, and connects to them. A name keeps its last addresses as long
// as no name server answers; one that is gone is gone.
package dnscache

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// Resolver looks names up, as a [*net.Resolver] does. A name that does not exist is a [*net.DNSError] that says so.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

const (
	// refreshInterval is how old an answer may be before the name is asked for again, while connections are made. A busy one is asked for
	// behind them, and one that has not been for twice as long before the next, which waits for the answer for soon at most.
	refreshInterval = 5 * time.Second
	fallbackDelay   = 250 * time.Millisecond
	// retryDelay is the pause after an answer that did not help.
	retryDelay = time.Second
	// lookupTimeout is how long a lookup may take. A resolver waits for 5 s for each name server, as a rule.
	lookupTimeout = 20 * time.Second
	// pinnedRefreshInterval is how often the names of Keep are asked for while nobody connects, keptMost how many of them at a time.
	pinnedRefreshInterval = 30 * time.Second
	maxPinnedLookups      = 16
	// staleAddrGrace is for how long connections go on to be used after their address was last among those of the name. Some name servers
	// tell ever other ones of many.
	staleAddrGrace = 2 * refreshInterval
	// failedAddrPenalty is for how long an address is tried after the others because it did not answer.
	failedAddrPenalty = 10 * time.Second
	// notFoundGrace is for how long a name server must say that a name does not exist. One that has just started may say so of all.
	notFoundGrace = 3 * time.Second

	maxNames        = 4096 // those that were not used for longest are forgotten
	maxAddrsPerName = 256  // of a name
)

// Cache knows the addresses of names. Its methods may be called by any number of goroutines.
type Cache struct {
	resolver Resolver
	log      *slog.Logger
	ctx      context.Context // of lookups
	cancel   context.CancelFunc
	lookups  sync.WaitGroup

	mu            sync.Mutex
	entries       map[string]*entry
	pinnedLookups int      // lookups that are under way because of Keep
	failing       bool     // some name cannot be looked up, which was said
	pendingLogs   []func() // lines for the log, which are written without mu: it may hold us up
	closed        bool
}

// entry is what is known of one. Only with mu held it is read or changed.
type entry struct {
	host     string
	pinned   bool // see Keep
	lastUsed time.Time

	addrs      []netip.Addr // as they were last told
	addrStates map[netip.Addr]addrState
	rotation   int // how often addresses were asked for

	lookupDone  chan struct{} // closed when the answer is there; nil: none is awaited
	lookupStart time.Time     // when it was asked for
	lastLookup  time.Time     // when the last lookup ended
	lastSuccess time.Time     // when it last told addresses
	err         error         // of the last lookup
	resultSince time.Time     // when its result was first like the last one's
}

// addrState is what is known of an address.
type addrState struct {
	lastSeen   time.Time // when it was last among those of the name
	lastFailed time.Time // when it last did not answer
}

// New returns a book that asks a resolver; nil is that of this host.
func New(r Resolver, log *slog.Logger) *Cache {
	if r == nil {
		r = systemResolver{}
	}
	c := &Cache{resolver: r, log: log, entries: map[string]*entry{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Pin says which hosts are always to be known, whether anybody connects to them or not. Addresses among them do not count.
func (c *Cache) Pin(hosts []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.entries {
		n.pinned = false
	}
	for _, host := range hosts {
		if _, err := netip.ParseAddr(host); err != nil && host != "" {
			c.entryFor(host).pinned = true
		}
	}
}

// Run asks for the names of Keep again and again, until the context ends. Then it waits until no lookup is under way any more; none
// begins after it.
func (c *Cache) Run(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for ctx.Err() == nil {
		c.refreshPinned()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	c.Close()
}

// Close ends all lookups, and returns when they have ended.
func (c *Cache) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.lookups.Wait()
}

func (c *Cache) refreshPinned() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, n := range c.entries {
		if c.pinnedLookups >= maxPinnedLookups {
			return
		}
		if n.pinned && n.lookupDone == nil && now.Sub(n.lastLookup) >= pinnedRefreshInterval {
			c.pinnedLookups++
			c.startLookup(n, func() { c.pinnedLookups-- })
		}
	}
}

// entryFor returns what is known of a host. mu is held.
func (c *Cache) entryFor(host string) *entry {
	n := c.entries[host]
	if n == nil {
		if len(c.entries) >= maxNames {
			c.evictOldest()
		}
		n = &entry{host: host, addrStates: map[netip.Addr]addrState{}}
		c.entries[host] = n
	}
	n.lastUsed = time.Now()
	return n
}

// evictOldest drops the name that was not used for longest, but none of Keep.
func (c *Cache) evictOldest() {
	var oldest *entry
	for _, n := range c.entries {
		if !n.pinned && (oldest == nil || n.lastUsed.Before(oldest.lastUsed)) {
			oldest = n
		}
	}
	if oldest != nil {
		delete(c.entries, oldest.host)
	}
}

// startLookup looks a name up in the background, unless that is under way; done is called at its end with mu held, as now.
func (c *Cache) startLookup(n *entry, done func()) {
	if n.lookupDone != nil || c.closed {
		return
	}
	n.lookupDone, n.lookupStart = make(chan struct{}), time.Now()
	c.lookups.Go(func() {
		ctx, cancel := context.WithTimeout(c.ctx, lookupTimeout)
		defer cancel()
		addrs, err := c.resolver.LookupNetIP(ctx, "ip", n.host)
		c.mu.Lock()
		if c.ctx.Err() == nil {
			c.recordLookup(n, addrs, err, time.Now())
		}
		close(n.lookupDone)
		n.lookupDone = nil
		if done != nil {
			done()
		}
		lines := c.pendingLogs
		c.pendingLogs = nil
		c.mu.Unlock()
		for _, line := range lines {
			line()
		}
	})
}

// recordLookup notes the answer to a lookup.
func (c *Cache) recordLookup(n *entry, addrs []netip.Addr, err error, now time.Time) {
	if err == nil && len(addrs) == 0 {
		err = &net.DNSError{Err: "no address", Name: n.host, IsNotFound: true}
	}
	n.lastLookup = now
	if err == nil || n.err == nil || isNotFound(err) != isNotFound(n.err) {
		n.resultSince = now
	}
	n.err = err
	c.logFailureChange(n)
	if err == nil {
		n.lastSuccess = now
		n.setAddrs(addrs, now)
		return
	}
	if isNotFound(err) && now.Sub(n.resultSince) >= notFoundGrace && len(n.addrs) > 0 {
		c.queueLog(c.log.Warn, "host name no longer exists; no longer using its last known addresses",
			"name", n.host, "addresses", n.addrs)
		n.addrs = nil
		clear(n.addrStates)
	}
}

func (c *Cache) queueLog(log func(string, ...any), text string, args ...any) {
	c.pendingLogs = append(c.pendingLogs, func() { log(text, args...) })
}

// logFailureChange logs it when the first name cannot be looked up any more, and when all can be again.
func (c *Cache) logFailureChange(n *entry) {
	failing := false
	for _, o := range c.entries {
		failing = failing || o.isFailing()
	}
	if failing == c.failing {
		return
	}
	c.failing = failing
	if failing {
		c.queueLog(c.log.Warn, "DNS lookup failed; using the last known addresses for every name that fails",
			"name", n.host,
			"addresses", n.addrs, "err", n.err)
	} else {
		c.queueLog(c.log.Info, "DNS lookups work again")
	}
}

// isFailing reports whether no name server answers for the name.
func (n *entry) isFailing() bool { return n.err != nil && !isNotFound(n.err) }

// setAddrs takes over the addresses of an answer.
func (n *entry) setAddrs(addrs []netip.Addr, now time.Time) {
	n.addrs = make([]netip.Addr, 0, min(len(addrs), maxAddrsPerName))
	for _, a := range addrs {
		if a = a.Unmap(); !slices.Contains(n.addrs, a) && len(n.addrs) < maxAddrsPerName {
			n.addrs = append(n.addrs, a)
			n.addrStates[a] = addrState{lastSeen: now, lastFailed: n.addrStates[a].lastFailed}
		}
	}
	for a, p := range n.addrStates {
		if now.Sub(p.lastSeen) >= staleAddrGrace {
			delete(n.addrStates, a)
		}
	}
}

// isNotFound reports whether a name server has said that there is no such name.
func isNotFound(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// resolve returns the addresses of a host in the order in which they are to be tried, at least one. It waits for the name server only if
// none are known, or they are old.
func (c *Cache) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, now := c.entryFor(host), time.Now()
	known := len(n.addrs) > 0
	if age := now.Sub(n.lastLookup); n.err != nil && age < retryDelay || n.err == nil && known && age < refreshInterval {
		return n.dialOrder(now)
	}
	c.startLookup(n, nil)
	switch {
	case n.lookupDone == nil: // the book is closed
	case !known:
		c.waitForLookup(ctx, n)
	case n.err == nil && now.Sub(n.lastSuccess) >= 2*refreshInterval:
		limited, cancel := context.WithDeadline(ctx, n.lookupStart.Add(fallbackDelay)) // of a server that is slow, nobody waits again
		defer cancel()
		c.waitForLookup(limited, n)
	}
	if len(n.addrs) == 0 && n.err == nil {
		return nil, &net.DNSError{
			Err:  "timed out waiting for a name server",
			Name: host, IsTimeout: true,
		}
	}
	return n.dialOrder(now)
}

// waitForLookup waits for the answer that is awaited, with mu free in between.
func (c *Cache) waitForLookup(ctx context.Context, n *entry) {
	done := n.lookupDone
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// dialOrder returns the addresses as they are to be tried, or why there are none. Each of those of the preferred family has its turn to be
// the first, the first of the other family comes second, and those that did not answer lately are the last.
func (n *entry) dialOrder(now time.Time) ([]netip.Addr, error) {
	if len(n.addrs) == 0 {
		return nil, n.err
	}
	lead := slices.IndexFunc(n.addrs, func(a netip.Addr) bool { return a.Is4() != n.addrs[0].Is4() })
	if lead < 0 {
		lead = len(n.addrs)
	}
	first := n.rotation % lead
	n.rotation++
	out := slices.Concat(n.addrs[first:lead], n.addrs[:first], n.addrs[lead:])
	if lead > 1 && lead < len(out) {
		other := out[lead]
		out = slices.Insert(slices.Delete(out, lead, lead+1), 1, other)
	}
	failed := func(a netip.Addr) int {
		if p := n.addrStates[a]; !p.lastFailed.IsZero() && now.Sub(p.lastFailed) < failedAddrPenalty {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(out, func(a, c netip.Addr) int { return failed(a) - failed(c) })
	return out, nil
}

// Leads reports whether an address is still one of host:port, so that a connection to it may go on to be used. It does not wait.
func (c *Cache) Leads(addr string, to netip.Addr) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n, now := c.entryFor(host), time.Now()
	if now.Sub(n.lastLookup) >= refreshInterval {
		c.startLookup(n, nil)
	}
	_, known := n.addrStates[to.Unmap()]
	return known || n.lastSuccess.IsZero()
}

// Failure is a name that cannot be looked up.
type Failure struct {
	Host  string
	Addrs []netip.Addr // that are used all the same
	Err   error        // of the last lookup
	Since time.Time
}

// Failures returns the names in use for which no name server answers, by name.
func (c *Cache) Failures() (out []Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, n := range c.entries {
		if n.isFailing() && (n.pinned || now.Sub(n.lastUsed) < 2*pinnedRefreshInterval) {
			out = append(out, Failure{Host: n.host, Addrs: slices.Clone(n.addrs), Err: n.err, Since: n.resultSince})
		}
	}
	slices.SortFunc(out, func(a, c Failure) int { return strings.Compare(a.Host, c.Host) })
	return out
}

// systemResolver is the resolver of this host.
type systemResolver struct{}

// LookupNetIP asks again before it says that a name does not exist: one lookup is several questions, for both families and in each
// search domain, and Go says so even if some of them got no answer.
func (systemResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	r := net.DefaultResolver
	addrs, err := r.LookupNetIP(ctx, network, host)
	if isNotFound(err) {
		strict := &net.Resolver{PreferGo: r.PreferGo, Dial: r.Dial, StrictErrors: true}
		return strict.LookupNetIP(ctx, network, host)
	}
	return addrs, err
}
