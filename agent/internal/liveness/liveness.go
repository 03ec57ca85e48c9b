// Package liveness keeps peers in use while only their beats are lost.
//
// If all peers fall silent at once, this host has more likely lost their beats than they have all
// failed. Each is then probed by TCP once per beat interval, and kept if it accepts.
package liveness

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/hostnet"
	"backhand/gossip/node"
)

const (
	maxProbes    = 64 // concurrent
	probeTimeout = time.Second
)

// Options holds what a [Tracker] needs from its agent.
type Options struct {
	Network hostnet.Network
	Config  func() *config.Config
	// Suspects returns the nodes that may be silent only because of a local fault.
	Suspects func(now time.Time) map[node.ID]netip.AddrPort
	// OnChange is called when the result of a node's probes has changed.
	OnChange func()
}

// Tracker tracks which silent nodes still accept connections.
type Tracker struct {
	opt         Options
	probeWanted chan struct{} // signals that there are nodes to probe

	mu        sync.Mutex
	silent    map[node.ID]bool       // silent nodes that this agent uses
	reachable map[node.ID]bool       // the last probe succeeded
	kept      map[node.ID]*node.Node // the copies published in snapshots
}

// New returns a tracker, which probes only while [Tracker.Run] runs.
func New(opt Options) *Tracker {
	return &Tracker{opt: opt, probeWanted: make(chan struct{}, 1)}
}

// KeepReachable sets Kept on nodes that seem silent only because of a local fault and that TCP
// still reaches. Such a node stays in the result even after gossip has dropped it.
func (k *Tracker) KeepReachable(nodes []*node.Node, now time.Time) []*node.Node {
	suspects := k.opt.Suspects(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(suspects) == 0 {
		k.silent, k.reachable, k.kept = nil, nil, nil
		return nodes
	}
	select {
	case k.probeWanted <- struct{}{}:
	default:
	}
	return k.markReachable(nodes, suspects)
}

// markReachable implements KeepReachable. k.mu must be held.
func (k *Tracker) markReachable(nodes []*node.Node, suspects map[node.ID]netip.AddrPort) []*node.Node {
	before := k.kept
	k.silent, k.kept = map[node.ID]bool{}, map[node.ID]*node.Node{}
	seen := make(map[node.ID]bool, len(nodes))
	for i, n := range nodes {
		seen[n.ID] = true
		if _, silent := suspects[n.ID]; !silent {
			continue
		}
		k.silent[n.ID] = true
		if !k.reachable[n.ID] {
			continue
		}
		c := before[n.ID]
		if c == nil || c.Boot != n.Boot || c.Sequence != n.Sequence {
			marked := *n
			marked.Kept = true
			c = &marked
		}
		nodes[i], k.kept[n.ID] = c, c
	}
	for id, c := range before {
		if _, silent := suspects[id]; silent && !seen[id] && k.reachable[id] {
			k.silent[id], k.kept[id] = true, c
			nodes = append(nodes, c)
		}
	}
	return nodes
}

// Run probes silent nodes on demand until ctx is done.
func (k *Tracker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.probeWanted:
		}
		began := time.Now()
		k.probePeers(ctx, k.probeTargets(k.opt.Suspects(began)))
		component.Sleep(ctx, k.opt.Config().Gossip.Interval-time.Since(began))
	}
}

// probeTargets returns the addresses of the suspects that this agent uses.
func (k *Tracker) probeTargets(suspects map[node.ID]netip.AddrPort) map[node.ID]netip.AddrPort {
	k.mu.Lock()
	defer k.mu.Unlock()
	targets := make(map[node.ID]netip.AddrPort, len(k.silent))
	for id := range k.silent {
		if addr, ok := suspects[id]; ok {
			targets[id] = addr
		}
	}
	return targets
}

// probePeers connects to each node and records the results.
func (k *Tracker) probePeers(ctx context.Context, nodes map[node.ID]netip.AddrPort) {
	cfg := k.opt.Config()
	timeout := min(probeTimeout, cmp.Or(cfg.Proxy.Connect, probeTimeout))
	slots := make(chan struct{}, maxProbes)
	var wg sync.WaitGroup
	for id, addr := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			accepted := k.acceptsConnection(ctx, cfg.Node.Address.Addr(), addr, timeout)
			<-slots
			if k.recordProbe(id, accepted) {
				k.opt.OnChange()
			}
		})
	}
	wg.Wait()
}

// acceptsConnection reports whether addr accepts a TCP connection from the hop source address. It
// tries twice, because TCP retransmits a lost SYN only after a second.
func (k *Tracker) acceptsConnection(ctx context.Context, from netip.Addr, addr netip.AddrPort, timeout time.Duration) bool {
	d := net.Dialer{Timeout: timeout / 2, KeepAlive: -1}
	if from.IsValid() && from.Is4() == addr.Addr().Is4() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	conn, err := k.opt.Network.Dial(ctx, &d, "tcp", addr.String())
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		conn, err = k.opt.Network.Dial(ctx, &d, "tcp", addr.String())
	}
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// recordProbe records a probe result and reports whether it has changed.
func (k *Tracker) recordProbe(id node.ID, accepted bool) (changed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.silent[id] {
		return false // a beat has arrived meanwhile
	}
	if k.reachable == nil {
		k.reachable = map[node.ID]bool{}
	}
	changed = k.reachable[id] != accepted
	k.reachable[id] = accepted
	return changed
}
