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

// Where all peers fall silent at once this host is cut off from beats rather than that all of them are gone. Then each is
// asked by a TCP connection whether it is there, once an interval; who accepts it is kept.
const (
	maxLivenessProbes    = 64          // connects at a time
	livenessProbeTimeout = time.Second // for one
)

// livenessTracker knows which of the silent nodes still accept connections.
type livenessTracker struct {
	probeWanted chan struct{} // there are nodes to ask

	mu        sync.Mutex
	silent    map[node.ID]bool       // that are silent, and of use here
	reachable map[node.ID]bool       // the last connect was accepted
	kept      map[node.ID]*node.Node // as they are published
}

func newLivenessTracker() *livenessTracker {
	return &livenessTracker{probeWanted: make(chan struct{}, 1)}
}

// keepReachablePeers marks those nodes as kept that are suspected to be silent for our own sake, and that TCP reaches. While one is, it
// stays even when gossip lists it no more.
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

// markReachable is called with mu held.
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

// probeSilentPeers asks silent nodes whether they are there, until the context ends.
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

// probeTargets returns the addresses of those of the silent nodes that are of use here.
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

// probePeers connects to each of the nodes and notes who accepts.
func (a *Agent) probePeers(ctx context.Context, nodes map[node.ID]netip.AddrPort) {
	cfg := a.config.Load()
	timeout := min(livenessProbeTimeout, cmp.Or(cfg.Proxy.Connect, livenessProbeTimeout))
	slots := make(chan struct{}, maxLivenessProbes)
	var wg sync.WaitGroup
	for id, addr := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			accepted := acceptsConnection(ctx, cfg.Node.Address.Addr(), addr, timeout)
			<-slots
			if a.liveness.recordProbe(id, accepted) {
				a.requestSnapshot()
			}
		})
	}
	wg.Wait()
}

// acceptsConnection reports whether the node acceptsConnection a connection from the address that hops leave from. It is asked twice, since what was
// lost on the way is sent again by TCP only after a second.
func acceptsConnection(ctx context.Context, from netip.Addr, addr netip.AddrPort, timeout time.Duration) bool {
	d := net.Dialer{Timeout: timeout / 2, KeepAlive: -1}
	if from.IsValid() && from.Is4() == addr.Addr().Is4() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	conn, err := d.DialContext(ctx, "tcp", addr.String())
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		conn, err = d.DialContext(ctx, "tcp", addr.String())
	}
	if err != nil {
		return false
	}
	_ = conn.Close() // that it was accepted is all there is to know
	return true
}

// recordProbe notes whether a node has accepted a connection, and reports whether that is news.
func (k *livenessTracker) recordProbe(id node.ID, accepted bool) (changed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.silent[id] {
		return false // it was heard meanwhile
	}
	if k.reachable == nil {
		k.reachable = map[node.ID]bool{}
	}
	changed = k.reachable[id] != accepted
	k.reachable[id] = accepted
	return changed
}
