//go:build long

package agent

import (
	"testing"
	"time"

	"backhand/gossip/finding"
)

const sharedRateRoute = "[[route]]\npath = \"/\"\nanswer = 204\nrate = \"10/m\"\nrate_scope = \"cluster\"\n"

func TestSharedRateNeedsEnforcedKeys(t *testing.T) {
	for _, hasKeys := range []bool{true, false} {
		simulate(t, 1, func(c *simCluster) {
			c.noKeys = !hasKeys
			h := c.addAgents("", "lb1")[0]
			h.reload(sharedRateRoute)
			keys := h.agent.rates.Keys()
			if hasSecret := keys.ChannelKey(keys.Sealing()) != nil; hasSecret != hasKeys {
				c.errorf("keys: %v, but a secret for counts: %v", hasKeys, hasSecret)
			}
			time.Sleep(10 * time.Second)
			if got := h.findings(finding.Rate.Name); (got == "") != hasKeys {
				c.errorf("keys: %v, but the findings are %q", hasKeys, got)
			}
		})
	}
}
