package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/pagekey"
	"backhand/proxy/internal/codec/h2c"
	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/detect/handshake"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/detect/overload"
	"backhand/proxy/internal/detect/redirectloop"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/memory"
	"backhand/proxy/internal/message/spool"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/rate"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
)

// Config holds the settings of a Proxy that a reload does not change.
type Config struct {
	Self     node.ID
	Snapshot func() *node.Snapshot // returns the current cluster state, never nil; required

	// Node returns the node with an ID, even if the snapshot omits it, or nil if it is unknown. If
	// Node is nil, the snapshot is used.
	Node func(node.ID) *node.Node

	// Accept reports whether hops are allowed from an address, which must also be the sending
	// node's. If it is nil, no hops are accepted.
	Accept func(netip.Addr) bool
	// Proof signs and verifies hop headers. If it is nil, agents are trusted by address alone.
	Proof Proof
	// LocalAddr returns the source address for dialing other agents, so that they trust the hop. It
	// may change on reload. nil or an invalid address means any.
	LocalAddr func() netip.Addr
	// Dial opens a TCP connection to host:port, from the given address if valid. It may be nil.
	Dial func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)
	// Names resolves members' host names. If it is nil, Dial does, and a busy connection stays in
	// use when the name changes.
	Names Names

	// Channel handles requests with "Backhand-Hop: channel" from addresses that Accept allows. If
	// it is nil, they are rejected as untrusted hops.
	Channel http.Handler
	// Challenge returns the response to an ACME http-01 challenge, which precedes all routes, or ""
	// to route the request normally. It may be nil.
	Challenge func(host, token string) string

	// UsualTime returns the usual time of a page, or 0 if it has none. It may be nil.
	UsualTime func(pagekey.Key) time.Duration

	// Done is called once per request, after its last byte or its failure. It may be nil.
	Done func(*Outcome)
	Log  *slog.Logger     // nil: nothing is logged
	Now  func() time.Time // nil: time.Now
	Seed func() uint64    // seeds each decision; nil: math/rand/v2.Uint64
}

// Proxy proxies the requests of any number of Servers. Its only background goroutines are
// requests for copies, which count as in flight.
type Proxy struct {
	cfg             Config
	site            atomic.Pointer[site]
	bans            atomic.Pointer[filter.Rule]  // nil without bans
	maintenance     atomic.Pointer[Maintenance]  // nil while all sites are open
	agentClientTLS  atomic.Pointer[ConnSettings] // see SetAgentTLS
	agentServerTLS  atomic.Pointer[tls.Config]
	releaseObserver atomic.Pointer[ReleaseObserver] // nil outside deployments
	restarting      atomic.Pointer[[]string]        // see SetRestarting; nil for none
	scratchPool     sync.Pool                       // of *decisionScratch
	exchangePool    sync.Pool                       // of *exchange
	pools           *pool.Set
	inFlight        inFlightCounter
	tunnels         atomic.Int64 // included in inFlight
	tunnelFlowAt    atomic.Int64 // see tunnel.recordRead
	idleEvents      atomic.Int64 // event streams, included in inFlight
	fetches         atomic.Int64 // for copies, likewise
	connLimiter     connLimiter
	memory          *memory.Budget
	retriesInFlight atomic.Int64
	rejectedBy      hop.AuthFailures // nodes that reject our hops
	unsignedFrom    hop.AuthFailures // nodes whose responses fail authentication
	date            headers.DateCache
	spool           spool.Store
	logThrottles    sync.Map // a *pace.Throttle by message
	pseudonym       string   // this node's name in Via headers
	via10           []byte   // Via values, by the HTTP version of the message
	via11           []byte
	via20           []byte
	hedging         hedgeState
	endpoints       endpointCache
	callers         callers

	lastEviction      atomic.Pointer[eviction]
	rates             *rate.Table
	shortages         shortageLog
	challengeAttempts *rate.Limiter // see retryChallenge
	redirectLoops     redirectloop.Detector
	handshakes        handshake.Monitor
	tunnel            tunnelDetector
	serviceFailures   serviceFailures
	dispatchers       filter.Shared
	dispatchProblems  dispatchProblems
	hangs             hang.Detector
	open              openRequests
	overloads         overload.Tracker
	clients           *overload.History
	copies            *copies.Store
}

// New returns a handler.
func New(cfg Config, s *Settings) *Proxy {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.LocalAddr == nil {
		cfg.LocalAddr = func() netip.Addr { return netip.Addr{} }
	}
	if cfg.Seed == nil {
		cfg.Seed = rand.Uint64
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	h := &Proxy{cfg: cfg, pseudonym: headers.Pseudonym(cfg.Self), memory: memory.NewBudget(0)}
	if cfg.Node == nil {
		h.cfg.Node = func(id node.ID) *node.Node { return h.cfg.Snapshot().Node(id) }
	}
	h.hedging.epoch, h.clients = cfg.Now(), new(overload.History)
	h.rates = rate.NewTable(&h.memory.Rates, cfg.Now())
	h.challengeAttempts = h.rates.NewLimiter("acme", challengeAttemptInterval, challengeAttemptBurst)
	h.initDispatchers()
	h.copies = copies.NewStore(copies.Options{
		Memory: h.memory, Now: cfg.Now, Start: h.startFetch, Farm: h.describeFarmByName, Locate: h.locateURL, IsNamed: h.isNamedPage, Keep: h.findKeep,
	})
	h.inFlight.zero = make(chan struct{}, 1)
	h.scratchPool.New = newScratch
	h.exchangePool.New = func() any { return new(exchange) }
	h.via10 = []byte("1.0 " + h.pseudonym)
	h.via11 = []byte("1.1 " + h.pseudonym)
	h.via20 = []byte("2.0 " + h.pseudonym)
	h.pools = pool.NewSet(pool.Config{
		Dial: cfg.Dial, Resolver: cfg.Names, LocalAddr: cfg.LocalAddr, Now: cfg.Now,
		Streams: func(p *pool.Pool) pool.StreamTransport { return h2c.NewClient(p, h.cfg.Now) },
		OnWorkerLimit: func(addr string, period time.Duration) {
			h.logLimited(slog.LevelInfo, "turned keep-alive off for a server, because open connections held all of its workers",
				"server", addr, "for", period)
		},
	})
	h.SetSite(s)
	return h
}

// SetSite applies a new configuration. Requests in flight keep the old one. Connections to members
// are kept if their settings are unchanged.
func (h *Proxy) SetSite(s *Settings) {
	next := newSite(s)
	next.shared = newFilterSite(s, h.site.Load(), h.rates, h.cfg.Now())
	h.site.Swap(next).pruneRetainedFarms(h.cfg.Snapshot())
	h.copies.ApplyRoutes()
}

// inFlightCounter counts requests without locking, and supports waiting for zero.
type inFlightCounter struct {
	n    atomic.Int64
	zero chan struct{} // capacity 1; signals that n may have reached 0
}

func (f *inFlightCounter) begin() { f.n.Add(1) }

func (f *inFlightCounter) end() {
	if f.n.Add(-1) == 0 {
		f.signal()
	}
}

func (f *inFlightCounter) signal() {
	select {
	case f.zero <- struct{}{}:
	default:
	}
}

// wait returns once the count has been zero.
func (f *inFlightCounter) wait(ctx context.Context) error {
	for f.n.Load() != 0 {
		select {
		case <-f.zero:
		case <-ctx.Done():
			return fmt.Errorf("%d requests are still in flight: %w", f.n.Load(), ctx.Err())
		}
	}
	f.signal() // others may be waiting too
	return nil
}

// InFlight returns the number of requests in flight, including tunnels but not the status page.
// A request remains in flight while the rest of its upload is discarded.
func (h *Proxy) InFlight() int { return int(h.inFlight.n.Load()) }

// Tunnels returns how many of the requests in flight are upgraded connections, such as WebSockets.
func (h *Proxy) Tunnels() int { return int(h.tunnels.Load()) }

// IdleEventStreams returns how many of them are event streams without a steady flow of data.
func (h *Proxy) IdleEventStreams() int { return int(h.idleEvents.Load()) }

// HasOnlyIdleStreams reports whether clients have requests in flight, and all are tunnels or event
// streams without a steady flow of data.
func (h *Proxy) HasOnlyIdleStreams() bool {
	streams := int(h.tunnels.Load() + h.idleEvents.Load())
	isFlowing := h.cfg.Now().Sub(time.UnixMilli(h.tunnelFlowAt.Load())) <= 2*maxFlowGap
	return streams > 0 && streams >= h.InFlight()-int(h.fetches.Load()) && !isFlowing
}

// Drain waits until InFlight is zero or ctx ends, and then closes idle connections to members. The
// error says how many requests remain. The caller must stop new requests. Drain does not wait for
// the status page, which may stay open indefinitely.
func (h *Proxy) Drain(ctx context.Context) error {
	h.copies.CancelFetches()
	err := h.inFlight.wait(ctx)
	h.pools.CloseIdle()
	return err
}

// Findings returns the current findings.
func (h *Proxy) Findings() (out []finding.Finding) {
	g, now := h.site.Load().shared, h.cfg.Now()
	if addr, since, ok := g.ProxyDetector.Detected(now); ok {
		problem := fmt.Sprintf("most rate-limited requests come from %v, which sends X-Forwarded-For, "+
			"so all of its clients share one limit", addr)
		const remedy = "if it is your proxy, add it to proxy.trusted_proxies"
		out = append(out, finding.New(finding.Rate, problem, remedy, since))
	}
	for _, path := range slices.Sorted(maps.Keys(g.Users)) {
		if err := g.Users[path].Err(now); err != nil {
			problem := fmt.Sprintf("users in %s cannot log in: %v", path, err)
			out = append(out, finding.New(finding.Users, problem, "fix the password file", time.Time{}))
		}
	}
	return slices.Concat(out, h.bufferFindings(), h.redirectLoopFindings(), h.evictionFindings(),
		h.serviceFailures.findings(now), h.shortageFindings(now), h.dispatchFindings(now), h.handshakeFindings(now),
		h.overloadFindings(now), h.tunnelFindings(now), h.sitemapFindings())
}

// A message that clients can trigger is logged at most logBurst times per logPeriod.
const (
	logBurst  = 10
	logPeriod = 10 * time.Second
)

// logLimited logs an event that network input can trigger at any rate. msg must be a constant.
func (h *Proxy) logLimited(level slog.Level, msg string, args ...any) {
	ctx := context.Background()
	if !h.cfg.Log.Enabled(ctx, level) {
		return
	}
	throttle, _ := h.logThrottles.LoadOrStore(msg, new(pace.Throttle))
	ok, suppressed := throttle.(*pace.Throttle).Allow(h.cfg.Now(), logBurst, logPeriod)
	if suppressed > 0 {
		args = append(args, "suppressed", suppressed)
	}
	if ok {
		h.cfg.Log.Log(ctx, level, msg, args...)
	}
}
