//go:build long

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

func TestQuietSiteHasSnapshotsOnlyForBeatsAndBadResults(t *testing.T) {
	for r, wantPerSecond := range map[release]int{goodRelease: 3, brokenAPI: 10, missingPages: 10} {
		t.Run(string(r), func(t *testing.T) {
			simulateSite(t, siteLayout{fronts: 1, members: 1}, func(s *simSite) {
				const seconds = 3
				front, snapshots := s.fronts[0], map[time.Time]bool{}
				s.members[0].app.set(r)
				for range 10 * seconds {
					code, _ := s.visitor.get(front, "/api/")
					ended := time.Now()
					time.Sleep(maxSnapshotInterval)
					taken := front.agent.Snapshot().Taken
					snapshots[taken] = true
					if code != http.StatusOK && taken.Before(ended) {
						s.errorf("no snapshot has followed the status %d", code)
					}
				}
				if len(snapshots) > wantPerSecond*seconds {
					s.errorf("got %d snapshots in %d s, want at most %d per second", len(snapshots), seconds, wantPerSecond)
				}
			})
		})
	}
}
