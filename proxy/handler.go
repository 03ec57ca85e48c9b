package proxy

import (
	"context"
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

	"backhand/gossip/node"
	"backhand/proxy/internal/h2c"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/spool"
)

// Config is what a handler keeps for life.
type Config struct {
	Self     node.ID
	Snapshot func() *node.Snapshot // the cluster as it is known now; never nil, nor what it returns

	// Node returns the node with that id, also where the snapshot does not list all; nil if it is not known. A nil Node asks
	// the snapshot.
	Node func(node.ID) *node.Node

	// Accept says from which addresses a hop may be believed. It must also come from the address of the node in whose
	// name it speaks. nil: from none.
	Accept func(netip.Addr) bool
	// Proof signs what we say to other agents in fields, and checks what they say: hops, limits, loads, refusals. nil: there
	// are no keys, and the addresses are all that is gone by.
	Proof Proof
	// LocalAddr returns the address from which other agents are dialled, so that they believe us. Invalid: any. It may
	// change with the site. nil: any.
	LocalAddr func() netip.Addr
	// Dial makes a TCP connection from an address (if it is valid) to host:port. nil: on the network of this host.
	Dial func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)
	// Names knows where members are whose address is a name. nil: Dial does, and a busy connection is used for as long as it lasts.
	Names Names

	// Channel answers the requests with "Backhand-Hop: channel" that come from where a hop might. nil: they are hops that are
	// not believed.
	Channel http.Handler
	// Challenge returns the answer to a challenge of ACME (http-01), which goes before all routes; "" if the request is one like
	// any other. It may be nil.
	Challenge func(host, token string) string

	// Done is called once for each request, when its last byte was passed on or it failed. It may be nil.
	Done func(*Outcome)
	Log  *slog.Logger     // nil: nothing is logged
	Now  func() time.Time // nil: time.Now
	Seed func() uint64    // of each decision's chance; nil: math/rand/v2.Uint64
}

// Handler carries requests, whichever Server they came in by. It starts no goroutine of its own.
type Handler struct {
	cfg             Config
	site            atomic.Pointer[site]
	scratchPool     sync.Pool // of *scratch
	exchangePool    sync.Pool // of *exchange
	pools           *pool.Set
	inFlight        inFlightCounter
	connLimiter     connLimiter
	retriesInFlight atomic.Int64     // requests under way that were handed over again after a failure
	rejectedBy      hop.AuthFailures // nodes that do not believe us
	unsignedFrom    hop.AuthFailures // nodes that do not prove what they say
	limitBackoff    hop.Backoff
	date            headers.DateCache
	spool           spool.Store
	logLimiter      logLimiter
	pseudonym       string // in Via fields
	via10           []byte // what we add to Via, by the version in which a message came
	via11           []byte
	via20           []byte
	hedging         hedgeState
	classes         requestClasses
}

// New returns a handler.
func New(cfg Config, s *Site) *Handler {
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
	h := &Handler{cfg: cfg, pseudonym: headers.Pseudonym(cfg.Self)}
	if cfg.Node == nil {
		h.cfg.Node = func(id node.ID) *node.Node { return h.cfg.Snapshot().Node(id) }
	}
	h.limitBackoff.Epoch, h.hedging.epoch = cfg.Now(), cfg.Now()
	h.inFlight.zero = make(chan struct{}, 1)
	h.scratchPool.New = newScratch
	h.exchangePool.New = func() any { return new(exchange) }
	h.via10, h.via11, h.via20 = []byte("1.0 "+h.pseudonym), []byte("1.1 "+h.pseudonym), []byte("2.0 "+h.pseudonym)
	h.pools = pool.NewSet(pool.Config{
		Dial: cfg.Dial, Names: cfg.Names, LocalAddr: cfg.LocalAddr, Now: cfg.Now,
		Streams: func(p *pool.Pool) pool.Streams { return h2c.NewClient(p, h.cfg.Now) },
	})
	h.SetSite(s)
	return h
}

// SetSite replaces the site. Requests under way keep theirs, and connections to members are kept as far as they are
// made in the same way.
func (h *Handler) SetSite(s *Site) {
	next := newSite(s)
	next.access = newAccessState(s, h.site.Load(), h.cfg.Now())
	h.site.Swap(next).pruneRetainedFarms(h.cfg.Snapshot())
}

// inFlightCounter counts requests under way, and lets one wait until there are none. Counting takes no lock.
type inFlightCounter struct {
	n    atomic.Int64
	zero chan struct{} // holds a token if n may have come to 0 since somebody looked; capacity 1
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

// wait returns when there was an instant with nothing under way.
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

// InFlight returns how many requests are under way, upgraded connections included, the status page not.
func (h *Handler) InFlight() int { return int(h.inFlight.n.Load()) }

// Drain waits until no request is under way, upgraded connections included, or until ctx ends; then the error says how
// many there still are. The caller sees to it that no new ones come. Idle connections to members are closed.
//
// The status page is not among the requests that Drain waits for: it may stay open for ever.
func (h *Handler) Drain(ctx context.Context) error {
	err := h.inFlight.wait(ctx)
	h.pools.CloseIdle()
	return err
}

// Finding is a problem that keeps a route's rules from working as intended.
type Finding struct {
	Kind   string // one of FindingKinds
	Text   string // the problem, followed by Remedy
	Since  time.Time
	Remedy string // how to fix the problem
}

func newFinding(kind, problem, remedy string, since time.Time) Finding {
	return Finding{Kind: kind, Text: problem + "; " + remedy, Since: since, Remedy: remedy}
}

const (
	findingRate   = "rate"
	findingUsers  = "users"
	findingBuffer = "buffer"
)

// FindingKinds returns the kinds that findings have.
func FindingKinds() []string { return []string{findingRate, findingUsers, findingBuffer} }

// Findings returns those that hold now.
func (h *Handler) Findings() (out []Finding) {
	g, now := &h.site.Load().access, h.cfg.Now()
	if addr, since, ok := g.proxyDetector.Found(now); ok {
		problem := fmt.Sprintf("most rate-limited requests come from %v, which sends X-Forwarded-For, "+
			"so all of its clients share one limit", addr)
		const remedy = "if it is your proxy, add it to proxy.trusted_proxies"
		out = append(out, newFinding(findingRate, problem, remedy, since))
	}
	for _, path := range slices.Sorted(maps.Keys(g.users)) {
		if err := g.users[path].Err(now); err != nil {
			problem := fmt.Sprintf("users in %s cannot log in: %v", path, err)
			out = append(out, newFinding(findingUsers, problem, "fix the password file", time.Time{}))
		}
	}
	return append(out, h.bufferFindings()...)
}

// A message that clients can trigger is logged at most logBurst times per logPeriod.
const (
	logBurst  = 10
	logPeriod = 10 * time.Second
)

// logLimiter rate-limits each log message separately. The zero value is ready to use.
type logLimiter struct {
	mu      sync.Mutex
	windows map[string]logWindow // by message
}

type logWindow struct {
	start time.Time
	count int
}

// allow reports whether msg may be logged now, and how often it was suppressed since the last time.
func (l *logLimiter) allow(msg string, now time.Time) (ok bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.windows == nil {
		l.windows = map[string]logWindow{}
	}
	w := l.windows[msg]
	if now.Sub(w.start) >= logPeriod {
		w, suppressed = logWindow{start: now}, max(w.count-logBurst, 0)
	}
	w.count++
	l.windows[msg] = w
	return w.count <= logBurst, suppressed
}

// logLimited logs an event that network input can trigger at any rate. msg must be a constant.
func (h *Handler) logLimited(level slog.Level, msg string, args ...any) {
	ctx := context.Background()
	if !h.cfg.Log.Enabled(ctx, level) {
		return
	}
	ok, suppressed := h.logLimiter.allow(msg, h.cfg.Now())
	if suppressed > 0 {
		args = append(args, "suppressed", suppressed)
	}
	if ok {
		h.cfg.Log.Log(ctx, level, msg, args...)
	}
}
