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
	settleQuiet = 300 * time.Millisecond
	settleMost  = 2 * time.Second
	settleLook  = 20 * time.Millisecond
)

// settling is the part that holds the start up, and so all parts behind it, until the cluster is known.
type settling struct {
	component.Plain
	agent *Agent
}

func (s settling) Prepare(old, _ *config.Config) (c component.Change, _ error) {
	if old == nil {
		c.Commit = func(*component.Group) { s.settle(s.agent.asked) }
	}
	return c, nil
}

// settle waits until this node knows its peers. Without that a front would answer its first requests with 503, and a
// member would not believe the hops of fronts that it has not heard yet. Its ports are open meanwhile, so that clients wait a
// moment instead of being refused.
func (s settling) settle(ctx context.Context) {
	a := s.agent
	if a.estate != nil { // it knows what its predecessor knew
		a.describe(time.Now())
		a.waitForMerge()
		return
	}
	cfg := a.config.Load()
	if cfg.Gossip.Alone() && !cfg.Heartbeat.Listens() {
		return
	}
	start := time.Now()
	most := min(max(cfg.Gossip.Interval*11/10, interop.HeartbeatsCome(cfg)), settleMost)
	known, since := 0, start
	for ctx.Err() == nil {
		now := time.Now()
		if n := a.gossip.Known() + s.heardHosts(now); n != known {
			known, since = n, now
		}
		if now.Sub(start) >= most || known > 0 && now.Sub(since) >= settleQuiet {
			a.waitForMerge() // on a busy host the snapshot may not have them yet
			return
		}
		component.Sleep(ctx, settleLook)
	}
}

// heardHosts returns how many hosts are known from Apache's heartbeats, without ourselves.
func (s settling) heardHosts(now time.Time) int {
	a := s.agent
	var nodes []*node.Node
	if self := a.self.Load(); self != nil {
		nodes = append(nodes, self)
	}
	return len(a.heartbeat.AppendNodes(nodes, now, physicals(a.config.Load()))) - len(nodes)
}
