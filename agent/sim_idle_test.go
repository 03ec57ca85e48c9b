package agent

import (
	"net/http"
	"testing"
	"time"
)

func TestIdleAgentDoesNoUnusedWork(t *testing.T) {
	for name, tc := range map[string]struct {
		hosts, settings        string
		minSamples, maxSamples int
	}{
		"one host":             {"['10.0.0.1']", "", 9, 13},
		"one of two":           {"['10.0.0.1', '10.0.0.2']", "", 55, 65},
		"one behind a HAProxy": {"['10.0.0.1']", "[agent_check]\nlisten = '10.0.0.1:4447'\n", 55, 65},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				c.unicast = true
				h := c.addHost("www1")
				h.edits = []string{"[node]", "hosts = " + tc.hosts + "\n[node]"}
				h.settings = routeToWeb + h.serve(func(http.ResponseWriter, *http.Request) {}) + tc.settings
				h.start()
				time.Sleep(10 * time.Second)
				samples, snapshots := map[time.Time]bool{}, map[time.Time]bool{}
				for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(minSnapshotInterval) {
					h.agent.describeMu.Lock()
					samples[h.agent.lastSample] = true
					h.agent.describeMu.Unlock()
					snapshots[h.agent.snapshot.Load().Taken] = true
				}
				if n := len(samples); n < tc.minSamples || n > tc.maxSamples {
					c.errorf("got %d samples in a minute, want %d to %d", n, tc.minSamples, tc.maxSamples)
				}
				if n := len(snapshots); n < 55 || n > 65 {
					c.errorf("got %d snapshots in a minute, want one for each beat", n)
				}
			})
		})
	}
}
