// Package transports opens the sockets that carry beats and notes, and runs gossip over them.
//
// These invariants hold:
//
//   - A reload reopens only the transports whose sockets change, and changes nothing if a new one
//     cannot be opened.
//   - At startup, a transport that cannot be opened is reported and retried.
//   - In an upgrade, only one process sends the node's beats at any time.
package transports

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
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip"
	"backhand/gossip/memberlist"
	"backhand/gossip/wire"
)

// Manager is the component that runs gossip over the configured transports.
type Manager struct {
	component.Base
	Network hostnet.Network
	Gossip  *gossip.Gossiper
	Dir     *statedir.Dir
	Config  func() *config.Config
	Log     *slog.Logger

	active   []activeTransport
	handover *upgrade.Handover // from the old process, if any

	savedPeers []gossip.PeerAddress // as in PeersFile
}

// Prepare implements [component.Component].
func (ts *Manager) Prepare(old, cfg *config.Config) (component.Change, error) {
	var saved transportHandover
	ts.handover.Get("transports", &saved)
	all, fresh, err := ts.open(cfg, old == nil && !saved.AllOpen)
	return component.Change{Undo: func() { closeAll(fresh) }, Commit: func(*component.Group) {
		ts.Gossip.SetAccept(cfg.Gossip.Accept)
		_ = ts.Gossip.SetInterval(cfg.Gossip.Interval) // already validated
		ts.handover.GetRaw("gossip", ts.Gossip.TakeOver)
		if old == nil {
			ts.loadPeerAddresses()
		}
		ts.setActive(cfg, all)
		ts.rejoinMemberlist(saved.Members)
	}}, err
}

// Run runs the gossiper, which fails only if it is run twice.
func (ts *Manager) Run(ctx context.Context) { _ = ts.Gossip.Run(ctx) }

// Repair stores the peers' addresses, and retries transports that could not be opened at startup.
func (ts *Manager) Repair(*component.Group) {
	ts.savePeerAddresses()
	if ts.allOpen() {
		return
	}
	cfg := ts.Config()
	if all, fresh, err := ts.open(cfg, false); err == nil && len(fresh) > 0 {
		ts.setActive(cfg, all)
	}
}

// Leave sends three leaving beats, and allows one more interval for peers that lost them all.
func (ts *Manager) Leave(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ts.Gossip.Leave(ctx)
	ts.savePeerAddresses()
	if g := &ts.Config().Gossip; !g.Alone() {
		return g.Interval
	}
	return 0
}

func (ts *Manager) allOpen() bool {
	return !slices.ContainsFunc(ts.active, func(c activeTransport) bool { _, is := c.key.(failedTransportKey); return is })
}

// transportHandover is the state for the new process. Its JSON keys are part of the protocol.
type transportHandover struct {
	AllOpen bool                      `json:"AllOpen"` // if so, the new process must open all, too
	Members map[string]netip.AddrPort `json:"Members"` // known to memberlist
}

// HandOver stops gossip: only one process may send a node's beats, and some ports are exclusive.
func (ts *Manager) HandOver(e *upgrade.Handover) (resume func()) {
	saved := transportHandover{AllOpen: ts.allOpen()}
	if t := ts.memberlist(); t != nil {
		saved.Members = t.HandOver()
	}
	text, resumeGossip, err := ts.Gossip.HandOver()
	ts.active = nil
	e.Put("transports", saved).PutRaw("gossip", text, err)
	return func() {
		resumeGossip()
		cfg := ts.Config()
		all, _, _ := ts.open(cfg, true) // tolerates failures
		ts.setActive(cfg, all)
		ts.rejoinMemberlist(saved.Members)
		ts.Gossip.Beat()
	}
}

// TakeOver implements [component.Component].
func (ts *Manager) TakeOver(e *upgrade.Handover) { ts.handover = e }

// transportSpec describes a configured transport.
type transportSpec struct {
	key  any    // comparable; the settings whose change requires reopening
	name string // for error messages
	open func() (gossip.Transport, error)
}

// activeTransport is an open transport. It survives a reload that leaves its key unchanged.
type activeTransport struct {
	gossip.Transport
	key any
}

// configuredTransports returns a transport for each gossip.send destination, one for all
// gossip.peers, and one for memberlist.
func (ts *Manager) configuredTransports(cfg *config.Config) []transportSpec {
	g := &cfg.Gossip
	var all []transportSpec
	for _, d := range g.Send {
		sockCfg := gossip.SocketConfig{Destination: d, Interface: g.Interface, Source: g.Source}
		sockCfg.Direct = len(g.Peers) == 0 || g.Listen.Port() != d.Addr.Port() // otherwise their socket serves
		all = append(all, transportSpec{key: sockCfg, name: fmt.Sprintf("gossip.send %v", d), open: func() (gossip.Transport, error) {
			return ts.Network.OpenGroup(sockCfg)
		}})
	}
	if len(g.Peers) > 0 {
		all = append(all, transportSpec{key: peersKey{g.Listen}, name: "gossip.peers", open: func() (gossip.Transport, error) {
			return ts.Network.OpenUnicast(gossip.UnicastConfig{Listen: g.Listen, Peers: g.Peers, Log: ts.Log})
		}})
	}
	if g.Memberlist != nil {
		all = append(all, ts.memberlistSpec(cfg))
	}
	return all
}

// peersKey is the key of the unicast transport, whose peer list can change without reopening.
type peersKey struct{ listen netip.AddrPort }

// open returns the transports for cfg, opening those that are not active. fresh lists the newly
// opened ones, and is empty on error. If start is set, a transport that fails gets a placeholder
// and is retried later, since its port may be in use only temporarily.
func (ts *Manager) open(cfg *config.Config, start bool) (all []activeTransport, fresh []gossip.Transport, err error) {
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

func closeAll(all []gossip.Transport) {
	for _, t := range all {
		_ = t.Close()
	}
}

// failedTransportKey is the key of a failedTransport: the name of the transport that it replaces.
type failedTransportKey string

// failedTransport is a placeholder whose Send returns the open error, which gossip then reports.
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

// setActive switches gossip to the given transports and closes the others.
func (ts *Manager) setActive(cfg *config.Config, all []activeTransport) {
	ts.active = all
	list := make([]gossip.Transport, len(all))
	for i, c := range all {
		list[i] = c.Transport
		if u, ok := c.Transport.(*gossip.Unicast); ok {
			u.SetPeers(cfg.Gossip.Peers)
		}
		reconfigureMemberlist(c.Transport, cfg)
	}
	ts.Gossip.SetGroups(cfg.Gossip.Send)
	ts.Gossip.SetTransports(list)
}

// memberlistKey is the key of the memberlist transport. Its other settings change in place.
type memberlistKey struct {
	bind, advertise netip.AddrPort
	beatPort        uint16
}

// memberlistSpec describes the memberlist transport. A new one takes over the sockets that it has
// in common with the current one.
func (ts *Manager) memberlistSpec(cfg *config.Config) transportSpec {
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
				Keys: ring, Log: ts.Log, Before: ts.memberlist(),
			})
		},
	}
}

// memberlist returns the memberlist transport, or nil.
func (ts *Manager) memberlist() *memberlist.Transport {
	for _, c := range ts.active {
		if t, ok := c.Transport.(*memberlist.Transport); ok {
			return t
		}
	}
	return nil
}

// reconfigureMemberlist applies cfg to t if t is the memberlist transport.
func reconfigureMemberlist(t gossip.Transport, cfg *config.Config) {
	if t, ok := t.(*memberlist.Transport); ok {
		t.SetAccept(cfg.Gossip.Accept)
		t.SetJoin(cfg.Gossip.Memberlist.Join)
	}
}

// SetMemberlistKeys applies ring to the memberlist transport, if there is one. Calls must be
// serialized with those of the component methods.
func (ts *Manager) SetMemberlistKeys(ring *wire.Keyring) {
	if t := ts.memberlist(); t != nil {
		t.SetKeys(ring)
	}
}

// rejoinMemberlist restores the members known before an upgrade.
func (ts *Manager) rejoinMemberlist(members map[string]netip.AddrPort) {
	if t := ts.memberlist(); t != nil && len(members) > 0 {
		if err := t.TakeOver(members); err != nil {
			ts.Log.Error("memberlist is not running: restart the agent", "err", err)
		}
	}
}
