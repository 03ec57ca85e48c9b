package agent

import (
	"net/http"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestTrafficDetector(t *testing.T) {
	live := new(node.Live)
	s := &node.Snapshot{Taken: time.Now(), Farms: []*node.Farm{{Members: []*node.Member{{Live: live}}}}}
	var d trafficDetector
	for _, step := range []struct {
		name     string
		after    time.Duration
		requests int
		want     bool
	}{
		{"no request yet", 0, 0, false},
		{"a few requests", time.Second, busyRequests, false},
		{"a burst", 100 * time.Millisecond, busyRequests + 1, true},
		{"the next second", time.Second, 0, true},
		{"its middle", 500 * time.Millisecond, 0, true},
		{"only open requests", 500 * time.Millisecond, 0, false},
	} {
		s.Taken = s.Taken.Add(step.after)
		for range step.requests {
			live.Start()
		}
		if got := d.isBusy(s); got != step.want {
			t.Errorf("%s: isBusy = %v, want %v", step.name, got, step.want)
		}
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
