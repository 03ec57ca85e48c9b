//go:build long

package agent

import (
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/node"
)

// startJob makes a batch job take all CPUs of the host.
func (h *simHost) startJob() {
	h.sampler.use.Store(&node.HostUse{Cores: 2, CPU: 1, Unit: "backup.service"})
}

// countPagesAt sends 30 requests of new visitors, and returns how many the member has served.
func (s *simSite) countPagesAt(member *simHost) (count int) {
	for i := range 30 {
		if _, body := s.visitor.get(s.fronts[i%len(s.fronts)], "/"); body == member.name {
			count++
		}
		time.Sleep(100 * time.Millisecond)
	}
	return count
}

func TestAutoAvoidsOtherWork(t *testing.T) {
	for _, layout := range []siteLayout{
		{fronts: 2, members: 3},
		{fronts: 2, members: 3, announcing: true},
		{fronts: 1, members: 3, chain: stickyChain},
		{identical: true, members: 3},
	} {
		simulateSite(t, layout, func(s *simSite) {
			want := func(when string, least, most int) {
				time.Sleep(3500 * time.Millisecond)
				if n := s.countPagesAt(s.members[0]); n < least || n > most {
					s.errorf("%+v: %s, the host gets %d of 30 pages", layout, when, n)
				}
			}
			s.members[0].startJob()
			want("during its job", 0, 0)
			s.fronts[0].reload(s.fronts[0].settings + "# changed\n")
			want("after a reload", 0, 0)
			s.members[1].startJob()
			s.members[2].startJob()
			want("while all hosts have the job", 7, 13)
			for _, h := range s.members {
				h.sampler.use.Store(nil)
			}
			want("afterwards", 7, 13)
		})
	}
}

func TestReleaseIsTriedOnAHostThatIsStillBuilding(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 2, members: 3, check: true}, func(s *simSite) {
		for _, front := range s.fronts {
			s.startTraffic(front, "/", "/api/")
		}
		s.members[0].startJob()
		time.Sleep(10 * time.Second)
		_, err := s.deployAndWait(s.members[0], brokenAPI, control.Deployment{})
		s.wantError(err, "requests for POST /api/")
	})
}
