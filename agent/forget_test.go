//go:build long

package agent

import (
	"fmt"
	"strings"
	"testing"

	"backhand/gossip/node"
)

// waitForPeers waits until the agent lists the given numbers of live and silent peers.
func (h *simHost) waitForPeers(live, silent int) {
	h.cluster.t.Helper()
	h.cluster.eventually(func() error {
		s, got := h.agent.Snapshot(), map[bool]int{}
		for _, n := range s.Nodes {
			if n.ID != s.Self {
				got[s.Taken.Sub(n.Heard) > n.Beats(node.SilentBeats)]++
			}
		}
		if got[false] != live || got[true] != silent {
			return fmt.Errorf("%d live and %d silent peers, want %d and %d", got[false], got[true], live, silent)
		}
		return nil
	})
}

func TestForget(t *testing.T) {
	for keys, want := range map[bool]string{true: "1 of 1 other agents forgot it", false: "keys are not enforced"} {
		t.Run(fmt.Sprint("keys=", keys), func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				c.unicast, c.noKeys = true, !keys
				all := c.addAgents("", "lb", "localhost", "localhost")
				front, other, gone := all[0], all[1], all[2]
				front.waitForPeers(2, 0)
				other.waitForPeers(2, 0)
				for name, want := range map[string]string{"localhost": "still live", "lb": "is this node", "db": "unknown node"} {
					_, err := front.client().Forget(c.ctx, name, "ann")
					c.wantError(err, want)
				}
				c.must(gone.agent.Drain())
				gone.stop()
				front.waitForPeers(1, 1)
				other.waitForPeers(1, 1)
				report, err := front.client().Forget(c.ctx, "localhost", "ann")
				if err != nil || !strings.Contains(report, want) || !strings.Contains(report, gone.addr.String()+":80") {
					c.t.Errorf("unexpected report %q or error %v", report, err)
				}
				front.waitForPeers(1, 0)
				if !keys {
					other.waitForPeers(1, 1)
					return
				}
				other.waitForPeers(1, 0)

				// Restart the forgotten node with the same ID and state directory.
				id := gone.agent.state.ID()
				gone.start()
				front.waitForPeers(2, 0)
				if n := front.agent.Snapshot().Node(id); n == nil || n.State != node.Draining {
					c.t.Errorf("after its restart, the node is %+v, want it draining", n)
				}
			})
		})
	}
}

func TestReplacedHostIsNotListedAsLost(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.unicast, c.noKeys = true, true
		front, old := c.addAgent("lb", ""), c.addAgent("web-0", "")
		front.waitForPeers(1, 0)
		old.stop()
		front.waitForPeers(0, 1)
		replacement := c.addAgent("web-0", "")
		front.waitForPeers(1, 0)
		if front.agent.Snapshot().Node(replacement.agent.state.ID()) == nil {
			c.t.Error("the new node is not listed")
		}
	})
}
