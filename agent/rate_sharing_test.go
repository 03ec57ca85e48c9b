package agent

import (
	"testing"
	"time"

	"backhand/agent/internal/upgrade"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/node"
)

const sharedRateRoute = "[[route]]\npath = \"/\"\nanswer = 204\nrate = \"10/m\"\nrate_scope = \"cluster\"\n"

func TestSharedRateNeedsEnforcedKeys(t *testing.T) {
	for _, hasKeys := range []bool{true, false} {
		simulate(t, 1, func(c *simCluster) {
			c.noKeys = !hasKeys
			h := c.addAgents("", "lb1")[0]
			h.reload(sharedRateRoute)
			peers := &ratePeers{agent: h.agent}
			if hasSecret := peers.Secret(peers.SendingKey()) != nil; hasSecret != hasKeys {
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
	state, sharer := upgrade.NewHandover(), &rateSharer{agent: next.Agent}
	(&rateSharer{agent: old.Agent}).HandOver(state)
	sharer.TakeOver(state)
	if _, err := sharer.Prepare(nil, nil); err != nil {
		t.Fatal(err)
	}
	next.run()
	if code, _ := next.get("/"); code != 429 {
		t.Errorf("status %d in the new agent, want 429", code)
	}

	// Agents of older releases pass every gossip note to the farm store, so the store must accept a
	// note with rate counts without an error.
	note := appendRateNote(nil, make([]byte, 1000))
	if err := next.farmStore.Hear(node.ID{1}, note, time.Now()); err != nil || len(note) > gossip.MaxNote {
		t.Errorf("a note of %d bytes: %v", len(note), err)
	}
	for size := len(rateNoteHeader); size < 8; size++ {
		if next.dispatchNote(node.ID{1}, note[:size], time.Now()) == nil {
			t.Errorf("a note that ends after %d bytes is accepted", size)
		}
	}
}
