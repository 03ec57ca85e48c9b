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

// transports is the part that gossips, over what the file names.
type transports struct {
	component.Plain
	gossip   *gossip.Gossiper
	config   func() *config.Config
	log      *slog.Logger
	carriers []carrier
	estate   *upgrade.Estate // of a predecessor
}

func (ts *transports) Prepare(old, cfg *config.Config) (component.Change, error) {
	var left leftTransports
	ts.estate.Get("transports", &left)
	all, fresh, err := ts.open(cfg, old == nil && !left.AllOpen)
	return component.Change{Undo: func() { closeAll(fresh) }, Commit: func(*component.Group) {
		ts.gossip.SetAccept(cfg.Gossip.Accept)
		_ = ts.gossip.SetInterval(cfg.Gossip.Interval) // which was checked
		ts.estate.GetText("gossip", ts.gossip.TakeOver)
		ts.swap(cfg, all)
		ts.rejoin(left.Members)
	}}, err
}

func (ts *transports) Run(ctx context.Context) { _ = ts.gossip.Run(ctx) } // which fails only a second time

// Mend opens sockets that could not be opened at the start.
func (ts *transports) Mend(*component.Group) {
	if ts.allOpen() {
		return
	}
	cfg := ts.config()
	if all, fresh, err := ts.open(cfg, false); err == nil && len(fresh) > 0 {
		ts.swap(cfg, all)
	}
}

// Leave sends the three leaving beats. A peer that has lost them all hears the next one.
func (ts *transports) Leave(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ts.gossip.Leave(ctx)
	if g := &ts.config().Gossip; !g.Alone() {
		return g.Interval
	}
	return 0
}

func (ts *transports) allOpen() bool {
	return !slices.ContainsFunc(ts.carriers, func(c carrier) bool { _, is := c.key.(lackingKey); return is })
}

// leftTransports is what a successor is told of them.
type leftTransports struct {
	AllOpen bool                      // so it may not do without one either
	Members map[string]netip.AddrPort // of memberlist
}

// HandOver falls silent: a node has one voice, and some of the ports can be had by one process only.
func (ts *transports) HandOver(e *upgrade.Estate) (resume func()) {
	left := leftTransports{AllOpen: ts.allOpen()}
	if t := ts.memberlist(); t != nil {
		left.Members = t.HandOver()
	}
	text, speak, err := ts.gossip.HandOver()
	ts.carriers = nil
	e.Put("transports", left).PutText("gossip", text, err)
	return func() {
		speak()
		cfg := ts.config()
		all, _, _ := ts.open(cfg, true) // which does without what it cannot open
		ts.swap(cfg, all)
		ts.rejoin(left.Members)
		ts.gossip.Beat()
	}
}

func (ts *transports) TakeOver(e *upgrade.Estate) { ts.estate = e }

// wanted is a transport that the file asks for.
type wanted struct {
	key  any    // what the file says, as far as another transport is needed if it changes; comparable
	name string // for messages
	open func() (gossip.Transport, error)
}

// carrier is a transport that is open. One whose key is still in the file outlives a reload.
type carrier struct {
	gossip.Transport
	key any
}

// wanted returns what beats are to go over: a socket for each destination, and one for all peers.
func (ts *transports) wanted(cfg *config.Config) []wanted {
	g := &cfg.Gossip
	var all []wanted
	for _, d := range g.Send {
		way := gossip.SocketConfig{Destination: d, Interface: g.Interface, Source: g.Source}
		all = append(all, wanted{key: way, name: fmt.Sprintf("gossip.send %v", d), open: func() (gossip.Transport, error) {
			return gossip.Watch(gossip.WatchConfig{
				Open: func() (gossip.Transport, error) { return gossip.Open(d, way) },
				Way:  way.Way,
			})
		}})
	}
	if len(g.Peers) > 0 {
		all = append(all, wanted{key: peersKey{g.Listen}, name: "gossip.peers", open: func() (gossip.Transport, error) {
			return gossip.ListenUnicast(gossip.UnicastConfig{Listen: g.Listen, Peers: g.Peers, Log: ts.log})
		}})
	}
	if g.Memberlist != nil {
		all = append(all, ts.wantedMemberlist(cfg))
	}
	return all
}

// peersKey is the key of the one transport that is for peers: they may change while it stays.
type peersKey struct{ listen netip.AddrPort }

// open opens what the file asks for and is not open yet. fresh are those of them that it opened: none on an error. At the
// start, one that cannot be opened keeps the others from nothing, and is tried again: its port may be another program's for a while.
func (ts *transports) open(cfg *config.Config, start bool) (all []carrier, fresh []gossip.Transport, err error) {
	for _, w := range ts.wanted(cfg) {
		if i := slices.IndexFunc(ts.carriers, func(c carrier) bool { return c.key == w.key }); i >= 0 {
			all = append(all, ts.carriers[i])
			continue
		}
		t, err := w.open()
		if err != nil {
			err = fmt.Errorf("%s: %w", w.name, err)
			if i := slices.IndexFunc(ts.carriers, func(c carrier) bool { return c.key == lackingKey(w.name) }); i >= 0 {
				all = append(all, ts.carriers[i])
				continue
			}
			if start {
				c := carrier{&noTransport{name: w.name, why: err, closed: make(chan struct{})}, lackingKey(w.name)}
				all, fresh = append(all, c), append(fresh, c.Transport)
				continue
			}
			closeAll(fresh)
			return nil, nil, err
		}
		all, fresh = append(all, carrier{t, w.key}), append(fresh, t)
	}
	return all, fresh, nil
}

// lackingKey is the key of what stands in for a transport of that name which could not be opened.
type lackingKey string

// noTransport is what stands in for it: beats do not leave by it, which gossip says.
type noTransport struct {
	name   string
	why    error
	once   sync.Once
	closed chan struct{}
}

func (t *noTransport) Send([]byte) error { return t.why }

func (t *noTransport) Receive([]byte) (int, netip.AddrPort, error) {
	<-t.closed
	return 0, netip.AddrPort{}, net.ErrClosed
}

func (t *noTransport) Close() error {
	t.once.Do(func() { close(t.closed) })
	return nil
}

func (t *noTransport) String() string { return t.name }

// swap goes on with these transports; those that are not among them are closed.
func (ts *transports) swap(cfg *config.Config, all []carrier) {
	ts.carriers = all
	list := make([]gossip.Transport, len(all))
	for i, c := range all {
		list[i] = c.Transport
		if u, ok := c.Transport.(*gossip.Unicast); ok {
			u.SetPeers(cfg.Gossip.Peers)
		}
		tuneMemberlist(c.Transport, cfg)
	}
	ts.gossip.SetTransports(list)
}

// memberlistKey is the key of the transport to the members that memberlist finds: what else the file says of it may change
// while it stays.
type memberlistKey struct {
	bind, advertise netip.AddrPort
	beatPort        uint16
}

// wantedMemberlist is that transport. If there is one already, the sockets that both want go over to the new one.
func (ts *transports) wantedMemberlist(cfg *config.Config) wanted {
	g, m := &cfg.Gossip, cfg.Gossip.Memberlist
	return wanted{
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
func (ts *transports) memberlist() *memberlist.Transport {
	for _, c := range ts.carriers {
		if t, ok := c.Transport.(*memberlist.Transport); ok {
			return t
		}
	}
	return nil
}

// tuneMemberlist tells the transport, if it is the one to members, what the file says of it now.
func tuneMemberlist(t gossip.Transport, cfg *config.Config) {
	if t, ok := t.(*memberlist.Transport); ok {
		t.SetAccept(cfg.Gossip.Accept)
		t.SetJoin(cfg.Gossip.Memberlist.Join)
	}
}

// setMemberlistKeys goes on with these keys there as well.
func (ts *transports) setMemberlistKeys(ring *wire.Keyring) {
	if t := ts.memberlist(); t != nil {
		t.SetKeys(ring)
	}
}

// rejoin goes on with the members that there were before an upgrade.
func (ts *transports) rejoin(members map[string]netip.AddrPort) {
	if t := ts.memberlist(); t != nil && len(members) > 0 {
		if err := t.TakeOver(members); err != nil {
			ts.log.Error("memberlist is not running: restart the agent", "err", err)
		}
	}
}
