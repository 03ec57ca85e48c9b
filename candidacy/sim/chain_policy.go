package sim

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// All simulated requests are GETs of the same page.
const requestHost = "www.example.com"

var requestClass = node.ClassOf("GET", requestHost, "/")

// chainChooser chooses members for all fronts with the agent's real candidacy code.
type chainChooser struct {
	sim             *simulation
	rand            *rand.Rand
	refreshInterval int64
	fronts          []chainFront

	req           candidacy.Request
	candidates    []*node.Member
	tried         []*node.Member
	nodes         []*node.Node
	highWaterMark node.HighWater
	highWaterAt   int64 // time of the last update of highWaterMark
	highWaterLoad float64
}

// chainFront is the state of one front's agent.
type chainFront struct {
	chain      *candidacy.Chain
	live       *node.LiveSet
	farm       *node.Farm
	members    []*node.Member // the farm's members, by node index
	snapshotAt int64
}

// newChainChooser returns a chooser for a chain that has already been validated.
func newChainChooser(lines []string, sim *simulation, rng *rand.Rand) *chainChooser {
	c := &chainChooser{
		sim: sim, rand: rng, refreshInterval: int64(sim.scenario.refreshInterval(sim.simCase)), fronts: make([]chainFront, len(sim.fronts)), highWaterAt: -1,
	}
	for i := range c.fronts {
		chain, _ := candidacy.Builtin().Parse(lines)
		c.fronts[i] = chainFront{chain: chain, live: node.NewLiveSet(), members: make([]*node.Member, len(sim.members))}
		sim.fronts[i].lastBeats = make([]*node.Node, sim.numNodes())
	}
	return c
}

func (c *chainChooser) onBeat(*front, *node.Node) {}

func (c *chainChooser) onProbe(*message) {}

func (c *chainChooser) choose(f *front, r *request) int32 {
	cf := &c.fronts[f.index]
	now := c.sim.time()
	if cf.farm == nil || c.sim.now >= cf.snapshotAt+c.refreshInterval {
		c.takeSnapshot(f, cf, now)
	}
	c.req = candidacy.Request{
		Method: "GET", Host: requestHost, Path: "/", Client: netip.IPv4Unspecified(), Now: now, Rand: c.rand, Farm: cf.farm,
	}
	c.tried = c.tried[:0]
	for _, i := range r.tried {
		if m := cf.members[i]; m != nil {
			c.tried = append(c.tried, m)
		}
	}
	c.candidates = cf.chain.AppendCandidates(c.candidates[:0], &c.req, c.tried)
	left := cf.chain.Select(&c.req, c.candidates)
	if len(left) == 0 {
		return noMember
	}
	m := left[0]
	r.hasLimit = c.req.Limit > 0 && len(left) > 1 && r.refusals < min(c.req.Hops, c.sim.maxTries-1)
	if r.hasLimit {
		r.limit = c.req.Limit
	}
	m.Live.StartClass(requestClass)
	return indexOfNode(m.Node)
}

// takeSnapshot rebuilds the front's snapshot. Unlike in an agent, this happens only on demand.
func (c *chainChooser) takeSnapshot(f *front, cf *chainFront, now time.Time) {
	c.nodes = c.nodes[:0]
	if own := f.lastBeats[f.nodeIndex]; own != nil {
		c.nodes = append(c.nodes, own)
	}
	for i := range f.lastBeats {
		// Start with the nodes that are only fronts: they sort first, and sorted input is faster.
		i += len(c.sim.members)
		if i >= len(f.lastBeats) {
			i -= len(f.lastBeats)
		}
		if n := f.lastBeats[i]; n != nil && int32(i) != f.nodeIndex {
			c.nodes = append(c.nodes, n)
		}
	}
	snap := node.NewSnapshot(node.Parts{
		Taken: now, Self: f.id, Nodes: c.nodes, HighWater: c.highWater(now), Live: cf.live,
	})
	cf.snapshotAt = c.sim.now
	clear(cf.members)
	cf.farm = snap.Farm(farmName)
	if cf.farm == nil {
		return
	}
	for _, m := range cf.farm.Members {
		cf.members[indexOfNode(m.Node)] = m
	}
	cf.chain.Prepare(cf.farm, now)
}

// highWater returns the load high-water mark. All agents get the same beats, so they share one.
func (c *chainChooser) highWater(now time.Time) float64 {
	if c.highWaterAt < 0 || c.sim.now-c.highWaterAt >= int64(c.sim.simCase.Interval) {
		c.highWaterLoad, c.highWaterAt = c.highWaterMark.Update(c.nodes, nil, now), c.sim.now
	}
	return c.highWaterLoad
}

func (c *chainChooser) onAttemptEnd(f *front, r *request) {
	cf := &c.fronts[f.index]
	m := cf.members[r.member]
	if m == nil {
		return // no longer in the snapshot
	}
	now := c.sim.time()
	live := m.Live
	switch r.outcome {
	case outcomeOK, outcomeErrorResponse:
		live.Connected()
		live.Answered(time.Duration(c.sim.now - r.dispatchedAt))
		if m.Answers() || m.Self {
			live.Heard(r.load, now)
		}
		result := node.Completed
		if r.outcome == outcomeErrorResponse {
			result = node.Failed
			live.Fail(now)
		}
		live.Record(now, node.Sample{Class: requestClass, Result: result, Took: time.Duration(c.sim.now - r.dispatchedAt)})
	case outcomeRefused:
		// The member did not count the request, so end it before recording the reported load.
		live.Refuse()
		live.End()
		live.Heard(r.load, now)
		return
	case outcomeConnectFailed:
		live.Fail(now)
		live.ConnectFailed(now)
	case outcomeConnReset:
		live.Fail(now)
	}
	live.End()
}
