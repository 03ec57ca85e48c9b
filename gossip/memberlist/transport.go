package memberlist

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"backhand/gossip"
	"backhand/gossip/wire"
)

// Default ports for memberlist (UDP and TCP) and for beats (UDP).
const (
	DefaultPort     = 4446
	DefaultBeatPort = 4447
)

// Config specifies this node's addresses and how it finds other nodes.
type Config struct {
	// Cluster is the cluster name. Members of other clusters are ignored. Required.
	Cluster string
	// Bind is the local address on which memberlist listens for UDP and TCP. If its host is 0.0.0.0
	// or [::], Advertise must be set. Required.
	Bind netip.AddrPort
	// BeatPort is the UDP port on which beats are received. Default: Bind's port plus one.
	BeatPort uint16
	// Advertise is the address at which others reach this node, if it differs from Bind. It is
	// never guessed. NAT may translate memberlist's port, but not BeatPort.
	Advertise netip.AddrPort
	// Join lists the seeds as addresses, names or SRV records. They are retried until one responds,
	// and again whenever no other member is left. Our own address is skipped. With no seeds, the
	// node waits for others to join it.
	Join []gossip.Peer
	// Accept lists the networks allowed as source addresses and as member addresses.
	Accept []netip.Prefix
	// Keys encrypt and authenticate memberlist traffic with AES-256-GCM; nil disables encryption.
	// Beats are already encrypted when they reach the transport.
	Keys *wire.Keyring
	// Before is the transport that this one replaces, if any. The new one inherits its members and
	// any sockets at the same address. Close Before once the new transport has started.
	Before *Transport
	// Resolver resolves the seeds. Default: [net.DefaultResolver].
	Resolver gossip.Resolver
	// Log is the logger. If it is nil, nothing is logged.
	Log *slog.Logger
}

// Transport is a [gossip.Transport] to the members that memberlist discovers. The first call to
// Receive starts it; until then, its sockets are open but it sends nothing.
type Transport struct {
	cfg          Config // Join, Accept and Keys keep their initial values
	selfName     string // our member name, derived from Advertise
	label        string
	throttledLog *throttledLogger
	connLimiter  connLimiter
	joinWakeup   chan struct{} // signaled to try the seeds immediately

	rejoinInterval atomic.Int64 // in nanoseconds; see defaultRejoinInterval

	packetConn  *net.UDPConn
	tcpListener *net.TCPListener
	beatConn    *net.UDPConn

	acceptPrefixes atomic.Pointer[[]netip.Prefix]
	filter         atomic.Pointer[messageFilter]
	instance       atomic.Pointer[instance] // nil until started
	beatSender     gossip.Copies
	hasSuccessor   atomic.Bool // another transport has our name, so do not announce a leave

	ctx       context.Context // canceled by Close
	cancel    context.CancelFunc
	startOnce sync.Once
	closeOnce sync.Once
	wg        sync.WaitGroup

	mu     sync.Mutex // serializes changes and guards the fields below
	closed bool
	keys   *wire.Keyring
	seeds  []gossip.Peer
}

// Open validates cfg and opens the sockets. Nothing runs or is sent until Receive is called.
func Open(cfg Config) (*Transport, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	t := &Transport{
		cfg: cfg, selfName: memberName(cfg.Advertise), label: clusterLabel(cfg.Cluster), throttledLog: newThrottledLogger(cfg.Log),
		connLimiter: connLimiter{perAddr: map[netip.Addr]int{}}, joinWakeup: make(chan struct{}, 1),
		keys: cfg.Keys, seeds: slices.Clone(cfg.Join), beatSender: gossip.Copies{Whom: "members", Log: cfg.Log},
	}
	t.rejoinInterval.Store(int64(defaultRejoinInterval))
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.SetAccept(cfg.Accept)
	t.filter.Store(t.newFilter(newEncryptionConfig(cfg.Keys)))
	if err := t.openSockets(); err != nil {
		t.cancel()
		return nil, err
	}
	if b := cfg.Before; b != nil && b.selfName == t.selfName {
		b.hasSuccessor.Store(true)
	}
	return t, nil
}

// applyDefaults fills in unset fields and validates the result.
func (c *Config) applyDefaults() error {
	if c.Cluster == "" {
		return errors.New("memberlist: missing cluster name")
	}
	c.Bind = netip.AddrPortFrom(c.Bind.Addr().Unmap(), c.Bind.Port())
	if !c.Advertise.IsValid() {
		c.Advertise = c.Bind
	}
	c.Advertise = netip.AddrPortFrom(c.Advertise.Addr().Unmap(), c.Advertise.Port())
	if c.BeatPort == 0 {
		c.BeatPort = c.Bind.Port() + 1
	}
	switch {
	case (!c.Bind.Addr().IsUnspecified() && !gossip.IsHostAddr(c.Bind.Addr())) || c.Bind.Port() == 0:
		return fmt.Errorf("memberlist: invalid bind address %v: want an address of this host "+
			"and a port", c.Bind)
	case !gossip.IsHostAddr(c.Advertise.Addr()) || c.Advertise.Port() == 0:
		return fmt.Errorf("memberlist: invalid advertise address %v: "+
			"want an address that other nodes can reach", c.Advertise)
	case c.BeatPort == 0 || c.BeatPort == c.Bind.Port():
		return fmt.Errorf("memberlist: invalid beat port %d: want a nonzero port that differs "+
			"from the port of %v", c.BeatPort, c.Bind)
	}
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return nil
}

// start starts the library and our goroutines once. A failed start is not retried.
func (t *Transport) start() (err error) {
	t.startOnce.Do(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.closed {
			return
		}
		var inst *instance
		inst, err = t.newInstance(newEncryptionConfig(t.keys))
		if err != nil {
			return
		}
		if b := t.cfg.Before; b != nil {
			t.cfg.Before = nil
			if old := b.instance.Load(); old != nil {
				inst.roster.inheritFrom(old.roster)
			}
		}
		t.instance.Store(inst)
		t.wg.Go(t.readPackets)
		t.wg.Go(t.acceptStreams)
		t.wg.Go(t.joinLoop)
	})
	return err
}

// SetKeys replaces Config.Keys without interrupting beats or getting this node declared dead.
func (t *Transport) SetKeys(keys *wire.Keyring) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys = keys
	s := newEncryptionConfig(keys)
	if inst := t.instance.Load(); inst != nil && !t.closed && !inst.tryUpdateKeys(s) && !t.restartInstance(inst, s) {
		return
	}
	t.filter.Store(t.newFilter(s))
}

// restartInstance restarts the library with the same sockets, name and members, and reports whether
// it succeeded. Other members only see this node join again.
func (t *Transport) restartInstance(old *instance, s encryptionConfig) bool {
	inst, err := t.newInstance(s)
	if err != nil {
		t.cfg.Log.Error("memberlist still uses the old keys; restart the agent", "err", err)
		return false
	}
	inst.roster.inheritFrom(old.roster)
	t.instance.Store(inst)
	old.shutdown()
	t.wakeJoinLoop()
	return true
}

// SetAccept replaces Config.Accept. Members outside it are cut off and soon declared dead.
func (t *Transport) SetAccept(accept []netip.Prefix) {
	accept = slices.Clone(accept)
	t.acceptPrefixes.Store(&accept)
	if inst := t.instance.Load(); inst != nil {
		inst.roster.invalidateTargets()
	}
}

// SetJoin replaces Config.Join.
func (t *Transport) SetJoin(join []gossip.Peer) {
	t.mu.Lock()
	t.seeds = slices.Clone(join)
	t.mu.Unlock()
	t.wakeJoinLoop()
}

func (t *Transport) acceptsAddr(a netip.Addr) bool {
	return slices.ContainsFunc(*t.acceptPrefixes.Load(), func(p netip.Prefix) bool { return p.Contains(a) })
}

func (t *Transport) currentFilter() messageFilter { return *t.filter.Load() }

func (t *Transport) newFilter(s encryptionConfig) *messageFilter {
	return &messageFilter{label: t.label, requireEncryption: s.verifyIncoming}
}

// Send implements [gossip.Transport]. It sends b to each live member; having none is not an error.
// Failures to send to some of the members are logged once. Beats also go to a few departed members.
func (t *Transport) Send(b []byte) error {
	if t.ctx.Err() != nil {
		return net.ErrClosed
	}
	err := t.beatSender.Send(t.beatConn, b, t.destinations())
	if inst := t.instance.Load(); inst != nil && !wire.IsNote(b) {
		for _, to := range inst.roster.probeAddrs() {
			_, _ = t.beatConn.WriteToUDPAddrPort(b, to) // it is expected to be unreachable
		}
	}
	return err
}

func (t *Transport) destinations() []netip.AddrPort {
	if inst := t.instance.Load(); inst != nil {
		return inst.roster.destinations()
	}
	return nil
}

// Fanout returns the number of datagrams that one Send transmits, apart from up to 16 for silent,
// departed members. The beat interval grows with it; see the package documentation.
func (t *Transport) Fanout() int { return len(t.destinations()) }

// Receive implements [gossip.Transport]. Its first call starts the transport.
func (t *Transport) Receive(b []byte) (int, netip.AddrPort, error) {
	if err := t.start(); err != nil {
		return 0, netip.AddrPort{}, err
	}
	n, from, err := t.beatConn.ReadFromUDPAddrPort(b)
	if err != nil {
		return 0, netip.AddrPort{}, err
	}
	from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
	if inst := t.instance.Load(); inst != nil {
		inst.roster.recordDatagram(from)
	}
	return n, from, nil
}

// Close implements [gossip.Transport]. It spends up to 2 s announcing that this node leaves.
func (t *Transport) Close() error {
	t.closeOnce.Do(func() {
		t.mu.Lock()
		t.closed = true
		if b := t.cfg.Before; b != nil { // we never started, so Before remains in use
			b.hasSuccessor.Store(false)
		}
		t.mu.Unlock()
		t.cancel()
		_ = t.beatConn.Close() // unblock Receive before the slow steps
		inst := t.instance.Load()
		if inst != nil && !t.hasSuccessor.Load() {
			if err := inst.leave(); err != nil {
				t.cfg.Log.Info("could not announce the shutdown through memberlist; "+
					"other nodes will detect it", "err", err)
			}
		}
		t.throttledLog.muted.Store(true)
		if inst != nil {
			inst.shutdown()
		}
		t.closeSockets()
		t.wg.Wait()
	})
	return nil
}

// String implements [gossip.Transport].
func (t *Transport) String() string { return "memberlist " + t.selfName }
