package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/wire"
)

// Config configures a [Gossiper].
type Config struct {
	// Cluster is the cluster name, to which every beat is bound. Required.
	Cluster string
	// ID identifies this node and is required. Boot must increase with every start of the agent.
	ID   node.ID
	Boot uint64
	// Raise is called if another agent has the same ID and a higher boot number, which makes peers
	// reject our beats: at most once a minute, and when that agent disappears. It is also called,
	// at most once a minute, if a peer remembers later beats than ours. It returns a new boot
	// number, which it must persist, or 0 to keep the current one. Optional.
	Raise func(heard uint64) uint64
	// Interval is the time between beats, from 100 ms to 60 s; the default is 1 s. Shorter
	// intervals give fresher metrics and more traffic. Each beat is jittered by up to 10% so that
	// nodes started together do not send together. With N nodes, the interval is at least N/2000 s.
	Interval time.Duration
	// Keys encrypt and authenticate beats. If nil, any sender within Accept is trusted.
	Keys *wire.Keyring
	// Accept lists the source networks from which beats are accepted. If empty, none are.
	Accept []netip.Prefix
	// Transports carry beats and notes, and may be empty. After New succeeds, the Gossiper owns
	// them: Run closes them, or SetTransports(nil) if Run is never called.
	Transports []Transport
	// Describe returns the node to announce. It is called for each beat, never concurrently, and
	// should do nothing slower than reading the host's metrics. The Gossiper fills in ID, Boot,
	// Sequence, Interval, the versions and Stats.SendLate. Required.
	Describe func(now time.Time) node.Node
	// OnNote, if not nil, is called once for each accepted note, with its arrival time. payload is
	// valid only during the call. OnNote runs concurrently on the transports' receive goroutines and
	// must not block. If it returns an error, the note is counted as malformed and the error is
	// logged, subject to throttling.
	OnNote func(from node.ID, payload []byte, at time.Time) error
	// Log is the logger. If nil, nothing is logged.
	Log *slog.Logger
	// Rand is the source of jitter and must not be shared. If nil, a new one is created.
	Rand *rand.Rand
}

// Gossiper announces one node and tracks its peers. It is safe for concurrent use.
type Gossiper struct {
	cfg            Config
	cluster        wire.Hash
	start          time.Time
	interval       atomic.Int64
	acceptPrefixes atomic.Pointer[[]netip.Prefix]
	keys           atomic.Pointer[wire.Keyring]
	groups         atomic.Pointer[groupSet]
	boot           atomic.Uint64
	sequence       atomic.Uint64 // sequence number of the last beat sent
	noteSequence   atomic.Uint64 // sequence number of the last note sent
	hasSentBeat    atomic.Bool
	counters       counters

	leaving       atomic.Bool
	leaveRequests chan chan struct{} // the announcer closes each after the shutdown beats
	beatRequests  chan struct{}
	changed       chan struct{}
	started       atomic.Bool
	done          chan struct{}

	dropLogThrottle    [Reasons]pace.Throttle
	cloneLogThrottle   pace.Throttle
	receiveLogThrottle pace.Throttle
	bootRaiseThrottle  pace.Throttle
	lateness           latenessTracker
	rejoinedAt         time.Time // only checkNetwork uses it

	mu            sync.Mutex
	table         *Table
	direct        directPeers
	lastDatagram  []byte // the first part of the last beat sent
	announcedAddr netip.AddrPort
	clone         cloneTracker
	bootNoticeAt  time.Time // when the last one was sent
	links         []*link   // copy on write
	runCtx        context.Context
	receivers     sync.WaitGroup
}

// link is a transport in use, with its health.
type link struct {
	Transport
	health linkHealth
}

// New validates cfg and returns a Gossiper, which is idle until Run is called.
func New(cfg Config) (*Gossiper, error) {
	switch {
	case cfg.Cluster == "":
		return nil, errors.New("gossip: missing cluster name")
	case cfg.ID.IsZero():
		return nil, errors.New("gossip: missing node id")
	case cfg.Describe == nil:
		return nil, errors.New("gossip: missing Describe function")
	}
	if cfg.Interval == 0 {
		cfg.Interval = time.Second
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Rand == nil {
		cfg.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	g := &Gossiper{
		cfg: cfg, cluster: wire.HashCluster(cfg.Cluster), start: time.Now(), table: NewTable(cfg.ID, cfg.Boot),
		leaveRequests: make(chan chan struct{}), beatRequests: make(chan struct{}, 1), changed: make(chan struct{}, 1),
		done: make(chan struct{}),
	}
	if err := g.SetInterval(cfg.Interval); err != nil {
		return nil, err
	}
	g.boot.Store(cfg.Boot)
	g.keys.Store(cfg.Keys)
	g.SetAccept(cfg.Accept)
	g.SetGroups(nil)
	g.SetTransports(cfg.Transports)
	return g, nil
}

// Run sends and receives beats until ctx is done, then closes the transports and waits for its
// goroutines. It returns an error only if called twice; network errors never stop it.
func (g *Gossiper) Run(ctx context.Context) error {
	if !g.started.CompareAndSwap(false, true) {
		return errors.New("gossip: Run called more than once")
	}
	defer close(g.done)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	g.mu.Lock()
	g.runCtx = ctx
	for _, l := range g.links {
		g.startReceivers(l)
	}
	g.mu.Unlock()

	var wg sync.WaitGroup
	wg.Go(func() { g.runAnnouncer(ctx) })
	wg.Go(func() { g.monitorNetwork(ctx) })
	wg.Wait()

	g.SetTransports(nil)
	g.receivers.Wait()
	return nil
}

// SetTransports replaces the transports on a configuration reload. It closes those that are no
// longer in the list. After Run has ended, it closes all of them.
func (g *Gossiper) SetTransports(list []Transport) {
	g.mu.Lock()
	ended := g.runCtx != nil && g.runCtx.Err() != nil
	var links []*link
	for _, t := range list {
		l := &link{Transport: t}
		switch i := slices.IndexFunc(g.links, func(l *link) bool { return l.Transport == t }); {
		case ended:
			_ = t.Close()
			continue
		case i >= 0:
			l = g.links[i]
		case g.runCtx != nil:
			g.startReceivers(l)
		}
		links = append(links, l)
	}
	gone := slices.DeleteFunc(slices.Clone(g.links), func(l *link) bool { return slices.Contains(links, l) })
	g.links = links
	g.mu.Unlock() // Close may be slow
	for _, l := range gone {
		if err := l.Close(); err != nil {
			g.cfg.Log.Warn("cannot close gossip transport", "to", l.String(), "err", err)
		}
	}
}

// SetAccept replaces Config.Accept for future beats. Known nodes stay in the table.
func (g *Gossiper) SetAccept(accept []netip.Prefix) {
	accept = slices.Clone(accept)
	g.acceptPrefixes.Store(&accept)
}

// SetKeys replaces Config.Keys for future beats, and announces the change at once. Known nodes stay
// in the table as long as their beats are accepted.
func (g *Gossiper) SetKeys(keys *wire.Keyring) {
	g.keys.Store(keys)
	g.Beat()
}

// Latest returns the boot and sequence numbers of the last beat sent; sequence is 0 if none was.
func (g *Gossiper) Latest() (boot, sequence uint64) { return g.boot.Load(), g.sequence.Load() }

// SetInterval replaces Config.Interval, starting with the next beat.
func (g *Gossiper) SetInterval(d time.Duration) error {
	if d < wire.MinInterval || d > wire.MaxInterval {
		return fmt.Errorf("gossip: the interval is %v, want %v to %v", d, wire.MinInterval, wire.MaxInterval)
	}
	g.interval.Store(int64(d))
	return nil
}

// Beat requests an extra beat to announce a state change, and does not block. The beat is sent at
// once, or delayed to keep the rate at five per second.
func (g *Gossiper) Beat() {
	select {
	case g.beatRequests <- struct{}{}:
	default: // the pending request covers this change too
	}
}

// Leave marks all further beats as leaving and sends three of them 50 ms apart, so that peers are
// unlikely to miss all. It returns when they are sent, ctx is done or Run has ended, and
// immediately if Run was never called.
func (g *Gossiper) Leave(ctx context.Context) {
	g.leaving.Store(true)
	if !g.started.Load() {
		return
	}
	out := make(chan struct{})
	select {
	case g.leaveRequests <- out:
	case <-g.done:
		return
	case <-ctx.Done():
		return
	}
	select {
	case <-out:
	case <-g.done:
	case <-ctx.Done():
	}
}

// Nodes returns the peers in unspecified order, including those that went silent or left within the
// last hour. The returned nodes are immutable.
func (g *Gossiper) Nodes(now time.Time) []*node.Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.table.Expire(now)
	return g.table.AppendNodes(make([]*node.Node, 0, g.table.Len()))
}

// Changed returns a channel that is signaled when a beat is accepted. Signals are coalesced.
func (g *Gossiper) Changed() <-chan struct{} { return g.changed }

// Counters returns the current totals.
func (g *Gossiper) Counters() Counters { return g.counters.snapshot() }

// recordBeat records a beat that is about to be sent from a node at addr. It returns the current
// links, and the peers that need a direct copy.
func (g *Gossiper) recordBeat(addr netip.AddrPort, datagrams [][]byte, now time.Time) ([]*link, []directCopy) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.announcedAddr = addr
	g.lastDatagram = append(g.lastDatagram[:0], datagrams[0]...)
	return g.links, g.direct.planBeat(datagrams, addr.Addr(), g.groups.Load().ttl, now)
}

func (g *Gossiper) hasNoLinks() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.links) == 0
}
