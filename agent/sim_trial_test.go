//go:build long

package agent

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

var threeHosts = siteLayout{identical: true, members: 3, check: true}

// deployAndWait deploys on one host, and returns the command's output and error.
func (s *simSite) deployAndWait(h *simHost, r release, d control.Deployment) (string, error) {
	s.t.Helper()
	d.AwaitVerdict = true
	cmd := s.deploy(h, r, d)
	err := s.wait(cmd)
	return cmd.output.String(), err
}

func (s *simSite) wantText(got, want string) {
	s.t.Helper()
	if !strings.Contains(got, want) {
		s.errorf("got %q, want %q", got, want)
	}
}

//ci:slow
func TestVerdictOnTheOnlyHost(t *testing.T) {
	for _, d := range []control.Deployment{{Force: true}, {InPlace: true}} {
		simulateSite(t, siteLayout{identical: true, members: 1, check: true, frontSettings: "hold = '30s'\n"}, func(s *simSite) {
			h := s.members[0]
			output, err := s.deployAndWait(h, goodRelease, d)
			s.must(err)
			s.wantText(output, "it served 0 requests of visitors, and 1 of check_pages")

			s.startTraffic(h, "/", "/api/")
			_, err = s.deployAndWait(h, brokenAPI, d)
			s.wantError(err, "requests for POST /api/")
			h.wantFinding(finding.Deployment.Name, "has a bad release")
			time.Sleep(10 * time.Second)
			s.wantServedBy(h, h)

			output, err = s.deployAndWait(h, goodRelease, control.Deployment{InPlace: d.InPlace})
			s.must(err)
			s.wantText(output, "the release is good")
			h.wantFinding(finding.Deployment.Name, "")
		})
	}
}

//ci:slow
func TestBadReleaseIsOutOnlyWhileAnotherServes(t *testing.T) {
	lab.Long(t)
	simulateLayouts(t, "two", twoMembers, func(s *simSite) {
		bad, other := s.members[0], s.members[1]
		s.startTraffic(s.fronts[0], "/", "/api/")
		_, err := s.deployAndWait(bad, brokenAPI, control.Deployment{Version: "v2"})
		s.wantError(err, "the release is bad")
		time.Sleep(time.Second)
		s.failures.Store(0)
		bad.stop()
		bad.start()
		time.Sleep(10 * time.Second)
		if n := s.failures.Load(); n > 0 {
			s.errorf("%d requests failed after the verdict", n)
		}
		other.crash()
		s.wantServedBy(s.fronts[0], bad)
		other.reboot()
		bad.waitForStep(rollout.Failed)
		s.must(bad.command("undrain", bad))
		bad.wantFinding(finding.Deployment.Name, "")
		s.wantServedBy(s.fronts[0], bad)
	})
}

// The release fails only on the last host, as with a file that is missing there.
//
//ci:slow
func TestLastHostIsJudgedAndRollbackGoesInAnyOrder(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		s.startTraffic(s.members[0], "/", "/api/")
		for _, h := range s.members[:2] {
			_, err := s.deployAndWait(h, goodRelease, control.Deployment{Version: "v2"})
			s.must(err)
		}
		_, err := s.deployAndWait(s.members[2], brokenAPI, control.Deployment{Version: "v2"})
		s.wantError(err, "the release is bad")
		for _, h := range s.members {
			_, err := s.deployAndWait(h, goodRelease, control.Deployment{Version: "v1"})
			s.must(err)
		}
	})
}

// startUsers starts clients with cookies, and counts how often one reaches another host than
// before.
func (s *simSite) startUsers(count int) (moves *atomic.Int32) {
	moves = new(atomic.Int32)
	for i := range count {
		v, front, host := s.newVisitor(byte(10+i)), s.members[i%len(s.members)], ""
		v.Jar, _ = cookiejar.New(nil)
		s.repeat(time.Second, func() {
			if _, body := v.get(front, "/api/account"); body != host {
				if host != "" {
					moves.Add(1)
				}
				host = body
			}
		})
	}
	time.Sleep(5 * time.Second)
	return moves
}

//ci:slow
func TestDeploymentMovesNoSession(t *testing.T) {
	lab.Long(t)
	l := threeHosts
	l.chain = stickyChain
	simulateSite(t, l, func(s *simSite) {
		moves := s.startUsers(9)
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Version: "v2", InPlace: true, AwaitVerdict: true})...))
		if moves.Load() > 0 {
			s.errorf("in place, sessions moved %d times", moves.Load())
		}
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Version: "v3", AwaitVerdict: true})...))
		if moves.Load() > 0 {
			s.errorf("in a rolling deployment, sessions moved %d times", moves.Load())
		}
	})
}

//ci:slow
func TestFailureInPlaceLeavesTheHostInService(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		h := s.members[0]
		s.repeat(20*time.Millisecond, func() {
			if h.agent.State() != node.Up {
				s.errorf("the host is drained")
			}
		})
		cmd := s.deploy(h, goodRelease, control.Deployment{InPlace: true})
		h.waitForStep(rollout.Running)
		waiting := s.deploy(s.members[1], goodRelease, control.Deployment{InPlace: true})
		time.Sleep(time.Second)
		cmd.interrupt()
		s.wantError(s.wait(waiting), "failed on www1")
		s.wantServedBy(s.members[1], h)

		_, err := s.deployAndWait(h, brokenCheck, control.Deployment{InPlace: true})
		s.wantError(err, "was not drained")
		_, err = s.deployAndWait(s.members[1], brokenCheck, control.Deployment{InPlace: true, HealthTimeout: time.Hour})
		s.wantError(err, "the release on www1 is bad")
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{InPlace: true})...))
	})
}

//ci:slow
func TestOnlyIdleEventStreamsDoNotDelayADeployment(t *testing.T) {
	lab.Long(t)
	for request, isAwaited := range map[string]bool{
		"GET /events?every=1s": false, "GET /events?every=100ms": true, "POST /events?every=1s": true,
	} {
		simulateLayouts(t, request, siteLayout{fronts: 1, members: 1}, func(s *simSite) {
			method, path, _ := strings.Cut(request, " ")
			req, _ := http.NewRequest(method, fmt.Sprintf("http://%v%s", s.fronts[0].addr, path), nil)
			res, err := s.visitor.Do(req)
			s.must(err)
			s.tasks.Go(func() {
				defer res.Body.Close()
				for lines := bufio.NewScanner(res.Body); lines.Scan(); {
				}
			})
			d := s.deploy(s.members[0], goodRelease, control.Deployment{Force: true})
			time.Sleep(eventStreamTime / 2)
			if d.ran.Load() == isAwaited {
				s.errorf("the command has run: %v", d.ran.Load())
			}
			s.must(s.wait(d))
		})
	}
}

//ci:slow
func TestMixedReleasesAreAFindingOutsideDeployments(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		install := func(h *simHost, d control.Deployment) { s.must(s.wait(s.deploy(h, goodRelease, d))) }
		observer := s.members[0]
		install(s.members[0], control.Deployment{Version: "v1"})
		time.Sleep(2 * deploy.MixedReleasesDelay) // the others have no version
		install(s.members[1], control.Deployment{Version: "v2"})
		slow := s.deploy(s.members[2], goodRelease, control.Deployment{Version: "v2", Grace: 2 * deploy.MixedReleasesDelay})
		for !slow.ended.Load() {
			if text := observer.findings(finding.MixedReleases.Name); text != "" {
				s.t.Fatal(text)
			}
			time.Sleep(time.Second)
		}
		observer.wantFinding(finding.MixedReleases.Name, "(v1 on www1; v2 on www2, www3)")
		s.must(observer.command("drain", observer))
		observer.wantFinding(finding.MixedReleases.Name, "")
	})
}

// A rollback interrupts the trial of a release. If it then ends in the queue, that trial
// must still reach a verdict, because it keeps other hosts from deploying.
//
//ci:slow
func TestTrialResumesAfterAnAbortedDeployment(t *testing.T) {
	simulateSite(t, siteLayout{identical: true, members: 2, check: true}, func(s *simSite) {
		h, other := s.members[0], s.members[1]
		s.must(other.command("drain", other))
		s.must(s.wait(s.deploy(h, goodRelease, control.Deployment{InPlace: true, MaxOut: 2})))
		_, err := s.deployAndWait(h, goodRelease, control.Deployment{TurnTimeout: 2 * time.Second})
		s.wantError(err, "turn")
		time.Sleep(time.Minute)
		isPending := func(d rollout.Deployment) bool { return d.Verdict == rollout.Pending }
		if slices.ContainsFunc(h.agent.deployer.Announced().Beat().All, isPending) {
			s.errorf("the release is still being judged")
		}
	})
}

//ci:slow
func TestPendingVerdictShowsOnEveryHost(t *testing.T) {
	simulateSite(t, threeHosts, func(s *simSite) {
		cmd, other := s.deploy(s.members[0], goodRelease, control.Deployment{AwaitVerdict: true}), s.members[1]
		s.waitFor(time.Minute, "the note", func() bool { return other.agent.View().Note != "" })
		time.Sleep(3 * time.Second)
		v := other.agent.View()
		s.wantText(v.Note, "The verdict on the new release of www1 is pending.")
		s.wantText(v.Verdict.Text, "Healthy")
		s.must(s.wait(cmd))
		s.waitFor(3*time.Second, "the end of the note", func() bool { return other.agent.View().Note == "" })
	})
}

//ci:slow
func TestOperatorEndsTheVerdictOfALongOutage(t *testing.T) {
	lab.Long(t)
	for _, members := range []int{1, 3} {
		simulateSite(t, siteLayout{identical: true, members: members, check: true}, func(s *simSite) {
			h := s.members[0]
			s.startTraffic(h, "/", "/search")
			time.Sleep(5 * time.Second)
			s.beforeInstall = func(*simHost, release) { s.setOutage(brokenSearch) }
			_, err := s.deployAndWait(h, goodRelease, control.Deployment{InPlace: members == 1})
			s.wantError(err, "requests for POST /search")
			time.Sleep(time.Minute)
			s.wantServedBy(h, h)
			s.setOutage("")
			s.must(h.command("undrain", h))
			s.waitFor(time.Minute, "the end of the finding", func() bool { return h.findings(finding.Deployment.Name) == "" })
		})
	}
}

//ci:slow
func TestHotfixIsJudgedAfterARestart(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{identical: true, members: 1, check: true}, func(s *simSite) {
		h := s.members[0]
		s.startTraffic(h, "/", "/api/")
		time.Sleep(5 * time.Second)
		for range 2 {
			_, err := s.deployAndWait(h, brokenAPI, control.Deployment{InPlace: true})
			s.wantError(err, "requests for POST /api/")
			h.stop()
			h.start()
			time.Sleep(10 * time.Second)
		}
		output, err := s.deployAndWait(h, goodRelease, control.Deployment{InPlace: true})
		s.must(err)
		s.wantText(output, "the release is good")
	})
}

// This is the manual's recipe for a release that changes every URL.
//
//ci:slow
func TestOperatorAcceptsAReleaseThatRefusesTheOldURLs(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		s.startTraffic(s.members[0], "/", "/shop/a")
		time.Sleep(5 * time.Second)
		for i, h := range s.members {
			_, err := s.deployAndWait(h, missingPages, control.Deployment{Version: "v2", Force: true})
			if i == 0 || err != nil {
				s.wantError(err, "no longer serves pages that worked (GET / of web: 404)")
				// The operator checks those pages. A host that heard of the failure only after its
				// own deploy had begun would have to stop.
				time.Sleep(2 * time.Second)
				s.must(h.command("undrain", h))
			}
		}
		time.Sleep(10 * time.Second)
		for _, h := range s.members {
			if text := h.findings(finding.Deployment.Name); text != "" || h.agent.State() != node.Up {
				s.errorf("%v is %v with the finding %q", h, h.agent.State(), text)
			}
		}
	})
}

// The migration leaves the other hosts one page, so they do not look dead.
//
//ci:slow
func TestRollbackWaitsWhileTheOtherHostsServeLess(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		h := s.members[0]
		for _, front := range s.members {
			s.startTraffic(front, "/", "/cart", "/api/", "/static/page")
		}
		time.Sleep(5 * time.Second)
		s.beforeInstall = func(h *simHost, _ release) { s.setOthers(h, brokenPages) }
		_, err := s.deployAndWait(h, brokenAPI, control.Deployment{Version: "v2"})
		s.wantError(err, "deploy a fix to one of them first")
		s.beforeInstall = nil
		rollback := s.deploy(h, goodRelease, control.Deployment{Version: "v3"})
		h.wantFinding(finding.Deployment.Name, "the other members serve less")
		time.Sleep(time.Minute)
		s.wantRuns(0, rollback)
		s.must(s.wait(rollback, s.deploy(s.members[1], goodRelease, control.Deployment{Version: "v3"})))
	})
}
