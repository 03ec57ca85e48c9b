package agent

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/deploy"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// trialSite describes the traffic and the way of deploying in TestRandomTrials.
type trialSite struct {
	rate       float64 // requests per second for the pages that always work
	hasErrors  bool    // some pages fail in every release
	hasOneUser bool    // only one visitor requests the page that breaks
	isSerial   bool    // one command follows another, as from a loop over ssh
	inPlace    bool
	bad        release
}

// TestRandomTrials deploys a good release, a bad one and its rollback on identical hosts with
// clients at all of them. The page that breaks gets one request per second.
func TestRandomTrials(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 3))
		l := siteLayout{
			identical: true, members: pickOne(random, 2, 3, 3, 4), check: random.IntN(4) > 0,
			chain: pickOne(random, "", "", stickyChain, classicChain),
		}
		site := trialSite{
			rate: pickOne(random, 0.1, 2, 9), hasErrors: random.IntN(2) == 0, hasOneUser: random.IntN(3) == 0,
			isSerial: random.IntN(3) == 0, bad: pickOne(random, brokenAPI, brokenCart, hangingAPI),
		}
		// In place, sessions never move. With removeSelf, a host never gets its own clients.
		site.inPlace = random.IntN(3) == 0 && l.chain != stickyChain
		site.hasOneUser = site.hasOneUser && l.chain != classicChain
		c.logf("seed %d: %+v, %+v", seed, l, site)
		s := c.startSite(l)
		site.startVisitors(s, seed)
		time.Sleep(20 * time.Second)

		began := time.Now()
		s.must(s.wait(site.rollOut(s, goodRelease, "v2")...))
		t.Logf("the good release takes %v: %+v, %+v", time.Since(began), l, site)

		all := site.rollOut(s, site.bad, "v3")
		err := s.wait(all...)
		s.wantRuns(1, all...)
		// The first host may get sticky sessions only when the second begins to deploy.
		if !site.isSerial || l.chain != stickyChain {
			s.wantError(err, "the release is bad")
		} else if err == nil {
			s.errorf("the bad release fails no command")
		}
		s.must(s.wait(site.rollOut(s, goodRelease, "v2")...))
	})
}

// rollOut starts the commands. If they run in series, it stops at the first that fails.
func (site trialSite) rollOut(s *simSite, r release, version string) (all []*simDeploy) {
	for _, h := range s.members {
		d := s.deploy(h, r, Deployment{Version: version, InPlace: site.inPlace, AwaitVerdict: true})
		all = append(all, d)
		if site.isSerial && s.wait(d) != nil {
			break
		}
	}
	return all
}

func (site trialSite) startVisitors(s *simSite, seed uint64) {
	const visitors = 6
	breaking := "/api/item/7"
	if site.bad == brokenCart {
		breaking = "/cart"
	}
	for i := range visitors {
		v, front := s.newVisitor(byte(10+i)), s.members[i%len(s.members)]
		v.Jar, _ = cookiejar.New(nil)
		v.Timeout = 5 * time.Second
		request := func(stream int, rate float64, drawPath func(*rand.Rand) string) {
			random := rand.New(rand.NewPCG(seed, uint64(10*i+stream)))
			s.repeat(time.Millisecond, func() {
				time.Sleep(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
				path := drawPath(random)
				s.tasks.Go(func() { v.get(front, path) })
			})
		}
		request(0, site.rate/visitors, func(random *rand.Rand) string {
			path := pickOne(random, "/", "/", "/page", "/shop/a", "/static/a.css", "/blog/"+drawSlug(random))
			switch dice := random.IntN(100); {
			case site.hasErrors && dice < 5 && i < 2:
				return "/old?fail=true"
			case site.hasErrors && dice > 97:
				return path + "?fail=true"
			}
			return path + "?wait=30ms"
		})
		if !site.hasOneUser {
			request(1, 1.0/visitors, func(*rand.Rand) string { return breaking })
		} else if i == 0 {
			request(1, 1, func(*rand.Rand) string { return breaking })
		}
	}
}

func drawSlug(random *rand.Rand) string {
	return string([]byte{byte('a' + random.IntN(26)), byte('a' + random.IntN(26))})
}

var threeHosts = siteLayout{identical: true, members: 3, check: true}

// deployAndWait deploys on one host, and returns the command's output and error.
func (s *simSite) deployAndWait(h *simHost, r release, d Deployment) (string, error) {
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

func TestVerdictOnTheOnlyHost(t *testing.T) {
	for _, d := range []Deployment{{Force: true}, {InPlace: true}} {
		simulateSite(t, siteLayout{identical: true, members: 1, check: true, frontSettings: "hold = '30s'\n"}, func(s *simSite) {
			h := s.members[0]
			output, err := s.deployAndWait(h, goodRelease, d)
			s.must(err)
			s.wantText(output, "the evidence is thin: it served 0 requests")

			s.startTraffic(h, "/", "/api/")
			_, err = s.deployAndWait(h, brokenAPI, d)
			s.wantError(err, "requests for POST /api/")
			h.wantFinding(deploy.FindingKind, "has a bad release")
			time.Sleep(10 * time.Second)
			s.wantServedBy(h, h)

			output, err = s.deployAndWait(h, goodRelease, Deployment{InPlace: d.InPlace})
			s.must(err)
			s.wantText(output, "the release is good")
			h.wantFinding(deploy.FindingKind, "")
		})
	}
}

func TestBadReleaseIsOutOnlyWhileAnotherServes(t *testing.T) {
	lab.Long(t)
	simulateLayouts(t, "two", twoMembers, func(s *simSite) {
		bad, other := s.members[0], s.members[1]
		s.startTraffic(s.fronts[0], "/", "/api/")
		_, err := s.deployAndWait(bad, brokenAPI, Deployment{Version: "v2"})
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
		bad.wantFinding(deploy.FindingKind, "")
		s.wantServedBy(s.fronts[0], bad)
	})
}

// The release fails only on the last host, as with a file that is missing there.
func TestLastHostIsJudgedAndRollbackGoesInAnyOrder(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		s.startTraffic(s.members[0], "/", "/api/")
		for _, h := range s.members[:2] {
			_, err := s.deployAndWait(h, goodRelease, Deployment{Version: "v2"})
			s.must(err)
		}
		_, err := s.deployAndWait(s.members[2], brokenAPI, Deployment{Version: "v2"})
		s.wantError(err, "the release is bad")
		for _, h := range s.members {
			_, err := s.deployAndWait(h, goodRelease, Deployment{Version: "v1"})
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

func TestTrialMovesOnlySessionsThatWouldMoveAnyway(t *testing.T) {
	lab.Long(t)
	l := threeHosts
	l.chain = stickyChain
	simulateSite(t, l, func(s *simSite) {
		moves := s.startUsers(9)
		s.must(s.wait(s.deployAll(goodRelease, Deployment{Version: "v2", InPlace: true, AwaitVerdict: true})...))
		if moves.Load() > 0 {
			s.errorf("in place, sessions moved %d times", moves.Load())
		}
		first := s.deploy(s.members[0], goodRelease, Deployment{Version: "v3", AwaitVerdict: true})
		first.host.waitForStep(rollout.Checking)
		moves.Store(0)
		s.must(s.wait(first))
		s.wantText(first.output.String(), "the evidence is thin")
		next := s.deploy(s.members[1], goodRelease, Deployment{Version: "v3", Grace: time.Minute})
		time.Sleep(50 * time.Second)
		if moves.Load() > 0 {
			s.errorf("sessions moved %d times without another rollout step, or within a long grace", moves.Load())
		}
		s.must(s.wait(next))
	})
}

func TestFailureInPlaceLeavesTheHostInService(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		h := s.members[0]
		s.repeat(20*time.Millisecond, func() {
			if h.agent.State() != node.Up {
				s.errorf("the host is drained")
			}
		})
		cmd := s.deploy(h, goodRelease, Deployment{InPlace: true})
		h.waitForStep(rollout.Running)
		waiting := s.deploy(s.members[1], goodRelease, Deployment{InPlace: true})
		time.Sleep(time.Second)
		cmd.interrupt()
		s.wantError(s.wait(waiting), "failed on www1")
		s.wantServedBy(s.members[1], h)

		_, err := s.deployAndWait(h, brokenCheck, Deployment{InPlace: true})
		s.wantError(err, "was not drained")
		_, err = s.deployAndWait(s.members[1], brokenCheck, Deployment{InPlace: true, HealthTimeout: time.Hour})
		s.wantError(err, "the release on www1 is bad")
		s.must(s.wait(s.deployAll(goodRelease, Deployment{InPlace: true})...))
	})
}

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
			d := s.deploy(s.members[0], goodRelease, Deployment{Force: true})
			time.Sleep(eventStreamTime / 2)
			if d.ran.Load() == isAwaited {
				s.errorf("the command has run: %v", d.ran.Load())
			}
			s.must(s.wait(d))
		})
	}
}

func TestMixedReleasesAreAFindingOutsideDeployments(t *testing.T) {
	lab.Long(t)
	simulateSite(t, threeHosts, func(s *simSite) {
		install := func(h *simHost, d Deployment) { s.must(s.wait(s.deploy(h, goodRelease, d))) }
		observer := s.members[0]
		install(s.members[0], Deployment{Version: "v1"})
		time.Sleep(2 * deploy.MixedReleasesDelay) // the others have no version
		install(s.members[1], Deployment{Version: "v2"})
		slow := s.deploy(s.members[2], goodRelease, Deployment{Version: "v2", Grace: 2 * deploy.MixedReleasesDelay})
		for !slow.ended.Load() {
			if text := observer.findings(deploy.FindingMixedReleases); text != "" {
				s.t.Fatal(text)
			}
			time.Sleep(time.Second)
		}
		observer.wantFinding(deploy.FindingMixedReleases, "(v1 on www1; v2 on www2, www3)")
		s.must(observer.command("drain", observer))
		observer.wantFinding(deploy.FindingMixedReleases, "")
	})
}

// A rollback interrupts the trial of a release. If it then ends in the queue, that trial
// must still reach a verdict, because it keeps other hosts from deploying.
func TestTrialResumesAfterAnAbortedDeployment(t *testing.T) {
	simulateSite(t, siteLayout{identical: true, members: 2, check: true}, func(s *simSite) {
		h, other := s.members[0], s.members[1]
		s.must(other.command("drain", other))
		s.must(s.wait(s.deploy(h, goodRelease, Deployment{InPlace: true, MaxOut: 2})))
		_, err := s.deployAndWait(h, goodRelease, Deployment{TurnTimeout: 2 * time.Second})
		s.wantError(err, "turn")
		time.Sleep(time.Minute)
		isPending := func(d rollout.Deployment) bool { return d.Verdict == rollout.Pending }
		if slices.ContainsFunc(h.agent.deployer.Announced().Beat().All, isPending) {
			s.errorf("the release is still being judged")
		}
	})
}
