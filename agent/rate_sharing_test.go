package agent

import (
	"testing"

	"backhand/agent/internal/process/upgrade"
)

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
