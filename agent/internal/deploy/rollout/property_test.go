package rollout

import (
	"flag"
	"slices"
	"testing"
)

var seeds = flag.Uint64("rollout.seeds", 6, "number of random clusters")

// TestRandomFaults deploys again and again while beats are lost, delayed and reordered, the network
// is partitioned, commands are killed and agents restart. Afterwards all hosts must be able to
// deploy.
func TestRandomFaults(t *testing.T) {
	programs := 0
	for seed := range *seeds {
		layouts := [][][]string{
			{web, web, web, web},
			{web, web, {"api", "web"}, {"api", "web"}, {"api"}},
			{web, web, web, web, web},
		}
		c := newCluster(t, seed, layouts[seed%3]...)
		maxOut, members := 1+int(seed%2), c.nodes[1:]
		for i := range 600 {
			if i%40 == 0 {
				c.changeNetwork()
			}
			for _, n := range members {
				before := n.host.Step
				c.injectEvent(n, maxOut)
				if before == Stopped && n.host.Step == Running {
					programs++
				}
			}
			c.tick()
			c.checkSafety(seed, maxOut)
		}
		c.loss, c.maxDelay = 0.3, 2
		for _, n := range c.nodes {
			n.side = 0
			n.host.Abort("killed", c.now())
			if n.host.Step == Failed {
				n.host.SetDrained(false, c.now())
			}
		}
		c.finish(seed, maxOut)
		c.run(expiryTicks) // all failures become known
		for _, n := range members {
			c.begin(n, Request{Version: "last", MaxOut: maxOut})
		}
		c.finish(seed, maxOut)
		for _, n := range members {
			if n.host.Version != "last" || n.host.Error != "" {
				t.Fatalf("seed %d: %s did not deploy: %s", seed, n.name, n.host.Error)
			}
		}
	}
	if programs < int(*seeds) {
		t.Errorf("only %d programs ran during the faults", programs)
	}
}

func (c *modelCluster) changeNetwork() {
	c.loss = []float64{0, 0.3, 0.6}[c.rand.IntN(3)]
	c.maxDelay = []int{0, 3, 12}[c.rand.IntN(3)]
	switch c.rand.IntN(6) {
	case 0:
		for _, n := range c.nodes {
			n.side = c.rand.IntN(2)
		}
	case 1: // the partition continues
	default:
		for _, n := range c.nodes {
			n.side = 0
		}
	}
}

// injectEvent makes a random event happen on node n: an action of an operator, of the deploy
// command or of the agent.
func (c *modelCluster) injectEvent(n *modelNode, maxOut int) {
	switch h, dice := n.host, c.rand.IntN(200); {
	case dice < 2:
		c.restart(n)
	case dice < 3:
		h.Abort("killed", c.now())
	case dice < 8:
		h.End("exit status 1", c.now())
	case dice < 20 && h.Step == Failed:
		h.SetDrained(false, c.now())
	case dice < 50 && !h.IsActive():
		c.begin(n, Request{MaxOut: maxOut})
	case dice > 100:
		c.runProgram(n)
	}
}

// finish runs until no deployment is active.
func (c *modelCluster) finish(seed uint64, maxOut int) {
	for i := 0; slices.ContainsFunc(c.nodes, func(n *modelNode) bool { return n.host.IsActive() }); i++ {
		if i == 1000 {
			c.t.Fatalf("seed %d: the deployments do not end", seed)
		}
		for _, n := range c.nodes {
			c.runProgram(n)
		}
		c.tick()
		c.checkSafety(seed, maxOut)
	}
}

func (c *modelCluster) checkSafety(seed uint64, maxOut int) {
	out := map[string]int{}
	for _, n := range c.nodes {
		seen, listed := c.nodes[0].table[n.name]
		for _, farm := range n.farms {
			// A host also counts as out of service while the front still considers it
			// drained.
			if n.host.Step.HasTurn() || n.host.Step == Failed || seen.peer.Drained {
				out[farm]++
				if out[farm] > maxOut {
					c.t.Fatalf("seed %d, tick %d: %d members of %s are out", seed, c.ticks, out[farm], farm)
				}
			}
		}
		if n.host.Step == Running && listed && !seen.peer.Beat.Step.Withdraws() {
			c.t.Fatalf("seed %d, tick %d: %s gets requests while its program runs", seed, c.ticks, n.name)
		}
	}
}
