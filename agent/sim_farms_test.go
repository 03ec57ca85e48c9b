//go:build long

package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// simulateTwoSites runs a test on identical hosts that also serve the farm wiki, under /wiki/.
func simulateTwoSites(t *testing.T, hosts int, test func(*simSite)) {
	simulateSite(t, siteLayout{identical: true, members: hosts, check: true, chain: stickyChain}, func(s *simSite) {
		for _, h := range s.members {
			h.wiki = &simApp{host: h, addr: "127.0.0.1:8081", release: goodRelease}
			h.wiki.listen()
			h.reload(h.settings + "[[serve]]\nfarm = 'wiki'\norigin = 'http://127.0.0.1:8081'\ncheck = '/health'\n" +
				"[[route]]\npath = '/wiki/'\nfarm = 'wiki'\n")
		}
		time.Sleep(3 * time.Second)
		test(s)
	})
}

// wantVersions checks the version of each member of a farm, as the first host sees it.
func (s *simSite) wantVersions(farm, want string) {
	s.t.Helper()
	var got []string
	for _, m := range s.members[0].agent.Snapshot().Farm(farm).Members {
		got = append(got, m.Version())
	}
	if strings.Join(got, " ") != want {
		s.errorf("farm %s has the versions %q, want %q", farm, got, want)
	}
}

//ci:slow
func TestTwoFarmsDeployAtOnce(t *testing.T) {
	lab.Long(t)
	simulateTwoSites(t, 3, func(s *simSite) {
		for _, h := range s.members {
			s.startTraffic(h, "/", "/wiki/")
		}
		overlapped := false
		s.beforeInstall = func(h *simHost, _ release) {
			beat := h.agent.deployer.Announced().Beat()
			overlapped = overlapped || (beat.For("web").Step.HasTurn() && beat.For("wiki").Step.HasTurn())
		}
		s.repeat(time.Second, func() {
			if v := s.members[2].agent.View(); v.Verdict.Level != finding.LevelWell {
				s.errorf("the status is %q", v.Verdict.Text)
			}
		})
		s.must(s.wait(slices.Concat(
			s.deployAll(goodRelease, control.Deployment{Farm: "web", Version: "v2", AwaitVerdict: true}),
			s.deployAll(goodRelease, control.Deployment{Farm: "wiki", Version: "w7", AwaitVerdict: true}))...))
		if s.failures.Load() > 0 || !overlapped {
			s.errorf("%d requests failed; some host deployed both farms at once: %v", s.failures.Load(), overlapped)
		}
		time.Sleep(2 * time.Second)
		var events []string
		for _, e := range s.members[0].agent.View().Events {
			events = append(events, e.Farm+"/"+e.Member+" "+e.Why)
		}
		for _, want := range []string{"web/www1 release v2 is good", "wiki/www3 release w7 is good", "wiki/www2 back in service"} {
			s.wantText(strings.Join(events, "\n"), want)
		}
		s.wantVersions("web", "v2 v2 v2")
		s.wantVersions("wiki", "w7 w7 w7")
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Version: "all"})...))
		s.wantVersions("wiki", "all all all")
	})
}

//ci:slow
func TestFarmKeepsItsSessionsDuringItsGrace(t *testing.T) {
	simulateTwoSites(t, 2, func(s *simSite) {
		moves, h := s.startUsers(4), s.members[0]
		d := s.deploy(h, goodRelease, control.Deployment{Farm: "web", Grace: time.Minute})
		time.Sleep(30 * time.Second)
		for range 6 {
			if _, body := s.visitor.get(h, "/"); body == h.name || moves.Load() > 0 {
				s.errorf("a new client reaches %s, and %d sessions have moved", body, moves.Load())
			}
		}
		s.wantError(s.wait(s.deploy(h, goodRelease, control.Deployment{})), "already deploying")
		s.must(s.wait(d))
	})
}

//ci:slow
func TestFailureOfOneFarmLeavesTheOtherAlone(t *testing.T) {
	lab.Long(t)
	simulateTwoSites(t, 2, func(s *simSite) {
		h := s.members[0]
		s.startTraffic(h, "/")
		_, err := s.deployAndWait(h, goodRelease, control.Deployment{Farm: "shop"})
		s.wantError(err, "use one of web, wiki")
		_, err = s.deployAndWait(h, deadRelease, control.Deployment{Farm: "wiki"})
		s.wantError(err, "farm wiki: GET /health")
		s.members[1].wantFinding(finding.Deployment.Name, "a deployment failed on www1")
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Farm: "web", AwaitVerdict: true})...))
		if s.failures.Load() > 0 || h.agent.State() != node.Up {
			s.errorf("%d requests to the other farm failed, and the host is %v", s.failures.Load(), h.agent.State())
		}
		h.stop()
		h.start()
		h.wantFinding(finding.Deployment.Name, "farm wiki on www1 is out of service")
		_, err = s.deployAndWait(s.members[1], deadRelease, control.Deployment{Farm: "wiki"})
		s.wantError(err, "failed on www1")
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Farm: "wiki"})...))
		h.wantFinding(finding.Deployment.Name, "")
	})
}

//ci:slow
func TestOnlyAFarmThatWasDownMayStayDown(t *testing.T) {
	lab.Long(t)
	for _, stopped := range []int{1, 3} {
		simulateTwoSites(t, 3, func(s *simSite) {
			for _, h := range s.members[:stopped] {
				h.wiki.set(deadRelease)
			}
			time.Sleep(detectionTime)
			all := s.deployAll(goodRelease, control.Deployment{MaxOut: 2, AwaitVerdict: true})
			s.must(s.wait(all...))
			s.wantText(all[0].output.String(), "farm wiki is down on this host, as it was before")
			_, err := s.deployAndWait(s.members[0], deadRelease, control.Deployment{})
			s.wantError(err, "farm web: GET /health")
		})
	}
	simulateTwoSites(t, 2, func(s *simSite) {
		d := s.deploy(s.members[0], goodRelease, control.Deployment{})
		d.host.waitForStep(rollout.Running)
		d.host.wiki.set(deadRelease)
		s.wantError(s.wait(d), "farm wiki: GET /health")
	})
}

//ci:slow
func TestDeployChecksTheOriginBesideItsCheckPort(t *testing.T) {
	simulateTwoSites(t, 2, func(s *simSite) {
		h := s.members[0]
		h.reload(strings.Replace(h.settings, "check = '/health'", "check = '/health'\ncheck_port = 8081", 1))
		s.beforeInstall = func(h *simHost, _ release) { h.app.server.Close() }
		s.wantError(s.wait(s.deploy(h, goodRelease, control.Deployment{})), "farm web: connect")
	})
}

// All members are last resorts, but the one that is being repaired must become idle.
//
//ci:slow
func TestFarmWhoseChecksFailCanBeRepaired(t *testing.T) {
	lab.Long(t)
	simulateTwoSites(t, 2, func(s *simSite) {
		s.startTraffic(s.members[0], "/wiki/")
		for _, h := range s.members {
			h.wiki.set(brokenCheck)
		}
		time.Sleep(passiveDetectionTime)
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Farm: "wiki", AwaitVerdict: true})...))
	})
}
