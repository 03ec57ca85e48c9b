package outside

import (
	"context"
	"crypto/rand"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// routineInterval is the time between the checks of a name. With many names, it grows to
	// routineTimePerName for each.
	routineInterval, routineTimePerName = 5 * time.Minute, 3 * time.Second
	// A name with a fault is checked again after a quarter of the time since the last change,
	// within these limits. A name with DNS failover always gets the longer one.
	minRecheckDelay, maxRecheckDelay = 5 * time.Second, time.Minute
	recheckDivisor                   = 4
	// confirmationTime is how long a fault must last to be reported. A restart takes less.
	confirmationTime = 10 * time.Second

	// After a burst, at most one check begins per checkSpacing, whatever its reason.
	checkSpacing, checkBurst = time.Second, 20

	lookupTimeout       = 5 * time.Second
	maxAddressesPerName = 16
	maxRemembered       = 64 // addresses that were ours
)

// Zone reads the addresses of one name. It is implemented by dns01.PublicName.
type Zone interface {
	Read(context.Context) ([]netip.Addr, error)
	// IsReachable reports whether a name server responds over the IP version of the address.
	IsReachable(context.Context, netip.Addr) bool
}

// Listed is the result of DNS failover for one of its addresses, which is not probed again.
type Listed struct {
	Response
	Host   string
	IsSelf bool
}

// Config holds the settings that are fixed for a Checker's lifetime.
type Config struct {
	Dial       DialFunc
	LocalAddrs func() []netip.Addr
	// LookUp is the LookupNetIP method of the host's resolver.
	LookUp func(ctx context.Context, network, name string) ([]netip.Addr, error)
	// FindNode returns the name of the live node that has an address, or "".
	FindNode func(netip.Addr) string
	// Listed returns the addresses that DNS failover probes.
	Listed func() map[netip.Addr]Listed
	// Remembered has the addresses from the last call of Remember, before a restart.
	Remembered []netip.Addr
	// Remember stores the published addresses at which agents of this site have responded.
	Remember func([]netip.Addr)
	// RememberedNames and RememberNames do the same for the names that have led to an agent.
	RememberedNames []string
	RememberNames   func([]string)
}

// Settings holds the reloadable settings. Without names, the Checker does nothing.
type Settings struct {
	Names         []string
	FailoverNames []string // DNS failover itself reports their listed addresses
	NewZone       func(name string) Zone
	Port          uint16 // of the main listener
	TLS           bool
	ListensOn80   bool
}

// Checker checks the names of one agent. It is safe for concurrent use.
type Checker struct {
	cfg     Config
	process string
	wake    chan struct{}

	checkMu   component.Mutex // held during a check
	nextCheck time.Time       // see waitForTurn

	port atomic.Uint32 // Settings.Port
	// visitedAt is when another host last connected to that port, by IP version; see node.Nanos.
	visitedAt [2]atomic.Int64

	mu           sync.Mutex
	settings     *Settings
	names        map[string]*nameResult
	ours         []netip.Addr             // oldest first
	silentSince  map[netip.Addr]time.Time // of dead addresses; one response clears them for all names
	changedAt    time.Time                // the last Recheck or new fault
	requestedAt  time.Time                // the last Recheck
	ourNames     []string                 // that have led to an agent
	hasReadDNS   bool
	isDNSBlocked bool // no lookup has succeeded, and the last one timed out
}

// nameResult is the result of the last check of one name.
type nameResult struct {
	zone      Zone
	addresses []address
	err       error // the addresses cannot be read
	// hasVanished is set if the name has no address, although it has led to an agent before.
	hasVanished bool
	hadOurs     bool // in this or an earlier check
	beganAt     time.Time
	dueAt       time.Time
}

type address struct {
	evidence
	host        string // the node's name, if known
	isListed    bool
	isLocal     bool // the probe never left this host
	state       state
	faultySince time.Time // zero without a fault
	checkedAt   time.Time
}

// New returns a Checker without names.
func New(cfg Config) *Checker {
	return &Checker{
		cfg: cfg, process: rand.Text()[:8], wake: make(chan struct{}, 1), settings: &Settings{},
		ours: cfg.Remembered, ourNames: cfg.RememberedNames, silentSince: map[netip.Addr]time.Time{},
	}
}

// Process returns the value for [Response.Process].
func (c *Checker) Process() string { return c.process }

// Configure applies new settings, and checks all names. Results stay until they are replaced.
func (c *Checker) Configure(s Settings) {
	c.mu.Lock()
	names := make(map[string]*nameResult, len(s.Names))
	for _, name := range s.Names {
		names[name] = &nameResult{zone: s.NewZone(name), hadOurs: slices.Contains(c.ourNames, name)}
		if old := c.names[name]; old != nil {
			names[name].addresses, names[name].hadOurs = old.addresses, old.hadOurs
		}
	}
	c.settings, c.names = &s, names
	c.port.Store(uint32(s.Port))
	c.mu.Unlock()
	c.Recheck()
}

// Recheck checks all names as soon as the rate limit allows.
func (c *Checker) Recheck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changedAt = time.Now()
	c.requestedAt = c.changedAt
	for _, r := range c.names {
		if r.dueAt.After(c.changedAt) {
			r.dueAt = c.changedAt
		}
	}
	c.wakeLoop()
}

// wakeLoop tells Run that a name may be due sooner.
func (c *Checker) wakeLoop() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Run checks the names that are due until ctx is done.
func (c *Checker) Run(ctx context.Context) {
	for ctx.Err() == nil {
		name, wait := c.findNext()
		if wait <= 0 {
			c.check(ctx, name)
			continue
		}
		select {
		case <-ctx.Done():
		case <-c.wake:
		case <-time.After(wait):
		}
	}
}

// findNext returns the name that is due first, and the time until then. Among names that are due,
// one with a fault to confirm comes first.
func (c *Checker) findNext() (next string, wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	dueAt := now.Add(routineInterval)
	for _, name := range c.settings.Names {
		r := c.names[name]
		if !r.dueAt.After(now) && slices.ContainsFunc(r.addresses, c.isSuspect) {
			return name, 0
		}
		if r.dueAt.Before(dueAt) {
			next, dueAt = name, r.dueAt
		}
	}
	return next, dueAt.Sub(now)
}

// isFaulty reports whether a has a confirmed fault. c.mu must be held.
func (c *Checker) isFaulty(a address) bool {
	if a.state == stateDead && c.silentSince[a.addr].IsZero() {
		return false
	}
	return !a.faultySince.IsZero() && a.checkedAt.Sub(a.faultySince) >= confirmationTime
}

// isSuspect reports whether a has a fault that is not confirmed. c.mu must be held.
func (c *Checker) isSuspect(a address) bool { return !a.faultySince.IsZero() && !c.isFaulty(a) }

// waitForTurn enforces the rate limit. c.checkMu must be held.
func (c *Checker) waitForTurn(ctx context.Context) bool {
	if earliest := time.Now().Add(-checkBurst * checkSpacing); c.nextCheck.Before(earliest) {
		c.nextCheck = earliest
	}
	c.nextCheck = c.nextCheck.Add(checkSpacing)
	return pace.Sleep(ctx, time.Until(c.nextCheck))
}

// check checks one name and stores the result. ok is false if there is none.
func (c *Checker) check(ctx context.Context, name string) (result nameResult, ok bool) {
	c.checkMu.Lock()
	defer c.checkMu.Unlock()
	c.mu.Lock()
	s, r := c.settings, c.names[name]
	c.mu.Unlock()
	if r == nil || !c.waitForTurn(ctx) {
		return nameResult{}, false
	}
	result = nameResult{zone: r.zone, beganAt: time.Now()}
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	addrs, err := r.zone.Read(lookupCtx)
	cancel()
	result.addresses, result.err = c.contactAll(ctx, s, name, addrs[:min(len(addrs), maxAddressesPerName)]), err
	result.hadOurs = r.hadOurs
	c.addEvidence(ctx, s, &result)
	result.hadOurs = r.hadOurs || slices.ContainsFunc(result.addresses, address.isOurs)
	result.hasVanished = result.hadOurs && err == nil && len(addrs) == 0
	if ctx.Err() != nil {
		return nameResult{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.record(name, r, &result)
	return result, true
}

func (c *Checker) contactAll(ctx context.Context, s *Settings, name string, addrs []netip.Addr) []address {
	all := make([]address, len(addrs))
	listed := c.cfg.Listed()
	local := c.cfg.LocalAddrs()
	var wg sync.WaitGroup
	for i, addr := range addrs {
		a := &all[i]
		a.addr, a.host = addr, c.cfg.FindNode(addr)
		a.sendsBeats = a.host != ""
		if l, ok := listed[addr]; ok {
			a.contact = contact{Response: l.Response, isSelf: l.IsSelf}
			a.host = l.Host
			a.isListed = true
		} else if addr.IsGlobalUnicast() { // a zone's owner must not reach services on loopback
			wg.Go(func() {
				a.contact = c.contactAddress(ctx, s, name, addr)
				a.isLocal = slices.Contains(local, addr)
				a.isSelf = a.isSelf || a.isLocal
			})
		}
	}
	wg.Wait()
	return all
}

// addEvidence adds what the other addresses and earlier checks show, and judges each address.
func (c *Checker) addEvidence(ctx context.Context, s *Settings, r *nameResult) {
	c.mu.Lock()
	var self []netip.Addr
	for _, other := range append(slices.Collect(maps.Values(c.names)), r) {
		for _, a := range other.addresses {
			if a.isSelf {
				self = append(self, a.addr)
			}
		}
	}
	for i := range r.addresses {
		a := &r.addresses[i]
		a.wasOurs = a.isListed || slices.Contains(c.ours, a.addr)
	}
	c.mu.Unlock()
	local, hasOurs := c.cfg.LocalAddrs(), slices.ContainsFunc(r.addresses, address.isOurs)
	hasProxy := slices.ContainsFunc(r.addresses, func(a address) bool { return a.hasCertificate })
	reachesServers := map[bool]bool{} // by Is4
	for i := range r.addresses {
		a := &r.addresses[i]
		is4 := a.addr.Is4()
		a.usesTLS = s.TLS
		a.usesStandardPort = s.Port == httpPort || s.Port == httpsPort
		a.hasOurs = hasOurs
		a.hasMoved = r.hadOurs && !hasOurs && !hasProxy
		a.reachesOthers = slices.ContainsFunc(r.addresses, func(o address) bool {
			return o.addr.Is4() == is4 && o.Kind != Silent && !o.isSelf
		})
		if _, isKnown := reachesServers[is4]; !isKnown && !a.isHTTP() && !a.isSelf && !a.reachesOthers {
			reachesServers[is4] = r.zone.IsReachable(ctx, a.addr)
		}
		a.hasRoute = a.isSelf || a.reachesOthers || reachesServers[is4]
		a.isNotSelf = slices.ContainsFunc(self, func(o netip.Addr) bool { return o.Is4() == is4 }) ||
			((len(self) > 0 || a.hasMoved) && !a.isSelf && HasPublicAddr(local, a.addr))
		var isFault bool
		a.state, isFault = judge(a.evidence)
		a.checkedAt = time.Now()
		if isFault {
			a.faultySince = a.checkedAt
		}
	}
}

// HasPublicAddr reports whether local has a public address of the same IP version as addr. A host
// without one is behind NAT, or lacks that IP version.
func HasPublicAddr(local []netip.Addr, addr netip.Addr) bool {
	return slices.ContainsFunc(local, func(l netip.Addr) bool { return l.Is4() == addr.Is4() && node.IsPublicAddr(l) })
}

// record replaces old with r, and schedules the next check. c.mu must be held.
func (c *Checker) record(name string, old, r *nameResult) {
	now := time.Now()
	wasRechecked := c.changedAt.After(r.beganAt)
	hasFault := r.hasVanished
	for i := range r.addresses {
		a := &r.addresses[i]
		c.continueFault(a, old.addresses)
		if a.faultySince.Equal(a.checkedAt) {
			c.changedAt = now
		}
		hasFault = hasFault || !a.faultySince.IsZero()
	}
	c.hasReadDNS = c.hasReadDNS || r.err == nil
	c.isDNSBlocked = !c.hasReadDNS && time.Since(r.beganAt) >= lookupTimeout
	delay := max(routineInterval, time.Duration(len(c.names))*routineTimePerName)
	switch {
	case wasRechecked:
		delay = 0
	case hasFault:
		delay = min(max(now.Sub(c.changedAt)/recheckDivisor, minRecheckDelay), maxRecheckDelay)
	case slices.Contains(c.settings.FailoverNames, name), r.err != nil && len(old.addresses) > 0:
		delay = maxRecheckDelay
	}
	r.dueAt = now.Add(delay)
	if c.names[name] == old { // or else a reload has replaced it
		c.names[name] = r
	}
	c.updateMemory(r)
	if r.hadOurs && !slices.Contains(c.ourNames, name) {
		c.ourNames = slices.DeleteFunc(append(c.ourNames, name), func(name string) bool { return c.names[name] == nil })
		c.cfg.RememberNames(c.ourNames)
	}
	c.wakeLoop() // the check may have come from TestChallenge
}

// continueFault dates the fault of a back to the first check that found it. c.mu must be held.
func (c *Checker) continueFault(a *address, before []address) {
	if a.state != stateDead {
		delete(c.silentSince, a.addr)
	} else if c.silentSince[a.addr].IsZero() {
		c.silentSince[a.addr] = a.faultySince
	}
	i := slices.IndexFunc(before, func(o address) bool { return o.addr == a.addr && o.state == a.state })
	switch {
	case a.state == stateDead:
		a.faultySince = c.silentSince[a.addr]
	case i >= 0 && !a.faultySince.IsZero() && !before[i].faultySince.IsZero():
		a.faultySince = before[i].faultySince
	}
}

// updateMemory remembers the addresses in r that are ours, and forgets the silence of addresses
// that no name has. c.mu must be held.
func (c *Checker) updateMemory(r *nameResult) {
	for _, a := range r.addresses {
		if a.isOurs() && !slices.Contains(c.ours, a.addr) {
			c.ours = append(c.ours[max(len(c.ours)+1-maxRemembered, 0):], a.addr)
			c.cfg.Remember(c.ours)
		}
	}
	maps.DeleteFunc(c.silentSince, func(addr netip.Addr, _ time.Time) bool {
		for _, other := range c.names {
			if slices.ContainsFunc(other.addresses, func(a address) bool { return a.addr == addr }) {
				return false
			}
		}
		return true
	})
}
