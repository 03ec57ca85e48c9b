package agent

import (
	"testing"
	"time"
)

// proxy.drain limits the wait for in-flight requests. The wait for peers to learn of the shutdown
// is separate, because they send new requests until then.
func TestLeaveDelayIsIndependentOfDrainTimeout(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		h := c.addAgents("[proxy]\ndrain = '0s'\n", "www1")[0]
		begun := time.Now()
		h.stop()
		if took := time.Since(begun); took < h.agent.config.Load().Gossip.Interval {
			c.t.Errorf("the agent stopped after %v, before all peers could learn of it", took)
		}
	})
}
