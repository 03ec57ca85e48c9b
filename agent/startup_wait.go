package agent

import (
	"bytes"
	"context"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/interop"
	"backhand/agent/internal/process/component"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

// A starting agent serves requests once it knows a peer and has learned of no new peer or state of
// a physical for a quiet period. It waits at most one beat interval plus jitter, and never more
// than maxDiscoveryWait.
const (
	discoveryQuietPeriod  = 300 * time.Millisecond
	maxDiscoveryWait      = 2 * time.Second
	discoveryPollInterval = 20 * time.Millisecond
	stateRequestInterval  = 40 * time.Millisecond // repeats make up for loss
)

// startupGate is the component that delays all later components until the cluster is known.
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

// waitForPeers waits for peer discovery. Without it a front would answer its first requests
// with 503, and a member would reject hops from unknown peers. The ports are already open, so
// clients wait briefly instead of being refused.
func (s startupGate) waitForPeers(ctx context.Context) {
	a := s.agent
	if a.handover != nil { // the old process handed over its peers
		a.describeSelf(time.Now())
		a.waitForSnapshot()
		if a.liveness.ProbeAll(ctx) { // it may have depended on silent members
			a.waitForSnapshot()
		}
		return
	}
	cfg := a.config.Load()
	if cfg.Gossip.Alone() && !cfg.Heartbeat.Listens() {
		return
	}
	start := time.Now()
	limit := min(max(cfg.Gossip.Interval*11/10, interop.HeartbeatWait(cfg)), maxDiscoveryWait)
	known, since := 0, start
	var request []byte
	var requested time.Time
	for ctx.Err() == nil {
		now := time.Now()
		if n := a.gossip.Known() + s.countHeartbeatHosts(now); n != known {
			known, since = n, now
		}
		if known > 0 && len(cfg.Route) > 0 && !a.opt.Announce && now.Sub(requested) >= stateRequestInterval {
			if next := a.farmStore.StateRequest(); !bytes.Equal(next, request) {
				request, since = next, now
			}
			requested = now
			_ = a.gossip.SendNote(request) // gossip reports send errors as a finding
		}
		if now.Sub(start) >= limit || (known > 0 && now.Sub(since) >= discoveryQuietPeriod) {
			a.waitForSnapshot() // on a busy host the snapshot may lag
			return
		}
		pace.Sleep(ctx, discoveryPollInterval)
	}
}

// countHeartbeatHosts returns the number of other hosts known from Apache heartbeats.
func (s startupGate) countHeartbeatHosts(now time.Time) int {
	a := s.agent
	var nodes []*node.Node
	if self := a.self.Load(); self != nil {
		nodes = append(nodes, self)
	}
	return len(a.heartbeat.AppendNodes(nodes, now, configuredPhysicals(a.config.Load()))) - len(nodes)
}
