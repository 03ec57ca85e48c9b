package agent

import (
	"testing"
	"time"

	"backhand/agent/internal/upgrade"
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

func TestRateLimitsAreHandedOver(t *testing.T) {
	t.Parallel()
	const text = "{head}[[route]]\npath = \"/\"\nanswer = 204\nrate = \"1/d\"\n"
	old, next := startAgent(t, text, Options{}), prepareAgent(t, text)
	if code, _ := old.get("/"); code != 204 {
		t.Fatalf("status %d", code)
	}
	if err := next.open(Options{}); err != nil {
		t.Fatal(err)
	}
	state := upgrade.NewHandover()
	old.rates.HandOver(state)
	next.rates.TakeOver(state)
	if _, err := next.rates.Prepare(nil, nil); err != nil {
		t.Fatal(err)
	}
	next.run()
	if code, _ := next.get("/"); code != 429 {
		t.Errorf("status %d in the new agent, want 429", code)
	}
}
