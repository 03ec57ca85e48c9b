package agent

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"backhand/agent/internal/component"
	"backhand/gossip/node"
)

// If all peers fall silent at once, this host has more likely lost their beats than they have all
// failed. Each is then probed by TCP once per beat interval, and kept if it accepts.
const (
	maxLivenessProbes    = 64 // concurrent
	livenessProbeTimeout = time.Second
)

// livenessTracker tracks which silent nodes still accept connections.
type livenessTracker struct {
	probeWanted chan struct{} // signals that there are nodes to probe

	mu        sync.Mutex
	silent    map[node.ID]bool       // silent nodes that this agent uses
	reachable map[node.ID]bool       // the last probe succeeded
	kept      map[node.ID]*node.Node // the copies published in snapshots
}

func newLivenessTracker() *livenessTracker {
	return &livenessTracker{probeWanted: make(chan struct{}, 1)}
}

// keepReachablePeers sets Kept on nodes that seem silent only because of a local fault and that TCP
// still reaches. Such a node stays in the result even after gossip has dropped it.
func (a *Agent) keepReachablePeers(nodes []*node.Node, now time.Time) []*node.Node {
	k, suspects := a.liveness, a.gossip.Suspects(now)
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

// markReachable implements keepReachablePeers. k.mu must be held.
func (k *livenessTracker) markReachable(nodes []*node.Node, suspects map[node.ID]netip.AddrPort) []*node.Node {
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

// probeSilentPeers probes silent nodes on demand until ctx is done.
func (a *Agent) probeSilentPeers(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.liveness.probeWanted:
		}
		began := time.Now()
		a.probePeers(ctx, a.liveness.probeTargets(a.gossip.Suspects(began)))
		component.Sleep(ctx, a.config.Load().Gossip.Interval-time.Since(began))
	}
}

// probeTargets returns the addresses of the suspects that this agent uses.
func (k *livenessTracker) probeTargets(suspects map[node.ID]netip.AddrPort) map[node.ID]netip.AddrPort {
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
func (a *Agent) probePeers(ctx context.Context, nodes map[node.ID]netip.AddrPort) {
	cfg := a.config.Load()
	timeout := min(livenessProbeTimeout, cmp.Or(cfg.Proxy.Connect, livenessProbeTimeout))
	slots := make(chan struct{}, maxLivenessProbes)
	var wg sync.WaitGroup
	for id, addr := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			accepted := a.acceptsConnection(ctx, cfg.Node.Address.Addr(), addr, timeout)
			<-slots
			if a.liveness.recordProbe(id, accepted) {
				a.requestSnapshot()
			}
		})
	}
	wg.Wait()
}

// acceptsConnection reports whether addr accepts a TCP connection from the hop source address. It
// tries twice, because TCP retransmits a lost SYN only after a second.
func (a *Agent) acceptsConnection(ctx context.Context, from netip.Addr, addr netip.AddrPort, timeout time.Duration) bool {
	d := net.Dialer{Timeout: timeout / 2, KeepAlive: -1}
	if from.IsValid() && from.Is4() == addr.Addr().Is4() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	conn, err := a.network.Dial(ctx, &d, "tcp", addr.String())
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		conn, err = a.network.Dial(ctx, &d, "tcp", addr.String())
	}
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// recordProbe records a probe result and reports whether it has changed.
func (k *livenessTracker) recordProbe(id node.ID, accepted bool) (changed bool) {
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
