package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/upgrade"
	"backhand/gossip"
	"backhand/gossip/memberlist"
	"backhand/gossip/wire"
)

// transportManager is the part that gossips, over what the file names.
type transportManager struct {
	component.Base
	gossip   *gossip.Gossiper
	config   func() *config.Config
	log      *slog.Logger
	active   []activeTransport
	handover *upgrade.Handover // of a predecessor
}

func (ts *transportManager) Prepare(old, cfg *config.Config) (component.Change, error) {
	var saved transportHandover
	ts.handover.Get("transports", &saved)
	all, fresh, err := ts.open(cfg, old == nil && !saved.AllOpen)
	return component.Change{Undo: func() { closeAll(fresh) }, Commit: func(*component.Group) {
		ts.gossip.SetAccept(cfg.Gossip.Accept)
		_ = ts.gossip.SetInterval(cfg.Gossip.Interval) // which was checked
		ts.handover.GetRaw("gossip", ts.gossip.TakeOver)
		ts.setActive(cfg, all)
		ts.rejoinMemberlist(saved.Members)
	}}, err
}

func (ts *transportManager) Run(ctx context.Context) { _ = ts.gossip.Run(ctx) } // which fails only a second time

// Repair opens sockets that could not be opened at the start.
func (ts *transportManager) Repair(*component.Group) {
	if ts.allOpen() {
		return
	}
	cfg := ts.config()
	if all, fresh, err := ts.open(cfg, false); err == nil && len(fresh) > 0 {
		ts.setActive(cfg, all)
	}
}

// Leave sends the three leaving beats. A peer that has lost them all hears the next one.
func (ts *transportManager) Leave(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ts.gossip.Leave(ctx)
	if g := &ts.config().Gossip; !g.Alone() {
		return g.Interval
	}
	return 0
}

func (ts *transportManager) allOpen() bool {
	return !slices.ContainsFunc(ts.active, func(c activeTransport) bool { _, is := c.key.(failedTransportKey); return is })
}

// transportHandover is what a successor is told of them.
type transportHandover struct {
	AllOpen bool                      // so it may not do without one either
	Members map[string]netip.AddrPort // of memberlist
}

// HandOver falls silent: a node has one voice, and some of the ports can be had by one process only.
func (ts *transportManager) HandOver(e *upgrade.Handover) (resume func()) {
	saved := transportHandover{AllOpen: ts.allOpen()}
	if t := ts.memberlist(); t != nil {
		saved.Members = t.HandOver()
	}
	text, resumeGossip, err := ts.gossip.HandOver()
	ts.active = nil
	e.Put("transports", saved).PutRaw("gossip", text, err)
	return func() {
		resumeGossip()
		cfg := ts.config()
		all, _, _ := ts.open(cfg, true) // which does without what it cannot open
		ts.setActive(cfg, all)
		ts.rejoinMemberlist(saved.Members)
		ts.gossip.Beat()
	}
}

func (ts *transportManager) TakeOver(e *upgrade.Handover) { ts.handover = e }

// transportSpec is a transport that the file asks for.
type transportSpec struct {
	key  any    // what the file says, as far as another transport is needed if it changes; comparable
	name string // for messages
	open func() (gossip.Transport, error)
}

// activeTransport is a transport that is open. One whose key is still in the file outlives a reload.
type activeTransport struct {
	gossip.Transport
	key any
}

// configuredTransports returns what beats are to go over: a socket for each destination, and one for all peers.
func (ts *transportManager) configuredTransports(cfg *config.Config) []transportSpec {
	g := &cfg.Gossip
	var all []transportSpec
	for _, d := range g.Send {
		sockCfg := gossip.SocketConfig{Destination: d, Interface: g.Interface, Source: g.Source}
		all = append(all, transportSpec{key: sockCfg, name: fmt.Sprintf("gossip.send %v", d), open: func() (gossip.Transport, error) {
			return gossip.Watch(gossip.WatchConfig{
				Open: func() (gossip.Transport, error) { return gossip.Open(d, sockCfg) },
				Way:  sockCfg.Way,
			})
		}})
	}
	if len(g.Peers) > 0 {
		all = append(all, transportSpec{key: peersKey{g.Listen}, name: "gossip.peers", open: func() (gossip.Transport, error) {
			return gossip.ListenUnicast(gossip.UnicastConfig{Listen: g.Listen, Peers: g.Peers, Log: ts.log})
		}})
	}
	if g.Memberlist != nil {
		all = append(all, ts.memberlistSpec(cfg))
	}
	return all
}

// peersKey is the key of the one transport that is for peers: they may change while it stays.
type peersKey struct{ listen netip.AddrPort }

// open opens what the file asks for and is not open yet. fresh are those of them that it opened: none on an error. At the
// start, one that cannot be opened keeps the others from nothing, and is tried again: its port may be another program's for a while.
func (ts *transportManager) open(cfg *config.Config, start bool) (all []activeTransport, fresh []gossip.Transport, err error) {
	for _, w := range ts.configuredTransports(cfg) {
		if i := slices.IndexFunc(ts.active, func(c activeTransport) bool { return c.key == w.key }); i >= 0 {
			all = append(all, ts.active[i])
			continue
		}
		t, err := w.open()
		if err != nil {
			err = fmt.Errorf("%s: %w", w.name, err)
			if i := slices.IndexFunc(ts.active, func(c activeTransport) bool { return c.key == failedTransportKey(w.name) }); i >= 0 {
				all = append(all, ts.active[i])
				continue
			}
			if start {
				c := activeTransport{&failedTransport{name: w.name, err: err, closed: make(chan struct{})}, failedTransportKey(w.name)}
				all, fresh = append(all, c), append(fresh, c.Transport)
				continue
			}
			closeAll(fresh)
			return nil, nil, err
		}
		all, fresh = append(all, activeTransport{t, w.key}), append(fresh, t)
	}
	return all, fresh, nil
}

// failedTransportKey is the key of what stands in for a transport of that name which could not be opened.
type failedTransportKey string

// failedTransport is what stands in for it: beats do not leave by it, which gossip says.
type failedTransport struct {
	name   string
	err    error
	once   sync.Once
	closed chan struct{}
}

func (t *failedTransport) Send([]byte) error { return t.err }

func (t *failedTransport) Receive([]byte) (int, netip.AddrPort, error) {
	<-t.closed
	return 0, netip.AddrPort{}, net.ErrClosed
}

func (t *failedTransport) Close() error {
	t.once.Do(func() { close(t.closed) })
	return nil
}

func (t *failedTransport) String() string { return t.name }

// setActive goes on with these transports; those that are not among them are closed.
func (ts *transportManager) setActive(cfg *config.Config, all []activeTransport) {
	ts.active = all
	list := make([]gossip.Transport, len(all))
	for i, c := range all {
		list[i] = c.Transport
		if u, ok := c.Transport.(*gossip.Unicast); ok {
			u.SetPeers(cfg.Gossip.Peers)
		}
		reconfigureMemberlist(c.Transport, cfg)
	}
	ts.gossip.SetTransports(list)
}

// memberlistKey is the key of the transport to the members that memberlist finds: what else the file says of it may change
// while it stays.
type memberlistKey struct {
	bind, advertise netip.AddrPort
	beatPort        uint16
}

// memberlistSpec is that transport. If there is one already, the sockets that both want go over to the new one.
func (ts *transportManager) memberlistSpec(cfg *config.Config) transportSpec {
	g, m := &cfg.Gossip, cfg.Gossip.Memberlist
	return transportSpec{
		key: memberlistKey{m.Bind, m.Advertise, m.BeatPort}, name: "gossip.memberlist",
		open: func() (gossip.Transport, error) {
			ring, err := cfg.Keyring()
			if err != nil {
				return nil, err
			}
			return memberlist.Open(memberlist.Config{
				Cluster: cfg.Cluster, Bind: m.Bind, BeatPort: m.BeatPort, Advertise: m.Advertise, Join: m.Join, Accept: g.Accept,
				Keys: ring, Log: ts.log, Before: ts.memberlist(),
			})
		},
	}
}

// memberlist returns the transport that is open, or nil. It is called before Run or with reloading held.
func (ts *transportManager) memberlist() *memberlist.Transport {
	for _, c := range ts.active {
		if t, ok := c.Transport.(*memberlist.Transport); ok {
			return t
		}
	}
	return nil
}

// reconfigureMemberlist tells the transport, if it is the one to members, what the file says of it now.
func reconfigureMemberlist(t gossip.Transport, cfg *config.Config) {
	if t, ok := t.(*memberlist.Transport); ok {
		t.SetAccept(cfg.Gossip.Accept)
		t.SetJoin(cfg.Gossip.Memberlist.Join)
	}
}

// setMemberlistKeys goes on with these keys there as well.
func (ts *transportManager) setMemberlistKeys(ring *wire.Keyring) {
	if t := ts.memberlist(); t != nil {
		t.SetKeys(ring)
	}
}

// rejoinMemberlist goes on with the members that there were before an upgrade.
func (ts *transportManager) rejoinMemberlist(members map[string]netip.AddrPort) {
	if t := ts.memberlist(); t != nil && len(members) > 0 {
		if err := t.TakeOver(members); err != nil {
			ts.log.Error("memberlist is not running: restart the agent", "err", err)
		}
	}
}
