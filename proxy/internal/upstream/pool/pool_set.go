// Package pool dials and reuses connections to members. Each destination has a pool with a
// connection limit and a wait queue. The package also detects dead hosts, DNS changes and servers
// whose workers are held by idle connections, and pins connections to clients that use
// connection-based authentication such as NTLM. It does not handle requests.
//
// A [Conn] from [Pool.TakeIdle] or [Pool.Open] must be passed to one of [Conn.Release],
// [Conn.ReleaseUnused], [Conn.Drop] and [PinnedConns.Put].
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

// Destination is the key of a pool: an address and how to connect to it.
type Destination struct {
	Addr string // host:port; names stay unresolved so that DNS changes are noticed
	Via  string // host:port to dial instead of Addr, which still names the server; may be ""
	TLS  bool
	H2C  bool   // cleartext HTTP/2
	Kind uint8  // ToAgent, ToOrigin, ToPhysical or ToAnnounced
	Farm string // the farm whose options apply; "" for agents
}

// DialAddr returns the host:port to connect to.
func (d *Destination) DialAddr() string { return cmp.Or(d.Via, d.Addr) }

// SetScheme sets the protocol from the URL scheme of a member's address.
func (d *Destination) SetScheme(scheme string) { d.TLS, d.H2C = scheme == "https", scheme == "h2c" }

// The kinds of a destination.
const (
	ToAgent uint8 = iota + 1
	ToOrigin
	ToPhysical
	ToAnnounced // a web server whose agent only announces
)

// Options holds a farm's connection options. It must mirror proxy.ConnSettings, for pointer conversion.
type Options struct {
	TLS           *tls.Config
	ProxyProtocol int
	Conns         int
	Queue, Idle   time.Duration // a negative Idle turns keep-alive off
}

const (
	DefaultQueueTimeout = time.Second
	DefaultIdleTimeout  = 4 * time.Second // below common keep-alive timeouts, such as Apache's 5 s
)

// agentIdleTimeout applies to connections to other agents. It is below proxy.DefaultKeepAlive.
const agentIdleTimeout = 30 * time.Second

const (
	minSweepInterval = 250 * time.Millisecond
	UnusedPoolTTL    = time.Minute // time after which an empty, unused pool is removed
)

// Config is the configuration shared by all pools of a Set.
type Config struct {
	Dial      dialFunc                    // nil means DialTCP
	Resolver  Resolver                    // nil leaves name resolution to Dial
	LocalAddr func() netip.Addr           // source address to agents; nil or invalid means any
	Now       func() time.Time            // nil means time.Now
	Streams   func(*Pool) StreamTransport // creates the transport for an HTTP/2 destination

	// OnWorkerLimit is called when keep-alive to a server is turned off for a period, because open
	// connections held all of its workers. It may be nil.
	OnWorkerLimit func(addr string, period time.Duration)
}

// Set holds one pool per destination. Pools survive reloads. A single timer closes expired idle
// connections; it runs while there are pools, until CloseIdle.
type Set struct {
	Config    Config
	byDest    atomic.Pointer[map[Destination]*Pool] // copy-on-write; replaced under mu
	deadHosts deadHostDetector
	nextSweep atomic.Int64  // when timer fires (see node.Nanos); MaxInt64 means never
	dialClock atomic.Uint64 // advances at the start and end of each dial, to order them

	mu       sync.Mutex // lock before any Pool.mu or server.mu
	timer    *time.Timer
	prunedAt time.Time          // when unused pools were last pruned
	servers  map[string]*server // by remote address
}

// NewSet returns an empty Set.
func NewSet(cfg Config) *Set {
	if cfg.LocalAddr == nil {
		cfg.LocalAddr = func() netip.Addr { return netip.Addr{} }
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Dial == nil {
		cfg.Dial = DialTCP
	}
	ps := &Set{Config: cfg, prunedAt: cfg.Now(), servers: map[string]*server{}}
	ps.byDest.Store(&map[Destination]*Pool{})
	ps.nextSweep.Store(math.MaxInt64)
	return ps
}

// PoolFor returns the pool for d, for immediate use, creating it if needed. It applies r, the
// connect timeout and, for agents, the current local address. r must not be modified afterwards.
func (ps *Set) PoolFor(d Destination, r *Options, connect time.Duration) *Pool {
	p := (*ps.byDest.Load())[d]
	if p == nil {
		p = ps.add(d)
	}
	if !p.recentlyUsed.Load() {
		p.recentlyUsed.Store(true)
	}
	var from netip.Addr
	if d.Kind == ToAgent || d.Kind == ToAnnounced {
		from = ps.Config.LocalAddr()
	}
	if s := p.settings.Load(); s.options != r || s.ConnectTimeout != connect || s.localAddr != from {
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
	ps.scheduleSweep(ps.Config.Now().Add(UnusedPoolTTL))
	return p
}

// scheduleSweep arranges for a sweep at due or earlier.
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

func (ps *Set) sweep() {
	ps.mu.Lock()
	ps.nextSweep.Store(math.MaxInt64) // first, so that a newly idle connection restarts the timer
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

// pruneUnusedPools removes pools that are empty and were not requested since the last pruning. It
// returns when to prune next, or zero if no pools or servers remain.
func (ps *Set) pruneUnusedPools(now time.Time) time.Time {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	all := *ps.byDest.Load()
	if now.Sub(ps.prunedAt) >= UnusedPoolTTL {
		ps.prunedAt = now
		all = maps.Clone(all)
		maps.DeleteFunc(all, func(_ Destination, p *Pool) bool { return p.retireIfUnused() })
		ps.byDest.Store(&all)
		maps.DeleteFunc(ps.servers, func(_ string, s *server) bool { return s.forgetRemovedPools(all, now) })
	}
	if len(all) == 0 && len(ps.servers) == 0 {
		return time.Time{}
	}
	return ps.prunedAt.Add(UnusedPoolTTL)
}

// CloseIdle closes all idle connections and stops the timer until a connection or pool is added.
func (ps *Set) CloseIdle() {
	ps.mu.Lock()
	ps.nextSweep.Store(math.MaxInt64)
	if ps.timer != nil {
		ps.timer.Stop()
	}
	for _, s := range ps.servers {
		s.stopProbing()
	}
	ps.mu.Unlock()
	for _, p := range *ps.byDest.Load() {
		p.CloseIdle()
	}
}

// Stats holds one pool's counters. Open includes idle connections and dials in progress.
type Stats struct {
	Destination
	Open, Idle, Waiting int
}

// Stats returns the counters of all pools, sorted by farm and address.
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

// Settings is an immutable snapshot of a pool's effective settings.
type Settings struct {
	options        *Options // the options from which the settings derive
	ConnectTimeout time.Duration
	localAddr      netip.Addr // source address; set only for pools to nodes

	maxConns                  int
	QueueTimeout, IdleTimeout time.Duration
	tlsConfig                 *tls.Config // nil for cleartext
	forwardsSNI               bool        // send the client's TLS server name
}

func (d Destination) newSettings(r *Options, connect time.Duration, from netip.Addr, old *Settings) *Settings {
	idle := DefaultIdleTimeout
	if d.Kind == ToAgent {
		idle = agentIdleTimeout
	}
	s := &Settings{
		options: r, ConnectTimeout: connect, localAddr: from,
		maxConns: cmp.Or(r.Conns, math.MaxInt), QueueTimeout: cmp.Or(r.Queue, DefaultQueueTimeout), IdleTimeout: cmp.Or(r.Idle, idle),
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

// canReuse reports whether c may be shared between clients under these settings.
func (s *Settings) canReuse(c *Conn) bool {
	return s.IdleTimeout >= 0 && !c.sentProxyHeader && s.options.ProxyProtocol == 0 &&
		c.tlsConfig == s.options.TLS && c.localAddr == s.localAddr
}

// CloseIdleOnEMFILE reports whether err is EMFILE, and if so closes all pools' idle connections.
func (ps *Set) CloseIdleOnEMFILE(err error) bool {
	if !errors.Is(err, syscall.EMFILE) {
		return false
	}
	for _, p := range *ps.byDest.Load() {
		p.CloseIdle()
	}
	return true
}
