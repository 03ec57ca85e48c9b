// Package pool makes and keeps connections to members: by destination, capped, with a queue. It finds out which hosts are gone
// (silence.go) and which names have moved (names.go), and keeps connections for clients that have logged in over them (ties.go). It
// knows nothing of requests.
//
// Who has a [Conn], from [Pool.Take] or [Pool.Open], ends with one of [Conn.Give], [Conn.GiveUnused], [Conn.Drop] and [Ties.Keep].
package pool

import (
	"cmp"
	"crypto/tls"
	"errors"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/gossip/node"
)

// Destination is where a connection leads and how it is made: the key of a pool.
type Destination struct {
	Addr string // host:port. A name stays one, so that a change of its addresses is seen (names.go)
	TLS  bool
	H2C  bool   // HTTP/2 is spoken, in plain text
	Kind uint8  // ToAgent, ToOrigin or ToPhysical
	Farm string // whose Reach holds; "" for agents
}

// Speaks says in what a member is spoken to, by the scheme of its address.
func (d *Destination) Speaks(scheme string) { d.TLS, d.H2C = scheme == "https", scheme == "h2c" }

// The kinds of a destination.
const (
	ToAgent uint8 = iota + 1
	ToOrigin
	ToPhysical
)

// Reach is proxy.Reach, field by field, so that a pointer to one is a pointer to the other.
type Reach struct {
	TLS           *tls.Config
	ProxyProtocol int
	Conns         int
	Queue, Idle   time.Duration
}

// The defaults of a Reach.
const (
	DefaultQueue = time.Second
	DefaultIdle  = 4 * time.Second // shorter than the other end keeps a connection: Apache does for 5 s
)

// agentIdleTimeout is for how long an unused connection to another agent is kept: shorter than its DefaultKeepAlive.
const agentIdleTimeout = 30 * time.Second

const (
	minSweepInterval = 250 * time.Millisecond // at least, between two sweeps
	ForgetAfter      = time.Minute            // after which a pool that is empty and not asked for is forgotten
)

// Config is what all pools have in common.
type Config struct {
	Dial      dialFunc            // nil: on the network of this host
	Names     Names               // nil: those that Dial knows
	LocalAddr func() netip.Addr   // from which agents are dialled; invalid or nil: any
	Now       func() time.Time    // nil: time.Now
	Streams   func(*Pool) Streams // for destinations that speak HTTP/2
}

// Set holds the connections to members, by destination. They outlive reloads. One timer closes what was idle for too
// long; it runs while there are pools, until CloseIdle.
type Set struct {
	Config    Config
	byDest    atomic.Pointer[map[Destination]*Pool] // does not change; replaced under mu
	deadHosts deadHostDetector
	nextSweep atomic.Int64 // when the timer fires, see node.Nanos; MaxInt64: never

	mu       sync.Mutex // to be locked before that of a pool
	timer    *time.Timer
	prunedAt time.Time // when empty pools were last looked for
}

// NewSet returns one without pools.
func NewSet(cfg Config) *Set {
	if cfg.LocalAddr == nil {
		cfg.LocalAddr = func() netip.Addr { return netip.Addr{} }
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	ps := &Set{Config: cfg, prunedAt: cfg.Now()}
	ps.byDest.Store(&map[Destination]*Pool{})
	ps.nextSweep.Store(math.MaxInt64)
	return ps
}

// At returns the pool of a destination, to be used now. What r and connect say holds from now on; neither does r change
// later. Pools to agents go by our own address, too.
func (ps *Set) At(d Destination, r *Reach, connect time.Duration) *Pool {
	p := (*ps.byDest.Load())[d]
	if p == nil {
		p = ps.add(d)
	}
	if !p.recentlyUsed.Load() {
		p.recentlyUsed.Store(true)
	}
	var from netip.Addr
	if d.Kind == ToAgent {
		from = ps.Config.LocalAddr()
	}
	if s := p.settings.Load(); s.options != r || s.Connect != connect || s.localAddr != from {
		p.updateSettings(r, connect, from)
	}
	return p
}

func (ps *Set) add(d Destination) *Pool {
	ps.mu.Lock()
	old := *ps.byDest.Load()
	p := old[d]
	if p == nil {
		p = &Pool{Destination: d, set: ps}
		if d.H2C {
			p.streams = ps.Config.Streams(p)
		}
		p.recentlyUsed.Store(true)
		p.settings.Store(&Settings{})
		m := maps.Clone(old)
		m[d] = p
		ps.byDest.Store(&m)
	}
	ps.mu.Unlock()
	ps.scheduleSweep(ps.Config.Now().Add(ForgetAfter))
	return p
}

// scheduleSweep has a sweep made at that time, or before.
func (ps *Set) scheduleSweep(due time.Time) {
	at := node.Nanos(due)
	if at >= ps.nextSweep.Load() {
		return
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if at >= ps.nextSweep.Load() {
		return
	}
	ps.nextSweep.Store(at)
	wait := max(due.Sub(ps.Config.Now()), minSweepInterval)
	if ps.timer == nil {
		ps.timer = time.AfterFunc(wait, ps.sweep)
	} else {
		ps.timer.Reset(wait)
	}
}

// sweep closes connections that were idle for too long, and forgets empty pools.
func (ps *Set) sweep() {
	ps.mu.Lock()
	ps.nextSweep.Store(math.MaxInt64) // first, so that what becomes idle behind our back sets the timer again
	ps.mu.Unlock()
	now := ps.Config.Now()
	for _, p := range *ps.byDest.Load() {
		if due := p.closeExpired(now); !due.IsZero() {
			ps.scheduleSweep(due)
		}
	}
	if due := ps.pruneUnusedPools(now); !due.IsZero() {
		ps.scheduleSweep(due)
	}
}

// pruneUnusedPools drops pools that are empty and were not asked for since the last time. It returns when to look again; zero if
// there are none left.
func (ps *Set) pruneUnusedPools(now time.Time) time.Time {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	all := *ps.byDest.Load()
	if now.Sub(ps.prunedAt) >= ForgetAfter {
		ps.prunedAt = now
		all = maps.Clone(all)
		maps.DeleteFunc(all, func(_ Destination, p *Pool) bool { return p.retireIfUnused() })
		ps.byDest.Store(&all)
	}
	if len(all) == 0 {
		return time.Time{}
	}
	return ps.prunedAt.Add(ForgetAfter)
}

// CloseIdle closes all idle connections and stops the timer, until there is another connection or pool.
func (ps *Set) CloseIdle() {
	ps.mu.Lock()
	ps.nextSweep.Store(math.MaxInt64)
	if ps.timer != nil {
		ps.timer.Stop()
	}
	ps.mu.Unlock()
	for _, p := range *ps.byDest.Load() {
		p.CloseIdle()
	}
}

// Stats are the numbers of one pool. Idle connections are open ones, and so are those that are being made.
type Stats struct {
	Destination
	Open, Idle, Waiting int
}

// Stats returns the numbers of all pools, by farm and address.
func (ps *Set) Stats() []Stats {
	var list []Stats
	for _, p := range *ps.byDest.Load() {
		list = append(list, p.stats())
	}
	slices.SortFunc(list, func(a, b Stats) int {
		return cmp.Or(strings.Compare(a.Farm, b.Farm), strings.Compare(a.Addr, b.Addr), cmp.Compare(a.Kind, b.Kind))
	})
	return list
}

// Settings are what holds for a pool now. They do not change.
type Settings struct {
	options   *Reach // what they were made of
	Connect   time.Duration
	localAddr netip.Addr // of agents' pools: our own address

	maxConns    int
	Queue, Idle time.Duration
	tlsConfig   *tls.Config // with which TLS is begun; nil: plain text
	forwardsSNI bool        // it has no name of its own in TLS, so that clients' names are asked for
}

func (d Destination) newSettings(r *Reach, connect time.Duration, from netip.Addr, old *Settings) *Settings {
	idle := DefaultIdle
	if d.Kind == ToAgent {
		idle = agentIdleTimeout
	}
	s := &Settings{
		options: r, Connect: connect, localAddr: from,
		maxConns: cmp.Or(r.Conns, math.MaxInt), Queue: cmp.Or(r.Queue, DefaultQueue), Idle: cmp.Or(r.Idle, idle),
	}
	switch {
	case !d.TLS:
	case old.tlsConfig != nil && old.options.TLS == r.TLS:
		s.tlsConfig = old.tlsConfig
	default:
		s.tlsConfig = newTLSConfig(r.TLS, d.Addr)
	}
	s.forwardsSNI = d.TLS && hasIPHost(d.Addr) && (r.TLS == nil || r.TLS.ServerName == "")
	return s
}

// canReuse reports whether a connection may be used, or used again.
func (s *Settings) canReuse(c *Conn) bool {
	return !c.sentProxyHeader && s.options.ProxyProtocol == 0 && c.tlsConfig == s.options.TLS && c.localAddr == s.localAddr
}

// FreeFiles closes the idle connections to all members if the error is that no file is left, and reports whether it is.
func (ps *Set) FreeFiles(err error) bool {
	if !errors.Is(err, syscall.EMFILE) {
		return false
	}
	for _, p := range *ps.byDest.Load() {
		p.CloseIdle()
	}
	return true
}
