// Package dnscache caches the addresses of upstream host names and dials them. A name keeps its
// last addresses while no DNS server responds, and loses them when it no longer exists.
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

	"backhand/agent/internal/process/hostnet"
	"backhand/gossip/pace"
)

// Resolver looks up host names like [*net.Resolver]. It reports a nonexistent name as a
// [*net.DNSError] with IsNotFound set.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

const (
	// refreshInterval is the age at which a dial refreshes an entry in the background. At twice
	// that age, the dial first waits up to fallbackDelay for the result.
	refreshInterval = 5 * time.Second
	fallbackDelay   = 250 * time.Millisecond
	// retryDelay is the minimum time between lookups after one that did not help.
	retryDelay = time.Second
	// lookupTimeout allows for several name servers at the usual 5 s each.
	lookupTimeout = 20 * time.Second
	// pinnedRefreshInterval is how often unused pinned names are refreshed.
	pinnedRefreshInterval = 30 * time.Second
	maxPinnedLookups      = 16
	// staleAddrGrace is how long connections to an address are reused after it last appeared in a
	// response. Some DNS servers return a rotating subset of the addresses.
	staleAddrGrace = 2 * refreshInterval
	// failedAddrPenalty is how long an address is tried last after a failed dial.
	failedAddrPenalty = 10 * time.Second
	// notFoundGrace is how long NXDOMAIN must persist to be trusted. A DNS server that has just
	// started may return it for every name.
	notFoundGrace = 3 * time.Second

	maxNames        = 4096 // the least recently used name is evicted
	maxAddrsPerName = 256
)

// Cache maps host names to addresses. It is safe for concurrent use.
type Cache struct {
	// Network opens the connections of WrapDialer. It may be replaced before the first use.
	Network hostnet.Network

	resolver   Resolver
	searchList func(ctx context.Context, name string) []string // the names to query, in order
	log        *slog.Logger
	ctx        context.Context // parent of all lookups
	cancel     context.CancelFunc
	lookups    sync.WaitGroup
	changed    chan struct{}

	mu            sync.Mutex
	entries       map[string]*entry
	pinnedLookups int      // running lookups started by refreshPinned
	failing       bool     // a lookup failure has been logged
	pendingLogs   []func() // run after releasing mu, since logging may block
	lastVersion   uint64   // see Answer.Version
	closed        bool
}

// entry is the state of one host name. It is guarded by Cache.mu.
type entry struct {
	host         string // starts with srvPrefix for SRV records
	pinned       bool   // see Pin
	lastUsed     time.Time
	lastFollowed time.Time // see Follow
	answer       Answer

	fullName   string       // the name of the search list that last had records
	addrs      []netip.Addr // from the last successful lookup of each family
	addrStates map[netip.Addr]addrState
	rotation   int // round-robin counter

	lookupDone  chan struct{} // closed when the running lookup ends; nil if none
	lookupStart time.Time
	lastLookup  time.Time // when the last lookup ended
	lastSuccess time.Time
	err         error     // from the last lookup
	resultSince time.Time // when lookups began to give this kind of result
}

// addrState is the state of one address of a name.
type addrState struct {
	lastSeen   time.Time // in a DNS response
	lastFailed time.Time // last failed dial
}

// New returns a Cache that uses r, or the system's resolver and search domains if r is nil.
func New(r Resolver, log *slog.Logger) *Cache {
	c := &Cache{resolver: r, log: log, entries: map[string]*entry{}, changed: make(chan struct{}, 1)}
	c.Network = hostnet.System
	c.searchList = func(_ context.Context, name string) []string { return []string{name} }
	if r == nil {
		c.resolver, c.searchList = systemResolver{}, systemSearchList
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Pin sets the hosts that stay resolved even when unused. IP addresses are ignored.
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

// Run refreshes the pinned names until ctx is done, and then closes the cache.
func (c *Cache) Run(ctx context.Context) {
	for ctx.Err() == nil {
		c.refreshPinned()
		pace.Tick(ctx, time.Second)
	}
	c.Close()
}

// Close cancels all lookups and waits for them. No new ones start afterwards.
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
	c.startDueLookups()
}

// startDueLookups refreshes pinned and followed names, a few at a time. The cache's mutex must be
// held.
func (c *Cache) startDueLookups() {
	now := time.Now()
	for _, n := range c.entries {
		if c.pinnedLookups >= maxPinnedLookups || c.closed {
			return
		}
		age := now.Sub(n.lastLookup)
		due := (n.pinned && age >= pinnedRefreshInterval) || (n.isFollowed(now) && age >= refreshInterval)
		if due && n.lookupDone == nil {
			c.pinnedLookups++
			c.startLookup(n, func() {
				c.pinnedLookups--
				c.startDueLookups()
			})
		}
	}
}

// entryFor returns the entry for host, creating it if needed. The cache's mutex must be held.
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

// evictOldest removes the least recently used entry that is not pinned.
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

// startLookup resolves n in the background unless a lookup is running. The cache's mutex must be
// held, and is also held when done is called.
func (c *Cache) startLookup(n *entry, done func()) {
	if n.lookupDone != nil || c.closed {
		return
	}
	n.lookupDone, n.lookupStart = make(chan struct{}), time.Now()
	last := lookupResult{name: n.fullName, addrs: n.addrs}
	c.lookups.Go(func() {
		ctx, cancel := context.WithTimeout(c.ctx, lookupTimeout)
		defer cancel()
		result := c.lookUp(ctx, n.host, last)
		c.mu.Lock()
		if c.ctx.Err() == nil {
			c.recordLookup(n, result, time.Now())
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

// recordLookup applies the result of a lookup to n.
func (c *Cache) recordLookup(n *entry, r lookupResult, now time.Time) {
	err := r.err
	n.lastLookup = now
	if err == nil || n.err == nil || isNotFound(err) != isNotFound(n.err) {
		n.resultSince = now
	}
	n.err = err
	c.logFailureChange(n)
	if r.hasRecords() {
		n.lastSuccess, n.fullName = now, r.name
		n.setAddrs(r.addrs, now)
		c.setAnswer(n, r.services)
		return
	}
	if !isNotFound(err) || now.Sub(n.resultSince) < notFoundGrace {
		return
	}
	if len(n.addrs)+len(n.answer.Services) > 0 {
		c.queueLog(c.log.Warn, "host name no longer exists; no longer using its last known addresses",
			"name", n.host, "addresses", n.addrs)
		n.addrs = nil
		clear(n.addrStates)
	}
	c.setAnswer(n, nil)
}

func (c *Cache) queueLog(log func(string, ...any), text string, args ...any) {
	c.pendingLogs = append(c.pendingLogs, func() { log(text, args...) })
}

// logFailureChange logs when the first name starts failing and when the last one recovers.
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

// isFailing reports whether the last lookup failed for a reason other than NXDOMAIN.
func (n *entry) isFailing() bool { return n.err != nil && !isNotFound(n.err) }

// setAddrs stores the addresses from a DNS response.
func (n *entry) setAddrs(addrs []netip.Addr, now time.Time) {
	n.addrs = make([]netip.Addr, 0, min(len(addrs), maxAddrsPerName))
	for _, a := range addrs {
		a = a.Unmap()
		if !slices.Contains(n.addrs, a) && len(n.addrs) < maxAddrsPerName {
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

// isNotFound reports whether err means that the name does not exist.
func isNotFound(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// resolve returns at least one address for host, in dial order, or an error. It waits for a lookup
// only if the cached addresses are missing or old.
func (c *Cache) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, now := c.entryFor(host), time.Now()
	known := len(n.addrs) > 0
	if age := now.Sub(n.lastLookup); (n.err != nil && age < retryDelay) || (n.err == nil && known && age < refreshInterval) {
		return n.dialOrder(now)
	}
	c.startLookup(n, nil)
	switch {
	case n.lookupDone == nil: // the cache is closed
	case !known:
		c.waitForLookup(ctx, n)
	case n.err == nil && now.Sub(n.lastSuccess) >= 2*refreshInterval:
		// The deadline is per lookup, so later dials do not wait again for a slow server.
		limited, cancel := context.WithDeadline(ctx, n.lookupStart.Add(fallbackDelay))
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

// waitForLookup waits for n's running lookup, releasing the cache's mutex meanwhile.
func (c *Cache) waitForLookup(ctx context.Context, n *entry) {
	done := n.lookupDone
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// dialOrder returns the addresses in the order to try, or the lookup error if there are none. The
// preferred family rotates through first place, the first address of the other family comes second,
// and addresses that failed recently come last.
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

// Leads reports whether the host in addr (host:port) still resolves to the given address, so that a
// connection to it may be reused. It does not block.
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

// Failure describes a name whose lookups fail.
type Failure struct {
	Host  string
	Addrs []netip.Addr // last known addresses, still in use
	Err   error        // from the last lookup
	Since time.Time

	Services []net.SRV // last known SRV records, still in use
}

// Failures returns the names in use whose lookups fail, sorted by name.
func (c *Cache) Failures() (out []Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, n := range c.entries {
		if n.isFailing() && (n.pinned || now.Sub(n.lastUsed) < 2*pinnedRefreshInterval) {
			out = append(out, Failure{
				Host: strings.TrimPrefix(n.host, srvPrefix), Addrs: slices.Clone(n.addrs), Services: n.answer.Services,
				Err: n.err, Since: n.resultSince,
			})
		}
	}
	slices.SortFunc(out, func(a, c Failure) int { return strings.Compare(a.Host, c.Host) })
	return out
}
