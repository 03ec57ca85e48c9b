package agent

import (
	"context"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/interop"
	"backhand/gossip/node"
)

// How long a starting agent listens to the cluster before it takes requests: until it has heard somebody and nobody new for
// a while, but no longer than an interval and what it may be late, nor than the most.
const (
	discoveryQuietPeriod  = 300 * time.Millisecond
	maxDiscoveryWait      = 2 * time.Second
	discoveryPollInterval = 20 * time.Millisecond
)

// startupGate is the part that holds the start up, and so all parts behind it, until the cluster is known.
type startupGate struct {
	component.Base
	agent *Agent
}

func (s startupGate) Prepare(old, _ *config.Config) (c component.Change, _ error) {
	if old == nil {
		c.Commit = func(*component.Group) { s.waitForPeers(s.agent.runCtx) }
	}
	return c, nil
}

// waitForPeers waits until this node knows its peers. Without that a front would answer its first requests with 503, and a
// member would not believe the hops of fronts that it has not heard yet. Its ports are open meanwhile, so that clients wait a
// moment instead of being refused.
func (s startupGate) waitForPeers(ctx context.Context) {
	a := s.agent
	if a.handover != nil { // it knows what its predecessor knew
		a.describeSelf(time.Now())
		a.waitForSnapshot()
		return
	}
	cfg := a.config.Load()
	if cfg.Gossip.Alone() && !cfg.Heartbeat.Listens() {
		return
	}
	start := time.Now()
	limit := min(max(cfg.Gossip.Interval*11/10, interop.HeartbeatWait(cfg)), maxDiscoveryWait)
	known, since := 0, start
	for ctx.Err() == nil {
		now := time.Now()
		if n := a.gossip.Known() + s.countHeartbeatHosts(now); n != known {
			known, since = n, now
		}
		if now.Sub(start) >= limit || known > 0 && now.Sub(since) >= discoveryQuietPeriod {
			a.waitForSnapshot() // on a busy host the snapshot may not have them yet
			return
		}
		component.Sleep(ctx, discoveryPollInterval)
	}
}

// countHeartbeatHosts returns how many hosts are known from Apache's heartbeats, without ourselves.
func (s startupGate) countHeartbeatHosts(now time.Time) int {
	a := s.agent
	var nodes []*node.Node
	if self := a.self.Load(); self != nil {
		nodes = append(nodes, self)
	}
	return len(a.heartbeat.AppendNodes(nodes, now, configuredPhysicals(a.config.Load()))) - len(nodes)
}
