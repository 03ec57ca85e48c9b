//go:build long

package agent

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// simulateSite runs a test on a new site.
func simulateSite(t *testing.T, l siteLayout, test func(*simSite)) {
	simulate(t, 1, func(c *simCluster) { test(c.startSite(l)) })
}

// simulateLayouts runs a test with members that proxy and with members that announce.
func simulateLayouts(t *testing.T, name string, l siteLayout, test func(*simSite)) {
	for _, l.announcing = range []bool{false, true} {
		t.Run(fmt.Sprintf("%s,announcing=%v", name, l.announcing), func(t *testing.T) { simulateSite(t, l, test) })
	}
}

var twoMembers = siteLayout{fronts: 1, members: 2}

//ci:slow
func TestGoodReleaseLosesNoRequestAndRaisesNoFinding(t *testing.T) {
	test := func(s *simSite) {
		s.startTraffic(s.fronts[0], "/", "/api/")
		s.repeat(200*time.Millisecond, func() { s.visitor.get(s.fronts[0], "/assets/old.js") })
		s.repeat(time.Second, func() {
			if text := s.fronts[0].findings(finding.Deployment.Name); text != "" {
				s.errorf("finding: %s", text)
			}
		})
		s.must(s.wait(s.deployAll(missingAssets, control.Deployment{})...))
		if s.failures.Load() > 0 {
			s.errorf("%d requests failed", s.failures.Load())
		}
	}
	simulateLayouts(t, "three", siteLayout{fronts: 1, members: 3}, test)
	simulateSite(t, siteLayout{fronts: 1, members: 2, symmetric: true}, func(s *simSite) {
		s.startTraffic(s.members[0], "/")
		test(s)
	})
}

// Faults that make the second member useless.
var memberFaults = map[string]func(*simSite){
	"crash":    func(s *simSite) { s.members[1].crash() },
	"firewall": func(s *simSite) { s.setFault(hostnettest.RejectTCP, s.members[1], s.fronts[0]) },
	"dead":     func(s *simSite) { s.members[1].app.set(deadRelease) },
	"hanging":  func(s *simSite) { s.members[1].app.set(hangingRelease) },
	"only the home page works": func(s *simSite) {
		s.members[1].app.set(brokenAPI)
		s.startTraffic(s.fronts[0], "/api/")
	},
}

//ci:slow
func TestCommandsKeepTheLastWorkingMember(t *testing.T) {
	for name, inject := range memberFaults {
		simulateLayouts(t, name, twoMembers, func(s *simSite) {
			last := s.members[0]
			inject(s)
			time.Sleep(passiveDetectionTime)
			s.wantError(last.command("drain", last), "member of")
			_, err := last.client().Command(s.ctx, control.Command{Do: "drain", Force: true, OnlyIfSole: true})
			s.wantError(err, "member of")
			d := s.deploy(last, goodRelease, control.Deployment{})
			s.fronts[0].wantFinding(finding.Deployment.Name, "backhand deploy on www1 is waiting")
			s.wantRuns(0, d)
			if !last.step().IsQueued() {
				s.errorf("the last member is %v", last.step())
			}
		})
	}
}

//ci:slow
func TestDrainingHostReturnsIfTheOtherFails(t *testing.T) {
	lab.Long(t)
	for name, inject := range memberFaults {
		simulateLayouts(t, name, twoMembers, func(s *simSite) {
			for range 2 { // one for each member
				s.tasks.Go(func() { s.visitor.get(s.fronts[0], "/download?wait=40s") })
				time.Sleep(time.Second)
			}
			d := s.deploy(s.members[0], goodRelease, control.Deployment{})
			d.host.waitForStep(rollout.Draining)
			time.Sleep(10 * time.Second) // it now waits for the download
			inject(s)
			s.waitFor(20*time.Second, "the return", func() bool { return d.host.agent.State() == node.Up })
			s.wantServedBy(s.fronts[0], d.host)
			time.Sleep(35 * time.Second)
			s.wantRuns(0, d)
		})
	}
}

//ci:slow
func TestHostsThatLeaveTogetherKeepOneMember(t *testing.T) {
	for _, fronts := range []int{0, 1} {
		simulateSite(t, siteLayout{fronts: fronts, members: 2}, func(s *simSite) {
			var drains sync.WaitGroup
			for _, h := range s.members {
				drains.Go(func() { _ = h.command("drain", h) })
			}
			drains.Wait()
			if s.members[0].agent.State() != node.Up && s.members[1].agent.State() != node.Up {
				s.errorf("both members are drained")
			}
		})
	}
	simulateSite(t, siteLayout{fronts: 1, members: 3}, func(s *simSite) {
		s.setFault(hostnettest.RejectTCP, s.members[2], s.fronts[0])
		s.repeat(20*time.Millisecond, func() {
			if s.members[0].step().Drains() && s.members[1].step().Drains() {
				s.errorf("both reachable members are drained")
			}
		})
		d := control.Deployment{MaxOut: 2}
		s.must(s.wait(s.deploy(s.members[0], goodRelease, d), s.deploy(s.members[1], goodRelease, d)))
	})
}

//ci:slow
func TestForceIsAdvisedOnlyToASoleMember(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 1}, func(s *simSite) {
		h := s.members[0]
		s.wantError(s.wait(s.deploy(h, goodRelease, control.Deployment{})), "--force")
		s.wantError(h.command("drain", h), "--force")
		_, err := h.client().Command(s.ctx, control.Command{Do: "drain", Force: true, OnlyIfSole: true})
		s.must(err)
		s.must(h.command("undrain", h))

		for _, unseen := range [][]*simHost{{h}, s.hosts} {
			newcomer := &simHost{name: "the next host", addr: s.hosts[len(s.hosts)-1].addr.Next()}
			s.setFault(hostnettest.DropDatagrams, newcomer, append(unseen, s.members...)...)
			deaf := s.addMember()
			time.Sleep(8 * time.Second)
			for _, err := range []error{s.wait(s.deploy(deaf, goodRelease, control.Deployment{})), deaf.command("drain", deaf)} {
				s.wantError(err, "backhand doctor")
				if strings.Contains(err.Error(), "--force") {
					s.errorf("%v is advised to use --force", deaf)
				}
			}
		}
	})
}

//ci:slow
func TestBadReleaseStopsAtTheFirstHost(t *testing.T) {
	lab.Long(t)
	for _, bad := range []release{deadRelease, hangingRelease, brokenAPI} {
		simulateLayouts(t, string(bad), siteLayout{fronts: 1, members: 3}, func(s *simSite) {
			if bad == brokenAPI { // the others must be found without any client
				s.startTraffic(s.fronts[0], "/", "/page", "/api/")
			}
			all := s.deployAll(bad, control.Deployment{})
			s.wantError(s.wait(all...), "the command was not run")
			s.wantRuns(1, all...)
			s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Grace: time.Millisecond})...))
		})
	}
}

// The broken page is in the same class as pages that work.
//
//ci:slow
func TestReleaseWithOneBrokenPageStopsAtTheFirstHost(t *testing.T) {
	lab.Long(t)
	for members := 2; members <= 3; members++ {
		simulateLayouts(t, fmt.Sprint(members), siteLayout{fronts: 1, members: members, check: true}, func(s *simSite) {
			requests := 0
			s.repeat(100*time.Millisecond, func() {
				requests++
				s.visitor.get(s.fronts[0], []string{"/", "/cart", "/", "/search", "/about"}[requests%5])
			})
			time.Sleep(20 * time.Second)
			all := s.deployAll(brokenCart, control.Deployment{AwaitVerdict: true})
			err := s.wait(all...)
			s.wantRuns(1, all...)
			s.wantError(err, "requests for GET /cart;")
			s.must(s.wait(s.deployAll(goodRelease, control.Deployment{})...))
		})
	}
}

// Each host sends the others only a few requests, with which it must compare its own.
//
//ci:slow
func TestOneBrokenPageStopsAtTheFirstOfIdenticalHosts(t *testing.T) {
	lab.Long(t)
	for _, l := range []siteLayout{{members: 3}, {members: 2, chain: classicChain}} {
		l.identical, l.check = true, true
		simulateSite(t, l, func(s *simSite) {
			s.startVisits(0, "/", "/cart", "/search")
			time.Sleep(30 * time.Second)
			all := s.deployAll(brokenCart, control.Deployment{})
			s.wantError(s.wait(all...), "is bad: deploy the previous version")
			s.wantRuns(1, all...)
		})
	}
}

//ci:slow
func TestIntermittentFailureDoesNotDrainTheNextHostAgain(t *testing.T) {
	simulateSite(t, twoMembers, func(s *simSite) {
		first := s.members[0]
		s.must(s.wait(s.deploy(first, goodRelease, control.Deployment{AwaitVerdict: true})))
		next := s.deploy(s.members[1], goodRelease, control.Deployment{Grace: 20 * time.Second})
		next.host.waitForStep(rollout.Draining)
		s.repeat(4*time.Second, func() {
			first.app.set(map[release]release{goodRelease: deadRelease, deadRelease: goodRelease}[first.app.current()])
		})
		next.host.waitForStep(rollout.Waiting)
		s.waitFor(time.Minute, "the end of deploy", func() bool { return next.ended.Load() || next.host.step().Drains() })
		if next.host.step().Drains() {
			s.errorf("the host drains again")
		}
		s.wantError(s.wait(next), "roll it back")
		if events := fmt.Sprint(s.fronts[0].agent.View().Events); strings.Count(events, "without running the command") != 1 {
			s.errorf("the events do not show one return: %s", events)
		}
	})
}

// The waiting hosts keep changing places, in case one of them can repair the farm.
//
//ci:slow
func TestBlockedQueueKeepsItsFinding(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 3}, func(s *simSite) {
		s.startTraffic(s.fronts[0], "/api/")
		s.must(s.wait(s.deploy(s.members[0], goodRelease, control.Deployment{AwaitVerdict: true})))
		s.members[0].app.set(brokenAPI) // after the verdict
		s.waitFor(time.Minute, "errors", func() bool { return s.failures.Load() >= 4 })
		for _, h := range s.members[1:] {
			s.deploy(h, brokenAPI, control.Deployment{Version: "v2", HealthTimeout: time.Hour})
		}
		const want = "www2, www3 is waiting: www1 has been failing"
		time.Sleep(40 * time.Second)
		for range 20 {
			time.Sleep(time.Second)
			if !strings.Contains(s.fronts[0].findings(finding.Deployment.Name), want) {
				s.errorf("the finding is %q, want %q", s.fronts[0].findings(finding.Deployment.Name), want)
			}
		}
		s.wantError(s.wait(s.deploy(s.members[1], goodRelease, control.Deployment{})), "(deploy v2: waiting for its turn)")
	})
}

//ci:slow
func TestFirstErrorOfAReleaseDelaysTheNextHost(t *testing.T) {
	simulateSite(t, twoMembers, func(s *simSite) {
		for range 2 { // one for each member
			s.visitor.get(s.fronts[0], "/api/")
		}
		s.must(s.wait(s.deploy(s.members[0], brokenAPI, control.Deployment{})))
		next := s.deploy(s.members[1], brokenAPI, control.Deployment{})
		next.host.waitForStep(rollout.Draining)
		time.Sleep(time.Second)
		s.visitor.get(s.fronts[0], "/api/")
		time.Sleep(20 * time.Second)
		s.wantRuns(0, next)
		s.must(s.wait(next)) // one error is no proof
	})
}

// The other member's health checks wait for a worker whenever it has all the clients.
//
//ci:slow
func TestDeploymentOnABusyFarm(t *testing.T) {
	for check, want := range map[string]string{
		"": "<nil>", "check = '/'\ncheck_timeout = '10s'": "<nil>", "check = '/'": "returned to service 5 times",
	} {
		simulateSite(t, twoMembers, func(s *simSite) {
			h, other := s.members[0], s.members[1]
			other.reload(other.settings + check)
			s.repeat(500*time.Millisecond, func() {
				if next := map[bool]release{true: overloaded, false: goodRelease}[h.step().Drains()]; next != other.app.current() {
					other.app.set(next)
				}
			})
			if err := s.wait(s.deploy(h, goodRelease, control.Deployment{Grace: 20 * time.Second})); !strings.Contains(fmt.Sprint(err), want) {
				s.errorf("%q: deploy ends with %v, want %s", check, err, want)
			}
		})
	}
}

// With room for two, an unhealthy member does not fill the farm.
//
//ci:slow
func TestReleaseThatFailsLaterStopsTheNextHost(t *testing.T) {
	for _, check := range []bool{false, true} {
		simulateSite(t, siteLayout{members: 3, check: check}, func(s *simSite) {
			s.must(s.wait(s.deploy(s.members[0], goodRelease, control.Deployment{AwaitVerdict: true})))
			next := s.deploy(s.members[1], goodRelease, control.Deployment{MaxOut: 2})
			next.host.waitForStep(rollout.Draining)
			s.members[0].app.set(deadRelease)
			next.host.wantFinding(finding.Deployment.Name, "www1 has been failing")
			s.wantRuns(0, next)
			s.members[0].app.set(goodRelease)
			s.must(s.wait(next))
		})
	}
}

//ci:slow
func TestRollbackEndsTheWaitingDeployments(t *testing.T) {
	simulateSite(t, twoMembers, func(s *simSite) {
		s.startTraffic(s.fronts[0], "/", "/api/")
		first := s.deploy(s.members[0], goodRelease, control.Deployment{AwaitVerdict: true})
		first.host.waitForStep(rollout.Draining)
		second := s.deploy(s.members[1], brokenAPI, control.Deployment{HealthTimeout: time.Hour, Grace: 10 * time.Second})
		s.must(s.wait(first))
		first.host.app.set(brokenAPI)
		second.host.wantFinding(finding.Deployment.Name, "www1 has been failing")
		s.must(s.wait(s.deploy(first.host, goodRelease, control.Deployment{})))
		s.wantError(s.wait(second), "the deployment failed on www1")
		s.wantRuns(0, second)
	})
}

// A path that fails everywhere, and occasional errors, say nothing about a release.
//
//ci:slow
func TestUsualErrorsDoNotStopADeployment(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 3}, func(s *simSite) {
		for _, h := range s.members {
			h.app.set(brokenAPI)
		}
		s.startTraffic(s.fronts[0], "/", "/api/")
		requests := 0
		s.repeat(50*time.Millisecond, func() {
			requests++
			s.visitor.get(s.fronts[0], fmt.Sprintf("/%d/?fail=%v", requests%7, requests%25 == 0))
		})
		time.Sleep(10 * time.Second)
		s.must(s.wait(s.deployAll(brokenAPI, control.Deployment{})...))
	})
}

//ci:slow
func TestBrokenFarmCanBeRepairedOnAllHostsAtOnce(t *testing.T) {
	lab.Long(t)
	for _, check := range []bool{false, true} {
		for broken := 1; broken <= 2; broken++ {
			simulateSite(t, siteLayout{fronts: 1, members: 2, check: check}, func(s *simSite) {
				s.startTraffic(s.fronts[0], "/")
				s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Grace: time.Millisecond})...))
				for _, h := range s.members[:broken] {
					h.app.set(deadRelease)
				}
				time.Sleep(passiveDetectionTime)
				ahead := s.deploy(s.members[1], goodRelease, control.Deployment{})
				time.Sleep(2 * time.Second)
				s.must(s.wait(ahead, s.deploy(s.members[0], goodRelease, control.Deployment{})))
			})
		}
	}
}

//ci:slow
func TestApplicationWithoutAHomePageCanBeDeployedAndDrained(t *testing.T) {
	for _, always := range []release{deadRelease, hangingRelease} {
		simulateSite(t, twoMembers, func(s *simSite) {
			for _, h := range s.members {
				h.app.set(always)
			}
			s.must(s.wait(s.deployAll(always, control.Deployment{})...))
			s.must(s.fronts[0].command("drain", s.members[0]))
		})
	}
}

//ci:slow
func TestBrokenHostsAtTheEndOfTheQueueAreRepairedFirst(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 1, members: 6}, func(s *simSite) {
		quickly := control.Deployment{Grace: time.Millisecond}
		s.must(s.wait(s.deploy(s.members[4], goodRelease, quickly), s.deploy(s.members[5], goodRelease, quickly)))
		s.members[4].app.set(brokenAPI)
		s.waitFor(time.Minute, "errors", func() bool {
			s.visitor.get(s.fronts[0], "/api/")
			return farmguard.FindMember(s.fronts[0].agent.Snapshot().Farm("web"), s.members[4].agent.state.ID()).Live.Failed() >= 3
		})
		s.members[5].app.set(deadRelease)
		var all []*simDeploy
		for _, h := range s.members {
			all = append(all, s.deploy(h, goodRelease, quickly))
			time.Sleep(500 * time.Millisecond)
		}
		s.must(s.wait(all...))
	})
}

//ci:slow
func TestRepairMustAnswerAsBeforeTheFailure(t *testing.T) {
	simulateSite(t, twoMembers, func(s *simSite) {
		h := s.members[0]
		for range 2 {
			s.wantError(s.wait(s.deploy(h, deadRelease, control.Deployment{})), "GET / of web: 502")
			h.waitForStep(rollout.Failed)
			h.stop()
			h.start()
			time.Sleep(3 * time.Second)
		}
		early := s.deploy(s.members[1], goodRelease, control.Deployment{MaxOut: 2})
		time.Sleep(3 * time.Second)
		s.must(s.wait(early, s.deploy(h, goodRelease, control.Deployment{})))
	})
}

//ci:slow
func TestHealthyHostReturnsWhicheverPeerIsSilent(t *testing.T) {
	for _, step := range []rollout.Step{rollout.Draining, rollout.Running} {
		for _, crashes := range []bool{true, false} {
			simulateSite(t, siteLayout{fronts: 2, members: 1}, func(s *simSite) {
				h, standby := s.members[0], s.fronts[1]
				d := s.deploy(h, goodRelease, control.Deployment{Force: true})
				h.waitForStep(step)
				if crashes {
					standby.crash()
				} else { // its beats still arrive
					s.network.SetFault(h.addr, standby.addr, hostnettest.DropDatagrams)
				}
				s.waitFor(25*time.Second, "the return", func() bool { return h.agent.State() == node.Up })
				s.wantServedBy(s.fronts[0], h)
				switch {
				case !crashes:
					h.wantFinding(finding.Deployment.Name, "no acknowledgment yet from lb2")
					s.setFault(hostnettest.None, h, standby)
				case step == rollout.Draining:
					h.wantFinding(finding.Deployment.Name, "backhand forget lb2")
					_, err := h.client().Forget(s.ctx, "lb2", "root")
					s.must(err)
				}
				s.must(s.wait(d))
			})
		}
	}
}

//ci:slow
func TestPeersThatShutDownBlockNothing(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 2, members: 3}, func(s *simSite) {
		s.members[2].stop()
		s.fronts[1].stop()
		s.members[0].stop()
		s.members[0].start()
		time.Sleep(10 * time.Second)
		for _, h := range s.members[:2] {
			s.must(s.wait(s.deploy(h, goodRelease, control.Deployment{})))
		}
	})
}

// A member that has restarted knows the other side of the partition only from its disk.
//
//ci:slow
func TestPartitionStopsDeploymentsUntilItHeals(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 3}, func(s *simSite) {
		s.setFault(hostnettest.DropAll, s.members[2], s.members...)
		s.members[0].stop()
		s.members[0].start()
		time.Sleep(3 * time.Second)
		s.startTraffic(s.fronts[0], "/")
		s.network.SetLoss(0.1)
		all := s.deployAll(goodRelease, control.Deployment{})
		s.members[0].wantFinding(finding.Deployment.Name, "www1, www2 is waiting: www3 is silent")
		s.wantRuns(0, all...)
		s.setFault(hostnettest.None, s.members[2], s.members...)
		s.must(s.wait(all...))
		if s.failures.Load() > 0 {
			s.errorf("%d requests failed", s.failures.Load())
		}
	})
}

// The download bypasses the front, as if it came through one of another vendor.
//
//ci:slow
func TestDeployAndDrainWaitForTheSameDownload(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 1, announcing: true}, func(s *simSite) {
		h := s.members[0]
		webSocket, err := s.addHost("browser").machine().Dial(s.ctx, new(net.Dialer), "tcp", s.fronts[0].addr.String()+":80")
		s.must(err)
		fmt.Fprint(webSocket, "GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		if line, _ := bufio.NewReader(webSocket).ReadString('\n'); !strings.Contains(line, " 101 ") {
			s.errorf("the WebSocket gets %q", line)
		}
		d := s.deploy(h, goodRelease, control.Deployment{Force: true})
		s.repeat(time.Second, func() { _, _ = h.client().Command(s.ctx, control.Command{}) })
		if status, _ := s.visitor.get(h, "/download?wait=50s"); status != http.StatusOK {
			s.errorf("the download ends with %d", status)
		}
		h.wantFinding(finding.Deployment.Name, "--cut-requests")
		h.wantFinding(finding.Deployment.Name, "backhand drain is waiting")
		s.must(s.wait(d)) // although the WebSocket is open
	})
}

// This is the manual's blue/green recipe. The idle color is not running.
//
//ci:slow
func TestBlueGreenOnTheSameHosts(t *testing.T) {
	simulateSite(t, twoMembers, func(s *simSite) {
		front := s.fronts[0]
		front.reload("[[route]]\npath = '/'\nsplit = { web = 100, green = 0 }\n")
		for _, h := range s.members {
			h.reload(h.settings + "[[serve]]\nfarm = 'green'\norigin = 'http://127.0.0.1:8081'\n")
		}
		s.startTraffic(front, "/")
		s.beforeInstall = func(h *simHost, _ release) {
			(&simApp{host: h, addr: "127.0.0.1:8081", release: goodRelease}).listen()
		}
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{})...))
		_, err := front.client().Split(s.ctx, control.SplitCommand{Route: "/", Shares: "web=0 green=100"})
		s.must(err)
		if s.failures.Load() > 0 {
			s.errorf("%d requests failed", s.failures.Load())
		}
	})
}

//ci:slow
func TestSplitDoesNotSwitchToAnUnreachableFarm(t *testing.T) {
	simulateShop(t, func(s *simSite, blue []*simHost) {
		s.must(s.fronts[0].splitShop("green"))
		s.setFault(hostnettest.RejectTCP, s.fronts[1], blue...)
		s.visitor.get(s.fronts[1], "/blue/")
		s.wantError(s.fronts[0].splitShop("blue"), "lb2 has no available member of blue")
		_, err := s.fronts[0].client().Split(s.ctx, control.SplitCommand{Route: "www.example/shop", Reset: true})
		s.wantError(err, "lb2 has no available member of blue")
	})
}
