package farmguard

import (
	"context"
	"time"

	"backhand/agent/internal/health/probes"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	probeInterval  = time.Second     // per member, while a command needs the result
	probeTimeout   = 2 * time.Second // allows for one lost SYN
	probeTTL       = 2 * time.Second // of a success
	failedProbeTTL = 5 * time.Second
	maxOpenProbes  = 8 // members without a result that one question probes at a time
)

type reachability int

const (
	unreachable reachability = iota
	unknown
	reachable
)

// contact holds the probes of one member.
type contact struct {
	isProbing bool
	probedAt  time.Time // start of the last probe
	result    reachability
	expires   time.Time // of the result
}

// reach determines whether so many of the members accept requests from this agent. Beats do not
// show that, and the last request may be long ago. g.mu must be held.
func (g *Guard) reach(ctx context.Context, members []*node.Member, want int, now time.Time) reachability {
	var counts [reachable + 1]int
	for _, m := range members {
		counts[g.reachMember(ctx, m, now)]++
		if counts[reachable] == want {
			return reachable
		}
		if counts[unknown] == maxOpenProbes {
			break
		}
	}
	if counts[reachable]+counts[unknown] >= want {
		return unknown
	}
	return unreachable
}

// reachMember returns the current result for m, and starts a probe if one is due.
func (g *Guard) reachMember(ctx context.Context, m *node.Member, now time.Time) reachability {
	if readBeat(m).HomePages.Pending {
		return unknown
	}
	if m.Self || !probes.IsSafeToProbe(m) {
		return reachable
	}
	c := g.contacts[m.Key]
	if c == nil {
		c = new(contact)
		g.contacts[m.Key] = c
	}
	if !g.isClosed && !c.isProbing && now.Sub(c.probedAt) >= probeInterval {
		c.isProbing, c.probedAt = true, now
		g.probes.Go(func() { g.runProbe(ctx, m, c) })
	}
	if now.After(c.expires) {
		return unknown
	}
	return c.result
}

func (g *Guard) runProbe(ctx context.Context, m *node.Member, c *contact) {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := g.probe(probeCtx, m)
	g.mu.Lock()
	defer g.mu.Unlock()
	c.isProbing = false
	if err == nil {
		c.result, c.expires = reachable, time.Now().Add(probeTTL)
	} else if ctx.Err() == nil {
		c.result, c.expires = unreachable, time.Now().Add(failedProbeTTL)
	}
}

// reachesAny waits until one of the members is known to be reachable, or none is.
func (g *Guard) reachesAny(ctx context.Context, members []*node.Member) bool {
	for {
		g.mu.Lock()
		result := g.reach(ctx, members, 1, time.Now())
		g.mu.Unlock()
		if result != unknown || !pace.Sleep(ctx, 10*time.Millisecond) {
			return result == reachable
		}
	}
}

// Close waits for the running probes, and prevents further ones.
func (g *Guard) Close() {
	g.mu.Lock()
	g.isClosed = true
	g.mu.Unlock()
	g.probes.Wait()
}
