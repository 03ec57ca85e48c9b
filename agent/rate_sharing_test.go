package agent

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"backhand/agent/internal/upgrade"
	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/status"
)

const sharedRateRoute = "[[route]]\npath = \"/\"\nanswer = 204\nrate = \"10/m\"\nrate_scope = \"cluster\"\n"

func TestSharedRateNeedsEnforcedKeys(t *testing.T) {
	t.Parallel()
	for _, hasKeys := range []bool{true, false} {
		f := startPeers(t, hasKeys, "lb1")[0]
		f.run()
		text, err := os.ReadFile(f.file)
		if err != nil {
			t.Fatal(err)
		}
		if f.write(string(text) + sharedRateRoute); f.Reload() != nil {
			t.Fatal(f.Reload())
		}
		peers := &ratePeers{agent: f.Agent}
		if hasSecret := peers.Secret(peers.SendingKey()) != nil; hasSecret != hasKeys {
			t.Errorf("keys: %v, but a secret for counts: %v", hasKeys, hasSecret)
		}
		f.eventually(func() error {
			all := f.View().Findings
			if slices.ContainsFunc(all, func(f status.Finding) bool { return f.Kind == findingRate }) == hasKeys {
				return fmt.Errorf("keys: %v, but the findings are %v", hasKeys, all)
			}
			return nil
		})
	}
}

func TestRateLimitsAreHandedOver(t *testing.T) {
	t.Parallel()
	const text = "{head}[[route]]\npath = \"/\"\nanswer = 204\nrate = \"1/d\"\n"
	old, next := start(t, text, Options{}), prepare(t, text)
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
