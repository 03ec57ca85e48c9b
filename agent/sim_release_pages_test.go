//go:build long

package agent

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
	"backhand/status"
)

// simulateCheckedSite runs a test on identical hosts whose [[serve]] has the given lines.
func simulateCheckedSite(t *testing.T, hosts int, serve string, test func(*simSite)) {
	simulate(t, 1, func(c *simCluster) { test(c.startCheckedHosts(hosts, "", serve)) })
}

func (c *simCluster) startCheckedHosts(hosts int, route, serve string) *simSite {
	s := c.startSite(siteLayout{identical: true, members: hosts, frontSettings: route})
	for _, h := range s.members {
		if hosts == 1 {
			h.edits = []string{"send = ['239.255.221.20:4445,0']", "", "accept = ['10.0.0.0/24']", ""}
		}
		h.reload(h.settings + "check_host = 'www.example'\n" + serve)
	}
	time.Sleep(10 * time.Second)
	return s
}

const healthPage = "check = '/health'\n"

var (
	drained = control.Deployment{AwaitVerdict: true, HealthTimeout: 2 * time.Minute}
	inPlace = control.Deployment{AwaitVerdict: true, HealthTimeout: 2 * time.Minute, InPlace: true}
)

// runCommand deploys with a command of the test's own.
func (h *simHost) runCommand(d control.Deployment, command func() error) error {
	d.Run = func(context.Context) error { return command() }
	d.Report = func(line string) { h.cluster.logf("%v: deploy: %s", h, line) }
	ctx, cancel := context.WithTimeout(h.machine().ctx, 5*time.Minute)
	defer cancel()
	return h.client().Deploy(ctx, d)
}

// TestRandomQuietReleases deploys a good release, a bad one and its rollback on a site that has a
// page every few minutes.
//
//ci:costly
func TestRandomQuietReleases(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 13))
		hosts, serve := pickOne(random, 1, 2, 3, 3), pickOne(random, healthPage, healthPage, cheapCheck, "")
		route := pickOne(random, "", keepCopies, stickyChain, "retry_404 = true\n", "hold = '5s'\n", "compress = true\n")
		good := pickOne(random, goodRelease, removedCart, redirectedShop, warmingUp)
		bad := pickOne(random, brokenPages, brokenSearch, refusingRelease, missingPages, loopingRelease, hangingAPI)
		options := pickOne(random, drained, drained, inPlace)
		options.InPlace = options.InPlace || hosts == 1
		c.logf("seed %d: %q, %q, in place %v", seed, route, serve, options.InPlace)
		s := c.startCheckedHosts(hosts, route, serve+"check_pages = ['/', '/cart', '/search', '/shop/a', '/api/a']\n")
		r := s.startQuietTraffic(pickOne(random, blogShape, wordPressShape), seed, pickOne(random, 1.0, 10, 50))
		time.Sleep(time.Minute)

		options.Version = "v2"
		s.must(s.wait(s.deployAll(good, options)...))
		options.Version = "v3"
		all := s.deployAll(bad, options)
		if s.wait(all...) == nil {
			s.errorf("the release %s has passed", bad)
		}
		s.wantRuns(1, all...)
		time.Sleep(time.Minute)
		options.Version = "v2"
		s.must(s.wait(s.deployAll(good, options)...))
		if n := r.errors.Load() + r.copies.Load(); n > 0 && !options.InPlace {
			s.errorf("visitors have lost %d pages", n)
		}
	})
}

//ci:slow
func TestReleaseIsTriedWithoutVisitors(t *testing.T) {
	t.Parallel()
	simulateCheckedSite(t, 1, healthPage+"check_pages = ['/', '/cart', '/old?fail=true']\n", func(s *simSite) {
		h := s.members[0]
		s.wantError(s.wait(s.deploy(h, goodRelease, drained)), "backhand deploy --in-place -- COMMAND")
		d := s.deploy(h, brokenCart, inPlace)
		s.wantError(s.wait(d), "the release is bad")
		for _, line := range []string{"before: GET /cart of www.example: 200", "after: GET /cart of www.example: 500"} {
			if !strings.Contains(d.output.String(), line) {
				s.errorf("the output lacks %q", line)
			}
		}
		h.stop()
		h.start()
		time.Sleep(time.Second)
		s.wantError(s.wait(s.deploy(h, brokenCart, inPlace)), "GET /cart")
		s.must(s.wait(s.deploy(h, goodRelease, inPlace)))
	})
}

//ci:slow
func TestFilesAndScannersTestNothing(t *testing.T) {
	t.Parallel()
	simulateCheckedSite(t, 1, healthPage+"check_pages = []\n", func(s *simSite) {
		v := s.newSiteVisitor(0)
		v.load("/about")
		s.repeat(300*time.Millisecond, func() {
			v.load("/static/thumbnail?image")
			v.load("/missing/a")
			v.load("/health")
		})
		d, began := s.deploy(s.members[0], goodRelease, inPlace), time.Now()
		s.must(s.wait(d))
		if text := d.output.String(); !strings.Contains(text, "nothing was tested") || time.Since(began) < 30*time.Second {
			s.errorf("after %v, the output is %s", time.Since(began), text)
		}
	})
}

//ci:slow
func TestLargeSiteDoesNotVouchForASmallOne(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateCheckedSite(t, 1, healthPage, func(s *simSite) {
		large, small := s.newSiteVisitor(0), s.newSiteVisitor(1)
		small.site = "shop.test"
		s.repeat(50*time.Millisecond, func() { large.load("/") })
		s.repeat(1500*time.Millisecond, func() { small.load("/") })
		large.load("/")
		s.must(s.wait(s.deploy(s.members[0], goodRelease, inPlace)))
		s.wantError(s.members[0].runCommand(inPlace, func() error {
			s.setRule(func(r *http.Request) int { return map[string]int{small.site: 500}[r.Host] })
			return nil
		}), "the release is bad")
	})
}

//ci:slow
func TestOutageOfAllHostsDuringTheCommand(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, lasts := range []time.Duration{25 * time.Second, 2 * time.Minute} {
		simulateCheckedSite(t, 2, healthPage, func(s *simSite) {
			h := s.members[0]
			err := h.runCommand(drained, func() error {
				s.setOutage(brokenPages)
				time.AfterFunc(lasts, func() { s.setOutage("") })
				return nil
			})
			if lasts > time.Minute {
				s.wantError(err, "as on all hosts")
				h.waitForStep(rollout.Idle)
				time.Sleep(lasts)
				s.must(h.command("undrain", h))
				time.Sleep(2 * time.Second)
				err = s.wait(s.deploy(s.members[1], goodRelease, drained))
			}
			s.must(err)
			s.wantServedBy(h, h)
		})
	}
}

//ci:slow
func TestRequestsWaitForARestartInPlace(t *testing.T) {
	t.Parallel()
	for _, serve := range []string{"", healthPage, cheapCheck} {
		simulateCheckedSite(t, 1, serve, func(s *simSite) {
			h, v, failures := s.members[0], s.newSiteVisitor(0), new(atomic.Int32)
			v.client.Timeout = time.Minute
			s.repeat(time.Second, func() {
				for _, line := range []string{"GET /a", "POST /a"} {
					s.tasks.Go(func() {
						if code, _ := v.request(line, browserAccept); code != http.StatusOK {
							failures.Add(1)
						}
					})
				}
			})
			s.must(h.runCommand(inPlace, func() error {
				time.AfterFunc(50*time.Second, h.app.listen)
				return h.app.server.Shutdown(s.ctx)
			}))
			if n := failures.Load(); n > 0 {
				s.errorf("with %q, %d requests have failed", serve, n)
			}
			h.app.server.Close()
			s.waitFor(3*time.Second, "an error outside a deployment", func() bool { return failures.Load() > 0 })
		})
	}
}

//ci:slow
func TestRestartsInARowSendNothing(t *testing.T) {
	lab.Long(t)
	simulateQuietSite(t, 1, cheapCheck, func(s *notifiedSite) {
		h, v := s.members[0], s.newSiteVisitor(0)
		v.client.Timeout = time.Minute
		s.repeat(time.Second, func() { s.tasks.Go(func() { v.load("/a") }) })
		for range 6 {
			s.must(h.runCommand(inPlace, func() error {
				time.AfterFunc(12*time.Second, h.app.listen)
				return h.app.server.Shutdown(s.ctx)
			}))
		}
		s.wantMessages(time.Minute)
	})
}

//ci:slow
func TestRollbackAdviceNamesNoBadRelease(t *testing.T) {
	lab.Long(t)
	for _, isBad := range []bool{false, true} {
		simulateQuietSite(t, 1, cheapCheck+"check_pages = ['/', '/cart']\n", func(s *notifiedSite) {
			h, options, want := s.members[0], inPlace, "roll back there to v2"
			options.Version = "v2"
			if isBad {
				s.wantError(s.wait(s.deploy(h, brokenCart, options)), "the release is bad")
				want = "roll back there to the last version that worked"
			} else {
				s.must(s.wait(s.deploy(h, goodRelease, options)))
			}
			options.Version = "v3"
			s.must(s.wait(s.deploy(h, goodRelease, options)))
			time.Sleep(20 * time.Second)
			s.setOutage(brokenPages)
			s.newSiteVisitor(0).load("/")
			s.wantMessages(2*time.Minute, want)
		})
	}
}

//ci:slow
func TestRollbackAdviceNamesNoUnhealthyRelease(t *testing.T) {
	lab.Long(t)
	for _, missesFailure := range []bool{false, true} {
		simulateQuietSite(t, 2, cheapCheck, func(s *notifiedSite) {
			h, peer, options := s.members[0], s.members[1], drained
			options.Version, options.HealthTimeout = "v2", 20*time.Second // too short for a message
			failing := s.deploy(h, deadRelease, options)
			if missesFailure {
				time.Sleep(27 * time.Second)
				s.setFault(hostnettest.DropAll, h, peer)
			}
			s.wantError(s.wait(failing), "not healthy")
			options.Version = "v1"
			rollback := s.deploy(h, goodRelease, options)
			time.Sleep(300 * time.Millisecond)
			s.setFault(hostnettest.None, h, peer)
			s.must(s.wait(rollback))
			s.setOutage(deadRelease)
			s.wantMessages(2*time.Minute, "roll back there to the last version that worked")
			if text := fmt.Sprint(peer.agent.View().Verdict.Causes); strings.Contains(text, "to v2") {
				s.errorf("%v advises the release that failed: %s", peer, text)
			}
		})
	}
}

//ci:slow
func TestSecondSiteDoesNotVouchForARepair(t *testing.T) {
	lab.Long(t)
	simulateCheckedSite(t, 1, cheapCheck, func(s *simSite) {
		h := s.members[0]
		h.serveAt("127.0.0.1:8081", func(http.ResponseWriter, *http.Request) {})
		h.reload(h.settings + "[[serve]]\nfarm = 'wiki'\norigin = 'http://127.0.0.1:8081'\n")
		for range 2 {
			s.wantError(s.wait(s.deploy(h, deadRelease, inPlace)), "not healthy")
		}
		s.must(s.wait(s.deploy(h, goodRelease, inPlace)))
		s.setOutage(inMaintenance)
		output, err := s.deployAndWait(h, goodRelease, inPlace)
		s.must(err)
		s.wantText(output, "nothing was tested in farm web")
	})
}

//ci:slow
func TestDeadReleaseInPlaceFailsWithinAMinute(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, tc := range []struct {
		serve string
		bad   release
	}{{cheapCheck, brokenPages}, {"", brokenPages}, {healthPage, hangingPages}, {healthPage, inMaintenance}} {
		simulateCheckedSite(t, 1, tc.serve, func(s *simSite) {
			for range 2 { // the second repairs nothing
				began := time.Now()
				if err := s.wait(s.deploy(s.members[0], tc.bad, inPlace)); err == nil || time.Since(began) > time.Minute {
					s.errorf("%+v: got %v after %v", tc, err, time.Since(began))
				}
			}
			s.must(s.wait(s.deploy(s.members[0], goodRelease, inPlace)))
		})
	}
}

// PHP has five workers by default, and a page keeps its worker after the client has given up.
//
//ci:slow
func TestHangingPagesAreJudgedBeforeTheyTakeAllWorkers(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, pages := range []string{"'/a'", "'/a', '/b'", "'/a', '/b', '/c', '/d'"} {
		for _, lasts := range []time.Duration{15 * time.Second, 35 * time.Second, time.Hour} {
			simulateCheckedSite(t, 1, cheapCheck+"check_pages = ['/', "+pages+"]\n", func(s *simSite) {
				workers, began := make(chan struct{}, 5), time.Now()
				err := s.members[0].runCommand(inPlace, func() error {
					s.setRule(func(r *http.Request) int {
						workers <- struct{}{}
						defer func() { <-workers }()
						if r.URL.Path != "/" {
							pace.Sleep(s.ctx, lasts-time.Since(began))
						}
						return 0
					})
					return nil
				})
				if lasts < time.Minute { // a cold start
					s.must(err)
					return
				}
				s.wantError(err, "no longer serves pages")
				if took := time.Since(began); took > time.Minute {
					s.errorf("with %s, the verdict took %v", pages, took)
				}
			})
		}
	}
}

//ci:slow
func TestDrainWaitsOnlyForEarlierRequests(t *testing.T) {
	t.Parallel()
	simulateCheckedSite(t, 1, healthPage, func(s *simSite) {
		v, hasEnded := s.newSiteVisitor(0), new(atomic.Bool)
		v.client.Timeout = time.Minute
		s.repeat(time.Second, func() { s.tasks.Go(func() { v.request("GET /poll?wait=20s", "*/*") }) })
		s.tasks.Go(func() { v.load("/export?wait=45s"); hasEnded.Store(true) })
		time.Sleep(time.Second)
		s.must(s.members[0].runCommand(control.Deployment{Force: true, DrainTimeout: time.Minute}, func() error {
			if !hasEnded.Load() {
				return errors.New("an earlier request is in flight")
			}
			return nil
		}))
	})
}

//ci:slow
func TestFailedHostServesWhileNoOtherDoes(t *testing.T) {
	t.Parallel()
	fail := func() error { return errors.New("exit status 1") }
	simulateCheckedSite(t, 1, healthPage, func(s *simSite) {
		s.wantError(s.members[0].runCommand(control.Deployment{Force: true}, fail), "this host is in service")
		s.must(s.wait(s.deploy(s.members[0], goodRelease, drained)))
	})
	simulateCheckedSite(t, 2, healthPage, func(s *simSite) {
		failed, other := s.members[0], s.members[1]
		s.wantError(failed.runCommand(drained, fail), "stays drained")
		other.app.set(deadRelease)
		s.wantServedBy(other, failed)
		other.app.set(goodRelease)
		failed.waitForStep(rollout.Failed)

		s.setAllApps(deadRelease)
		time.Sleep(5 * time.Second)
		s.wantError(other.runCommand(drained, fail), "stays drained")
		s.setAllApps(goodRelease)
		time.Sleep(5 * time.Second)
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			if failed.step() != rollout.Idle || other.step() != rollout.Idle {
				s.t.Fatal("one of two failed hosts has left because of the other")
			}
		}
	})
}

//ci:slow
func TestDeploymentInMaintenanceMode(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, hosts := range []int{1, 3} {
		for _, serve := range []string{cheapCheck, healthPage, ""} {
			t.Run(fmt.Sprint(hosts, serve), func(t *testing.T) {
				simulateCheckedSite(t, hosts, serve, func(s *simSite) {
					s.startQuietTraffic(wordPressShape, 1, 100)
					time.Sleep(20 * time.Second)
					s.setOutage(inMaintenance)
					options := drained
					options.InPlace = hosts == 1
					s.must(s.wait(s.deployAll(goodRelease, options)...))
					s.setOutage("")
					for _, h := range s.members {
						s.wantServedBy(h, h)
					}
				})
			})
		}
	}
}

//ci:slow
func TestDeadEntryGetsAStandIn(t *testing.T) {
	t.Parallel()
	simulateCheckedSite(t, 1, "", func(s *simSite) {
		h, blog := s.members[0], s.members[0].startBlog("/", "/posts/a")
		release := func(posts int) (output string, _ error) {
			options := inPlace
			options.Run = func(context.Context) error { blog.postStatus.Store(int32(posts)); return nil }
			options.Report = func(line string) { output += line + "\n" }
			err := h.client().Deploy(s.ctx, options)
			return output, err
		}
		blog.posts.Store(&[]string{"/posts/b"})
		time.Sleep(61 * time.Minute)
		h.wantFinding(finding.CheckPages.Name, "GET /posts/a: 404")
		output, err := release(http.StatusOK)
		s.must(err)
		s.wantText(output, "for a dead entry of check_pages: GET /posts/b")
		s.wantText(output, "the release is good")
		_, err = release(http.StatusInternalServerError)
		s.wantError(err, "GET /posts/b of www.example: 500")

		blog.posts.Store(new([]string))
		output, err = release(http.StatusOK)
		s.must(err)
		s.wantText(output, "the evidence is thin")
	})
}

// A migration or a shared service may have broken the other hosts more, on a site without visitors.
//
//ci:slow
func TestRejectedReleaseIsOutOnlyWhileOthersServe(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, others := range []release{brokenPages, deadRelease, hangingPages, hangingRelease, missingPages} {
		t.Run(string(others), func(t *testing.T) {
			simulateCheckedSite(t, 2, healthPage+"check_pages = ['/', '/about', '/cart']\n", func(s *simSite) {
				h := s.members[0]
				s.beforeInstall = func(h *simHost, _ release) { s.setOthers(h, others) }
				s.wantError(s.wait(s.deploy(h, brokenCart, drained)), "as on all hosts")
				time.Sleep(time.Minute)
				h.waitForStep(rollout.Idle)
				s.setOthers(h, goodRelease)
				s.waitFor(time.Minute, "the bad release to leave", func() bool { return h.step() == rollout.Failed })
			})
		})
	}
}

// The broken host shows no failures while it drains for its repair.
//
//ci:slow
func TestBadReleaseLetsAWorseHostBeRepaired(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, grace := range []time.Duration{time.Millisecond, 20 * time.Second} {
		simulateCheckedSite(t, 2, healthPage+"check_pages = ['/', '/about', '/cart']\n", func(s *simSite) {
			bad, worse, repair := s.members[0], s.members[1], drained
			s.beforeInstall = func(h *simHost, _ release) { s.setOthers(h, brokenPages) }
			s.wantError(s.wait(s.deploy(bad, brokenCart, drained)), "as on all hosts")
			s.beforeInstall, repair.Grace = nil, grace
			time.Sleep(10 * time.Second)
			s.must(s.wait(s.deploy(worse, goodRelease, repair)))
			s.must(s.wait(s.deploy(bad, goodRelease, repair)))
		})
	}
}

//ci:slow
func TestLockedSiteCanBeDeployed(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	lock := func(r *http.Request) int { return http.StatusUnauthorized }
	for _, hosts := range []int{1, 3} {
		simulateCheckedSite(t, hosts, cheapCheck+"check_pages = ['/', '/about']\n", func(s *simSite) {
			h, options := s.members[0], drained
			options.InPlace = hosts == 1
			for range 2 { // the second repairs nothing
				if h.runCommand(options, func() error { h.app.rule.Store(&lock); return nil }) == nil {
					s.errorf("a release that locks the site has passed")
				}
			}
			s.must(h.runCommand(options, func() error { h.app.rule.Store(nil); return nil }))

			s.setRule(lock)
			time.Sleep(time.Minute)
			h.wantFinding(finding.CheckPages.Name, "now ask for a password")
			s.must(s.wait(s.deployAll(goodRelease, options)...))
		})
	}
}

//ci:slow
func TestDeadEntryWithoutAStandInMakesTheVerdictThin(t *testing.T) {
	t.Parallel()
	simulateCheckedSite(t, 1, healthPage+"check_pages = ['/', '/about', '/missing/a']\n", func(s *simSite) {
		output, err := s.deployAndWait(s.members[0], goodRelease, inPlace)
		s.must(err)
		s.wantText(output, "thin: it served 0 requests of visitors, and 2 of check_pages, but the sitemap has no stand-in")
	})
}

//ci:slow
func TestBadReleaseOnOneOfThreeHostsIsReported(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateQuietSite(t, 3, cheapCheck+"check_pages = ['/', '/cart']\n", func(s *notifiedSite) {
		s.wantError(s.wait(s.deploy(s.members[2], brokenCart, drained)), "the release is bad")
		s.wantMessages(2*time.Minute, "A deployment has failed")
	})
}

// On a site without visitors, only check_pages show that the second host is broken.
//
//ci:slow
func TestCheckedPagesKeepTheLastWorkingMember(t *testing.T) {
	t.Parallel()
	for _, wasDeployed := range []bool{false, true} {
		simulateCheckedSite(t, 2, healthPage, func(s *simSite) {
			last, broken := s.members[0], s.members[1]
			if wasDeployed {
				s.must(s.wait(s.deploy(broken, goodRelease, drained)))
			}
			broken.app.set(brokenPages)
			for range 5 { // a scanner's errors make the agents request their pages
				s.visitor.get(broken, "/scan?fail=true")
			}
			time.Sleep(time.Minute)
			s.wantError(last.command("drain", last), "member of")
			d := s.deploy(last, goodRelease, drained)
			time.Sleep(time.Minute)
			s.wantRuns(0, d)
			s.must(s.wait(s.deploy(broken, goodRelease, drained)))
		})
	}
}

//ci:slow
func TestRestartedAgentDoesNotRuleOutADeployment(t *testing.T) {
	lab.Long(t)
	simulateQuietSite(t, 1, cheapCheck, func(s *notifiedSite) {
		h := s.members[0]
		s.must(s.wait(s.deploy(h, goodRelease, inPlace)))
		s.setOutage(deadRelease)
		h.stop()
		h.start()
		s.wantMessages(3*time.Minute, "The only host of web is failing.\n")
	})
}

// A page that has always failed takes two fifths of the requests. The other host still serves the
// rest, so it is better than a bad release, whether visitors or check_pages show the new fault.
//
//ci:slow
func TestOldBrokenPageKeepsNoBadReleaseInService(t *testing.T) {
	lab.Long(t)
	for name, pages := range map[string]string{"visitors": "['/']", "check_pages": "['/', '/cart']"} {
		t.Run(name, func(t *testing.T) {
			simulateCheckedSite(t, 2, healthPage+"check_pages = "+pages+"\n", func(s *simSite) {
				const broken = "/feed/?fail=true&"
				s.startVisits(0, "/", "/page", "/cart", broken, broken)
				time.Sleep(30 * time.Second)
				h := s.members[0]
				s.wantError(s.wait(s.deploy(h, brokenCart, drained)), "is bad")
				for range 60 {
					time.Sleep(time.Second)
					if h.step() != rollout.Failed {
						s.errorf("the bad release is in service")
						return
					}
				}
				s.must(s.wait(s.deploy(h, goodRelease, control.Deployment{TurnTimeout: 10 * time.Second})))
			})
		})
	}
}

// Each host begins to fail again when it returns from its drain, but the problem is older.
//
//ci:slow
func TestOldBrokenPageIsNotBlamedOnADeployment(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 2, members: 3, check: true}, func(s *simSite) {
		blamesRelease := func() bool {
			return slices.ContainsFunc(s.fronts[0].agent.View().Verdict.Causes,
				func(c status.Cause) bool { return c.Diagnosis == "release" })
		}
		s.startVisits(0, "/", "/cart", "/feed/?fail=true&")
		time.Sleep(time.Minute)
		s.must(s.wait(s.deployAll(goodRelease, drained)...))
		time.Sleep(20 * time.Second)
		if blamesRelease() {
			s.errorf("the status blames the good release")
		}
		s.setAllApps(deadRelease)
		s.waitFor(30*time.Second, "the status to blame the release for an outage", blamesRelease)
	})
}
