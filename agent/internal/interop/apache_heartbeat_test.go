package interop

import (
	"math"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/gossip/admit"
	"backhand/gossip/heartbeat"
)

func TestWorkers(t *testing.T) {
	now := time.Unix(1, 0)
	health, err := healthcheck.New(healthcheck.Config{Farm: "web", URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		what              string
		workers, requests int
		want              heartbeat.Message
	}{
		{"slots if the workers are unknown", 0, 2, heartbeat.Message{Ready: 1, Busy: 2}},
		{"configured workers", 150, 30, heartbeat.Message{Ready: 120, Busy: 30}},
		{"more requests than workers", 2, 3, heartbeat.Message{Ready: 1, Busy: 3}},
	} {
		o := &Origin{Health: health, Meter: admit.NewMeter(2.5, now), Workers: row.workers}
		for range row.requests {
			o.Meter.Admit(new(admit.Metered), now, admit.Job{Limit: math.Inf(1)})
		}
		if got := heartbeat.Announce(o.workers(now)); got != row.want {
			t.Errorf("%s: %+v, want %+v", row.what, got, row.want)
		}
	}
}

func TestALeavingAgentWaitsForApache(t *testing.T) {
	var cfg config.Config
	h := &Heartbeat{agent: &Agent{Config: func() *config.Config { return &cfg }}}
	if got := h.Leave(t.Context()); got != 0 {
		t.Errorf("without Apache: waited %v, want 0", got)
	}
	cfg.Heartbeat.Send.Addr = netip.MustParseAddrPort("239.0.1.1:27999")
	if got := h.Leave(t.Context()); got != 1100*time.Millisecond {
		t.Errorf("with Apache: waited %v, want 1.1s", got)
	}
}
