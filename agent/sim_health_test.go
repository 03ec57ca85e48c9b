//go:build long

package agent

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
)

// visitCounts holds the results of startVisits.
type visitCounts struct{ served, failed atomic.Int64 }

// startVisits requests a random path from each entrance ten times per second. A timeout of 0 means
// a minute.
func (s *simSite) startVisits(timeout time.Duration, paths ...string) *visitCounts {
	counts, v := new(visitCounts), *s.visitor
	v.Timeout = cmp.Or(timeout, v.Timeout)
	for i, front := range s.entrances() {
		random := rand.New(rand.NewPCG(1, uint64(i)))
		s.repeat(100*time.Millisecond, func() {
			path := pickOne(random, paths...)
			s.tasks.Go(func() {
				if code, _ := v.get(front, path+"?wait=20ms"); code == http.StatusOK {
					counts.served.Add(1)
				} else {
					counts.failed.Add(1)
				}
			})
		})
	}
	return counts
}

func (h *simHost) healthOf(member *simHost) node.Health {
	return farmguard.FindMember(h.agent.Snapshot().Farm("web"), member.agent.state.ID()).Health(time.Now())
}

func (h *simHost) rowOf(member *simHost) status.Row {
	rows := h.agent.View().Rows
	return rows[slices.IndexFunc(rows, func(r status.Row) bool { return r.Name == member.name })]
}

// TestOneAssessmentOfEachFault breaks the second of two members. The chains, the commands and the
// status must all act on the same assessment.
//
//ci:slow
func TestOneAssessmentOfEachFault(t *testing.T) {
	lab.Long(t)
	run := func(r release) func(*simSite) { return func(s *simSite) { s.members[1].app.set(r) } }
	for name, tc := range map[string]struct {
		inject    func(*simSite)
		state     node.HealthState
		fault     node.Fault
		condition status.Condition
	}{
		"none":         {run(goodRelease), node.HealthWorking, 0, status.Well},
		"scanner":      {func(s *simSite) { s.startVisits(0, "/wp/?status=404&") }, node.HealthWorking, 0, status.Well},
		"crash":        {func(s *simSite) { s.members[1].crash() }, node.HealthUnknown, node.FaultSilent, status.Lost},
		"failed check": {run(brokenCheck), node.HealthFailing, node.FaultCheck, status.Lost},
		"firewall": {
			func(s *simSite) { s.setFault(hostnettest.RejectTCP, s.members[1], s.fronts[0]) },
			node.HealthFailing, node.FaultUnreachable, status.Lost,
		},
		"errors": {run(brokenAPI), node.HealthFailing, node.FaultErrors, status.Failing},
		"404":    {run(missingPages), node.HealthFailing, node.FaultRejections, status.Failing},
		"hang":   {run(hangingAPI), node.HealthFailing, node.FaultHangs, status.Failing},
	} {
		for layout, l := range map[string]siteLayout{
			"auto": {fronts: 1}, "classic": {fronts: 1, chain: classicChain}, "identical": {identical: true, clientsAtOne: true},
		} {
			l.members, l.check = 2, true
			t.Run(name+","+layout, func(t *testing.T) {
				simulateSite(t, l, func(s *simSite) {
					front, good, bad := s.fronts[0], s.members[0], s.members[1]
					visits := s.startVisits(3*time.Second, "/page", "/api/")
					s.visitor = s.newVisitor(2) // one client's hangs prove nothing
					s.startVisits(3*time.Second, "/page", "/api/")
					time.Sleep(5 * time.Second)
					tc.inject(s)
					time.Sleep(35 * time.Second)
					before := visits.failed.Load()
					time.Sleep(10 * time.Second)
					if n := visits.failed.Load() - before; n > 10 && tc.fault != node.FaultHangs {
						s.errorf("the chain lets %d of 100 requests fail", n)
					}
					if h := front.healthOf(bad); h.State != tc.state || h.Faults&-h.Faults != tc.fault {
						s.errorf("the assessment is %+v (%s)", h, h.Reason())
					}
					works, verdict := tc.state == node.HealthWorking, front.agent.View().Verdict
					if got := front.rowOf(bad).Condition; got != tc.condition || (verdict.Level == finding.LevelWell) != works {
						s.errorf("the member is %s, and the status is %q", got, verdict.Text)
					}
					d := s.deploy(good, goodRelease, control.Deployment{TurnTimeout: 10 * time.Second})
					if err := s.wait(d); (err == nil) != works {
						s.errorf("deploy returns %v", err)
					}
					if err := good.command("drain", good); (err == nil) != works {
						s.errorf("drain returns %v", err)
					}
				})
			})
		}
	}
}

//ci:slow
func TestFaultOutlastsTheDemotion(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 2, check: true}, func(s *simSite) {
		front, bad := s.fronts[0], s.members[1]
		bad.app.set(missingPages)
		s.startVisits(0, "/page")
		time.Sleep(20 * time.Second)
		s.must(s.members[0].agent.Drain())
		time.Sleep(70 * time.Second)
		if v := front.agent.View().Verdict; v.Level == finding.LevelWell || !strings.Contains(fmt.Sprint(v), "4xx") {
			s.errorf("the status is %+v", v)
		}
		bad.app.set(goodRelease)
		s.waitFor(2*time.Second, "the recovery", func() bool { return front.healthOf(bad).State == node.HealthWorking })
	})
}

// simulateThreeHosts runs a test on three members with checks, in each kind of layout.
func simulateThreeHosts(t *testing.T, name string, test func(*simSite)) {
	simulateLayouts(t, name, siteLayout{fronts: 1, members: 3, check: true}, test)
	for chainName, chain := range map[string]string{"auto": "", "classic": classicChain} {
		t.Run(name+",identical,"+chainName, func(t *testing.T) {
			simulateSite(t, siteLayout{identical: true, members: 3, check: true, chain: chain}, test)
		})
	}
}

//ci:slow
func TestHangingReleaseStopsAtTheFirstHost(t *testing.T) {
	lab.Long(t)
	for _, patience := range []time.Duration{3 * time.Second, time.Minute} {
		simulateThreeHosts(t, patience.String(), func(s *simSite) {
			s.startVisits(patience, "/page", "/api/")
			time.Sleep(10 * time.Second)
			all := s.deployAll(hangingAPI, control.Deployment{Grace: time.Millisecond})
			err := s.wait(all...)
			s.wantRuns(1, all...)
			s.wantError(err, "is bad: deploy the previous version")
		})
	}
}

// One hanging request keeps further ones away from its host, so it may be the only evidence. Its
// end must leave time for more.
//
//ci:slow
func TestEndOfAHangDoesNotClearARelease(t *testing.T) {
	lab.Long(t)
	simulateLayouts(t, "hang", siteLayout{fronts: 1, members: 3, check: true}, func(s *simSite) {
		front, first, visitor := s.fronts[0], s.members[0], *s.visitor
		visitor.Timeout = 40 * time.Second
		s.repeat(100*time.Millisecond, func() {
			if code, _ := visitor.get(front, "/api/?wait=20ms"); code != http.StatusOK {
				time.Sleep(10 * time.Second)
			}
		})
		time.Sleep(10 * time.Second)
		s.must(s.wait(s.deploy(first, hangingAPI, control.Deployment{})))
		next := s.deploy(s.members[1], hangingAPI, control.Deployment{})
		s.wantError(s.wait(next), "www1 is bad")
		s.wantRuns(0, next)
	})
}

//ci:slow
func TestSuspicionDoesNotDelayTheRepairOfABadRelease(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 1, members: 3, check: true}, func(s *simSite) {
		bad, suspect := s.members[0], s.members[1]
		visitCart := func() { // until the first error
			for range 60 {
				if code, _ := s.visitor.get(s.fronts[0], "/cart?wait=20ms"); code != http.StatusOK {
					return
				}
			}
		}
		s.startVisits(0, "/api/")
		time.Sleep(10 * time.Second)
		visitCart()
		s.must(s.wait(s.deploy(suspect, brokenCart, control.Deployment{Version: "v2"})))
		visitCart()
		s.wantError(s.wait(s.deploy(bad, brokenAPI, control.Deployment{Version: "v3", Force: true, AwaitVerdict: true})), "/api/")
		began := time.Now()
		s.must(s.wait(s.deploy(bad, goodRelease, control.Deployment{Version: "v1"})))
		if time.Since(began) > 20*time.Second {
			s.errorf("the rollback took %v", time.Since(began))
		}
	})
}

// Long polls, a slow export and a cold cache all look like hangs for a while.
//
//ci:slow
func TestSlowRequestsDoNotStopARelease(t *testing.T) {
	lab.Long(t)
	simulateThreeHosts(t, "slow", func(s *simSite) {
		s.startVisits(0, "/page", "/api/")
		impatient := *s.visitor
		impatient.Timeout = 6 * time.Second
		for range 4 {
			s.repeat(time.Second, func() { impatient.get(s.fronts[0], "/api/events?wait=7s") })
			s.repeat(time.Second, func() {
				s.visitor.get(s.fronts[0], "/api/poll")
				s.visitor.get(s.fronts[0], "/api/poll?wait=12s")
			})
		}
		time.Sleep(15 * time.Second)
		s.must(s.wait(s.deploy(s.members[0], goodRelease, control.Deployment{})))
		for range 12 {
			s.tasks.Go(func() { s.visitor.get(s.fronts[0], "/page?wait=8s") })
		}
		next := s.deploy(s.members[1], goodRelease, control.Deployment{})
		s.must(s.wait(next))
		if strings.Contains(next.output.String(), "failing") {
			s.errorf("deploy reports:\n%s", next.output.String())
		}
	})
}

//ci:slow
func TestLastResortsTakeTurns(t *testing.T) {
	lab.Long(t)
	for _, r := range []release{brokenCheck, slowCheck} {
		simulateThreeHosts(t, string(r), func(s *simSite) {
			s.setAllApps(r)
			time.Sleep(10 * time.Second)
			visits := s.startVisits(0, "/page")
			time.Sleep(3 * time.Second)
			s.must(s.members[0].command("drain", s.members[0]))
			s.must(s.members[1].command("drain", s.members[1]))
			s.wantError(s.members[2].command("drain", s.members[2]), "--force")
			s.must(s.members[0].agent.Undrain())
			s.must(s.members[1].agent.Undrain())
			s.beforeInstall = func(h *simHost, _ release) {
				if slices.ContainsFunc(s.members, func(o *simHost) bool { return o != h && o.step().Drains() }) {
					s.errorf("%v is not the only host that is out", h)
				}
			}
			s.must(s.wait(s.deployAll(goodRelease, control.Deployment{})...))
			if visits.failed.Load() > 0 {
				s.errorf("%d requests failed", visits.failed.Load())
			}
		})
	}
}

//ci:slow
func TestFarmThatServesNothingIsRepairedAtOnce(t *testing.T) {
	lab.Long(t)
	for _, r := range []release{deadRelease, hangingRelease} {
		simulateThreeHosts(t, string(r), func(s *simSite) {
			s.startVisits(0, "/page")
			time.Sleep(3 * time.Second)
			s.setAllApps(r)
			time.Sleep(15 * time.Second)
			began := time.Now()
			s.must(s.wait(s.deployAll(goodRelease, control.Deployment{})...))
			if time.Since(began) > 20*time.Second {
				s.errorf("the repair takes %v", time.Since(began))
			}
		})
	}
}

//ci:slow
func TestOutageDuringARolloutDoesNotEndTheTurns(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 3, check: true}, func(s *simSite) {
		s.startTraffic(s.fronts[0], "/")
		s.beforeInstall = func(*simHost, release) { // a migration that stops the old release
			s.setAllApps(deadRelease)
			time.Sleep(time.Minute)
		}
		all := s.deployAll(goodRelease, control.Deployment{Grace: time.Millisecond})
		time.Sleep(30 * time.Second)
		s.wantRuns(1, all...)
	})
}

// With a hash, each broken page stays on one member, and so looks like that member's fault.
//
//ci:slow
func TestPagesThatStayOnOneMemberBlockNoRelease(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 1, members: 3, check: true, chain: "chain = ['byHash path']\n"}, func(s *simSite) {
		var paths []string
		for _, name := range "abcdefghijkl" {
			paths = append(paths, "/api/"+string(name))
		}
		s.startVisits(0, paths...)
		s.startVisits(0, "/api/old?fail=true&")
		time.Sleep(10 * time.Second)
		for _, version := range []string{"v1", "v2"} {
			s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Version: version})...))
		}
	})
}

//ci:slow
func TestHostWithTheFailingReleaseMayRollBack(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 3, check: true}, func(s *simSite) {
		s.startTraffic(s.fronts[0], "/api/")
		for _, h := range s.members[:2] {
			s.must(s.wait(s.deploy(h, goodRelease, control.Deployment{Version: "v2", Grace: time.Millisecond})))
		}
		s.members[1].app.set(brokenAPI)
		time.Sleep(10 * time.Second)
		s.wantError(s.wait(s.deploy(s.members[2], goodRelease, control.Deployment{Version: "v2"})), "www2 is bad")
		s.must(s.wait(s.deploy(s.members[0], goodRelease, control.Deployment{Version: "v1"})))
	})
}

//ci:slow
func TestUndecidedHostLetsTheRollbackPass(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 1, members: 2, check: true}, func(s *simSite) {
		visitBoth := func() {
			for range 2 {
				s.visitor.get(s.fronts[0], "/api/")
			}
		}
		visitBoth()
		s.must(s.wait(s.deploy(s.members[0], brokenAPI, control.Deployment{})))
		visitBoth()
		ahead := s.deploy(s.members[1], goodRelease, control.Deployment{})
		time.Sleep(2 * time.Second)
		rollback := s.deploy(s.members[0], goodRelease, control.Deployment{})
		s.waitFor(18*time.Second, "the rollback", rollback.ran.Load)
		s.wantRuns(0, ahead)
		s.must(s.wait(ahead, rollback))
	})
}

//ci:slow
func TestDeployWarnsOfAFarmWithoutASpareMember(t *testing.T) {
	for members, want := range map[int]int{1: 1, 2: 1, 3: 0} {
		simulateSite(t, siteLayout{identical: true, members: members}, func(s *simSite) {
			d := s.deploy(s.members[0], goodRelease, control.Deployment{Force: members == 1, Grace: time.Millisecond})
			s.must(s.wait(d))
			if strings.Count(d.output.String(), "no spare member") != want {
				s.errorf("%d members: deploy reports:\n%s", members, d.output.String())
			}
		})
	}
}

//ci:slow
func TestStatusShowsADirectoryThatHangsOnOneHost(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{identical: true, clientsAtOne: true, members: 3, check: true}, func(s *simSite) {
		rolloutSite{rate: 10}.startVisitors(s, 1, new(atomic.Bool))
		time.Sleep(20 * time.Second)
		s.members[2].app.set(hangingAPI)
		time.Sleep(time.Minute)
		for range 90 {
			time.Sleep(time.Second)
			if s.fronts[0].rowOf(s.members[2]).Condition != status.Failing {
				t.Fatalf("the status is %q", s.fronts[0].agent.View().Verdict.Text)
			}
		}
		if !s.fronts[0].hasEvent("hanging") {
			s.errorf("no request counts as abandoned")
		}
	})
}

//ci:slow
func TestHangsOfOneClientLeaveAMemberUnknown(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 2, check: true}, func(s *simSite) {
		s.startVisits(3*time.Second, "/api/")
		time.Sleep(3 * time.Second)
		s.members[1].app.set(hangingAPI)
		time.Sleep(30 * time.Second)
		if h := s.fronts[0].healthOf(s.members[1]); h.State != node.HealthUnknown || h.Faults != node.FaultHangs {
			s.errorf("the assessment is %+v", h)
		}
	})
}

//ci:slow
func TestStaticFilesDoNotHideAHungLastResort(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 2, check: true}, func(s *simSite) {
		s.startVisits(5*time.Second, "/page", "/static/a.css")
		time.Sleep(3 * time.Second)
		s.setAllApps(hangingRelease)
		time.Sleep(55 * time.Second)
		s.fronts[0].wantVerdict(finding.LevelErrors, "web is down")
	})
}

// slowCheckedSite starts a site whose checks come to take 5 s. An agent waits only 3 s for its first.
func slowCheckedSite(c *simCluster, l siteLayout, status int) *simSite {
	l.check, l.checkTimeout = true, 10*time.Second
	s := c.startSite(l)
	s.setRule(func(r *http.Request) int {
		if r.URL.Path != "/health" {
			return 0
		}
		time.Sleep(5 * time.Second)
		return status
	})
	return s
}

func (h *simHost) changeCheckTimeout() { h.reload(strings.Replace(h.settings, "'10s'", "'11s'", 1)) }

func TestSlowCheckKeepsAChangedOriginInService(t *testing.T) {
	for _, l := range []siteLayout{{identical: true, members: 1}, {identical: true, members: 2}, {fronts: 2, members: 1}} {
		simulate(t, 1, func(c *simCluster) {
			s := slowCheckedSite(c, l, http.StatusOK)
			s.startTraffic(s.fronts[0], "/")
			for _, h := range s.members {
				h.changeCheckTimeout()
			}
			for range 20 {
				time.Sleep(time.Second)
				if h := s.fronts[0].healthOf(s.members[0]); h.Has(node.FaultCheck) || s.failures.Load() > 0 {
					t.Fatalf("the member's health is %+v, and %d requests have failed", h, s.failures.Load())
				}
			}
		})
	}
}

func TestSlowFirstCheckStillDecides(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := slowCheckedSite(c, twoMembers, http.StatusInternalServerError)
		s.members[0].changeCheckTimeout()
		s.waitFor(9*time.Second, "a failed check", func() bool { return s.fronts[0].healthOf(s.members[0]).Has(node.FaultCheck) })
	})
}

func TestUncheckedMemberIsALastResort(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := slowCheckedSite(c, siteLayout{identical: true, members: 1}, http.StatusOK)
		s.members[0].stop()
		s.members[0].start()
		if status, body := s.visitor.get(s.fronts[0], "/"); status != http.StatusOK {
			t.Errorf("got %d %q", status, body)
		}
	})
}
