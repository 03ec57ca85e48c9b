//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/health/pages"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
)

const cheapCheck = "check = '/'\ncheck_timeout = '10s'\ncheck_interval = '30s'\n"

// simulateQuietSite runs a test on a site whose [[serve]] has the given lines instead of its check.
func simulateQuietSite(t *testing.T, hosts int, serve string, test func(*notifiedSite)) {
	simulate(t, 1, func(c *simCluster) { test(c.startQuietSite(hosts, serve)) })
}

func (c *simCluster) startQuietSite(hosts int, serve string) *notifiedSite {
	s := c.startNotifiedSite(hosts, false)
	for _, h := range s.members {
		if serve != "" {
			h.reload(strings.Replace(h.settings, "check = '/health'\n", serve, 1))
		}
	}
	time.Sleep(time.Minute)
	return s
}

func (s *simSite) newSiteVisitor(n byte) siteVisitor {
	return siteVisitor{s.newVisitor(100 + n), s.members[int(n)%len(s.members)], "www.example"}
}

// keepLoading loads a page every 10 s, for the given time.
func (v siteVisitor) keepLoading(path string, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Second) {
		v.load(path)
	}
}

// setRule lets a function decide the status of all applications; see simApp.rule.
func (s *simSite) setRule(rule func(*http.Request) int) {
	for _, h := range s.members {
		h.app.rule.Store(&rule)
	}
}

// TestRandomQuietOutages requires one message for an outage and one for its end, on a site that has
// a page every few minutes, among files and scanners.
//
//ci:costly
func TestRandomQuietOutages(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 12))
		serve := pickOne(random, cheapCheck, "check = '/health'\n", "\n") + pickOne(random, quietPages, "")
		shape, fault := pickOne(random, blogShape, wordPressShape), pickOne(random, brokenPages, hangingPages, inMaintenance, deadRelease)
		s := c.startQuietSite(pickOne(random, 1, 3), serve)
		route := pickOne(random, "", keepCopies, stickyChain, "retry_on = [500]\n", "hold = '5s'\n", "host = 'www.example'\n")
		c.logf("seed %d: %s, %q, %q", seed, shape.name, serve, route)
		for _, h := range s.members {
			h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+route, 1))
		}
		s.startQuietTraffic(shape, seed, pickOne(random, 1.0, 10))
		s.wantMessages(10 * time.Minute)

		s.setOutage(fault)
		v := s.newSiteVisitor(0)
		s.tasks.Go(func() { v.load("/blog/unvisited") })
		cause := "database"
		if fault == inMaintenance {
			cause = "maintenance"
		}
		s.wantMessages(2*time.Minute, cause)
		s.wantMessages(8 * time.Minute)
		h := pickOne(random, s.members...)
		pickOne(random, func() { h.reload(h.settings) }, func() { h.stop(); h.start() })()
		s.wantMessages(8 * time.Minute)
		h.wantVerdict(finding.LevelErrors, "")
		s.setOutage("")
		s.wantMessages(3*time.Minute, "has recovered")
	})
}

//ci:slow
func TestOneFailedVisitShowsAnOutage(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		v := s.newSiteVisitor(0)
		s.setOutage(brokenPages)
		v.load("/unsubscribe?user=a")
		s.setRule(func(r *http.Request) int {
			if r.URL.Path == "/unsubscribe" {
				s.errorf("the agent has repeated a client's URL")
			}
			return 0
		})
		s.repeat(time.Second, func() { v.load("/missing/b") })
		s.wantMessages(90*time.Second, "check the application and its database")
		v.keepLoading("/static/IMG.JPG", time.Minute)
		v.keepLoading("/missing/a", time.Minute)
		s.members[0].crash()
		s.members[0].reboot()
		s.wantMessages(2 * time.Minute)
		s.setOutage("")
		s.wantMessages(2*time.Minute, "has recovered")
	})
}

// Release 1.7 leaves its record of messages, but no pages.
//
//ci:slow
func TestOutageOutlastsTheUpgradeFrom17(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		s.setOutage(brokenPages)
		s.newSiteVisitor(0).load("/")
		s.wantMessages(90*time.Second, "database")
		h := s.members[0]
		h.stop()
		s.must(os.Remove(filepath.Join(h.machine().stateDir, pages.File)))
		h.start()
		s.wantMessages(5 * time.Minute)
		s.setOutage("")
		s.wantMessages(3*time.Minute, "has recovered")
	})
}

//ci:slow
func TestOwnRequestsAreBounded(t *testing.T) {
	lab.Long(t)
	for serve, want := range map[string]struct{ calm, scanned int64 }{
		"check = '/health'\n" + quietPages:      {0, 30},
		"check = '/health'\ncheck_pages = []\n": {0, 0},
		cheapCheck:                              {10, 311},
	} {
		simulateQuietSite(t, 1, serve, func(s *notifiedSite) {
			own := &s.members[0].app.checkedPages
			s.startQuietTraffic(wordPressShape, 1, 10)
			own.Store(0)
			s.wantMessages(5 * time.Minute)
			calm := own.Swap(0)
			scanner := s.newSiteVisitor(0)
			s.repeat(200*time.Millisecond, func() { scanner.load(fmt.Sprint("/lib", rand.Int(), ".php?fail=true")) })
			s.wantMessages(5 * time.Minute)
			if scanned := own.Load(); calm > want.calm || scanned > want.scanned {
				s.errorf("%q: %d and %d requests in five minutes, want at most %+v", serve, calm, scanned, want)
			}
		})
	}
}

//ci:slow
func TestPageThatOnlyClientsCanConfirm(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateQuietSite(t, 2, "", func(s *notifiedSite) {
		buyer, other := s.newSiteVisitor(0), s.newSiteVisitor(1)
		buyer.load("/cart")
		s.setAllApps(brokenCart)
		buyer.keepLoading("/cart", 70*time.Second)
		s.wantMessages(time.Minute, "GET /cart")
		s.setOutage(deadRelease) // a restart that repairs nothing
		other.keepLoading("/about", 20*time.Second)
		s.setOutage("")
		other.keepLoading("/about", 3*time.Minute)
		s.wantMessages(0)

		s.setOutage(brokenPages)
		s.wantMessages(2*time.Minute, "is worse")
		s.setOutage("")
		s.wantMessages(3*time.Minute, "other problems remain")
		s.setAllApps(goodRelease)
		other.load("/cart")
		s.wantMessages(3*time.Minute, "has recovered")
	})
}

//ci:slow
func TestRemovingABrokenPageEndsItsProblem(t *testing.T) {
	lab.Long(t)
	for _, code := range []int{http.StatusNotFound, http.StatusFound} {
		simulateQuietSite(t, 1, "", func(s *notifiedSite) {
			v := s.newSiteVisitor(0)
			v.load("/cart")
			s.setAllApps(brokenCart)
			v.keepLoading("/cart", 90*time.Second)
			s.wantMessages(time.Minute, "Pages of web are failing")
			s.setAllApps(goodRelease)
			s.setRule(func(r *http.Request) int { return map[bool]int{true: code}[r.URL.Path == "/cart"] })
			v.load("/cart")
			s.wantMessages(2*time.Minute, "has recovered")
		})
	}
}

//ci:slow
func TestUnconfirmedProblemExpires(t *testing.T) {
	lab.Long(t)
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		buyer, h := s.newSiteVisitor(0), s.members[0]
		buyer.load("/cart")
		s.setAllApps(brokenCart)
		buyer.keepLoading("/cart", 70*time.Second)
		s.wantMessages(time.Minute, "GET /cart")
		h.stop()
		time.Sleep(day - 10*time.Minute)
		h.start()
		s.wantMessages(5 * time.Minute)
		s.wantMessages(10*time.Minute, "it is unknown whether the pages of web work again")
	})
}

//ci:slow
func TestHarmlessErrorsSendNothing(t *testing.T) {
	lab.Long(t)
	var requests atomic.Int32
	for name, tc := range map[string]struct {
		clients   int
		areServed bool
		path      string
		status    func() int
	}{
		"dropped robots":      {50, false, "/about", func() int { return dropConnection }},
		"blocked robots":      {50, false, "/about", func() int { return 503 }},
		"hostile headers":     {5, false, "/", func() int { return 500 }},
		"scanners":            {50, true, "/lib#.php", func() int { return 500 }},
		"a throttled crawler": {1, true, "/about", func() int { return []int{200, 503}[requests.Add(1)%2] }},
		"a broken article":    {1, true, "/blog/13", func() int { return 500 }},
		"odd IDs":             {1, true, "/blog/9999#", func() int { return 500 }},
		"a broken image":      {50, true, "/a.png", func() int { return 500 }},
	} {
		for _, isBusy := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", busy ", isBusy), func(t *testing.T) {
				simulateQuietSite(t, 1, "", func(s *notifiedSite) {
					v := s.newSiteVisitor(0)
					v.load("/a.png")
					v.load("/blog/12")
					visit := func() { v.load("/"); v.load("/about") }
					visit()
					if isBusy {
						s.repeat(time.Second, visit)
					}
					s.setRule(func(r *http.Request) int {
						if r.Header.Get("Accept") == "robot" {
							return tc.status()
						}
						return 0
					})
					var robots []siteVisitor
					for i := range tc.clients {
						robots = append(robots, s.newSiteVisitor(byte(1+i)))
						if tc.areServed {
							robots[i].load("/")
						}
					}
					for i := range 100 {
						robots[i%len(robots)].request("GET "+strings.Replace(tc.path, "#", fmt.Sprint(i), 1), "robot")
						s.wantMessages(3 * time.Second)
					}
				})
			})
		}
	}
}

// An API may have nothing at /, and a restart fails pages that nobody requests again.
//
//ci:slow
func TestRestartsAndAMissingHomePageSendNothing(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateQuietSite(t, 1, "check_pages = ['/?fail=true']\n", func(s *notifiedSite) {
		v := s.newSiteVisitor(0)
		for _, path := range []string{"/a", "/b"} {
			v.load(path)
			s.setOutage(deadRelease)
			v.keepLoading(path, 40*time.Second)
			s.setOutage("")
			s.wantMessages(3 * time.Minute)
		}
	})
}

//ci:slow
func TestBlockedAgentSendsNothing(t *testing.T) {
	lab.Long(t)
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		s.setRule(func(r *http.Request) int {
			if r.Host != "www.example" && r.URL.Path != "/health" {
				return dropConnection
			}
			return 0
		})
		s.members[0].get("/")
		s.newSiteVisitor(0).keepLoading("/", 3*time.Minute)
		s.wantMessages(0)
	})
}

//ci:slow
func TestSteadyErrorsOfABusySiteAreReported(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		caller, requests := s.newSiteVisitor(0), new(atomic.Int32)
		s.setRule(func(r *http.Request) int {
			if r.URL.Path == "/api/items" && requests.Add(1)%20 == 0 {
				return http.StatusInternalServerError
			}
			return 0
		})
		s.repeat(500*time.Millisecond, func() { caller.request("GET /api/items", "application/json") })
		s.wantMessages(2*time.Minute, "Failing: GET /api/items")
		s.wantMessages(3 * time.Minute)
	})
}

//ci:slow
func TestFarmOfFilesIsJudgedByThem(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, "check_pages = []\n", func(s *notifiedSite) {
		v := s.newSiteVisitor(0)
		v.load("/")
		v.load("/logo.png")
		s.setOutage(brokenPages)
		v.keepLoading("/logo.png", 70*time.Second)
		s.wantMessages(time.Minute, "GET /logo.png")
	})
}

//ci:slow
func TestSitesOfOneFarmFailSeparately(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		h, v := s.members[0], s.newSiteVisitor(0)
		h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+"host = ['www.example', 'shop.test', 'wiki.test']\n", 1))
		s.repeat(time.Second, func() { v.load("/") })
		time.Sleep(time.Minute)
		for _, broken := range []string{"shop.test", "shop.test, wiki.test"} {
			s.setRule(func(r *http.Request) int {
				if strings.Contains(broken, r.Host) {
					return http.StatusInternalServerError
				}
				return 0
			})
			siteVisitor{v.client, h, "shop.test"}.load("/cart")
			s.wantMessages(2*time.Minute, "Pages of "+broken+" are failing")
		}
	})
}

//ci:slow
func TestHostIsNewsBesideAnOutage(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const staging = "[[serve]]\nfarm = 'staging'\norigin = 'http://127.0.0.1:8082'\n[[route]]\nhost = 'staging.test'\nfarm = 'staging'\n"
	simulateQuietSite(t, 3, "check = '/health'\n"+staging, func(s *notifiedSite) {
		s.wantMessages(time.Minute, "staging")
		s.members[1].app.set(brokenPages)
		v := s.newSiteVisitor(1)
		s.waitFor(time.Minute, "a failed page", func() bool {
			code, _ := v.load("/inbox")
			return code != http.StatusOK
		})
		s.wantMessages(2*time.Minute, "Only www2 is affected")
		s.setOutage(deadRelease)
		s.wantMessages(2*time.Minute, "database")
		s.members[2].crash()
		s.wantMessages(2*time.Minute, "is worse: www3 is silent")
		s.wantMessages(3 * time.Minute)
	})
}

//ci:slow
func TestHostThatFailsItsPagesAloneGetsNoVisitors(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 3, "check = '/health'\ncheck_pages = ['/', '/about']\n", func(s *notifiedSite) {
		s.members[1].app.set(brokenPages)
		s.members[1].agent.pages.Doubt("web")
		time.Sleep(20 * time.Second)
		for n := range byte(30) {
			if code, _ := s.newSiteVisitor(n).load(fmt.Sprintf("/%c", 'a'+n%26)); code != http.StatusOK {
				s.errorf("visit %d gets %d", n, code)
			}
			time.Sleep(5 * time.Second)
		}
		s.members[1].app.set("")
		s.waitFor(2*time.Minute, "the end of the demotion", func() bool {
			return s.members[1].agent.snapshot.Load().Farm("web").Self.Demoted.IsZero()
		})
	})
}

// The one host that passes may have a cache, and could not bear the load.
//
//ci:slow
func TestChecksDemoteAtMostHalfOfTheHosts(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 3, "check = '/health'\ncheck_pages = ['/', '/about']\n", func(s *notifiedSite) {
		s.setOthers(s.members[0], brokenPages)
		s.members[1].agent.pages.Doubt("web")
		time.Sleep(20 * time.Second)
		demoted := 0
		for _, m := range s.members[0].agent.snapshot.Load().Farm("web").Members {
			if !m.Demoted.IsZero() {
				demoted++
			}
		}
		if demoted != 1 {
			s.errorf("%d hosts are demoted", demoted)
		}
	})
}

//ci:slow
func TestRateLimitSlowsTheChecks(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 2, "", func(s *notifiedSite) {
		var checks atomic.Int32
		s.setRule(func(*http.Request) int {
			checks.Add(1)
			return http.StatusTooManyRequests
		})
		s.wantMessages(5 * time.Minute)
		if isReady, why := s.members[0].agent.origins.Find("web").Health.Ready(); !isReady || checks.Load() > 2*25 {
			s.errorf("%d checks, and the host is out for %q", checks.Load(), why)
		}
	})
}

//ci:slow
func TestDeadHostIsReportedOnceForAllSites(t *testing.T) {
	t.Parallel()
	const wiki = "[[serve]]\nfarm = 'wiki'\norigin = 'http://127.0.0.1:8080'\n[[route]]\nhost = 'wiki.test'\nfarm = 'wiki'\n"
	simulateQuietSite(t, 3, "check = '/health'\n"+wiki, func(s *notifiedSite) {
		s.members[2].crash()
		s.wantMessages(3*time.Minute, "Sites: web, wiki.test\n  Fix: ")
	})
}

//ci:slow
func TestMaintenanceMeansThatPagesGet503(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, "check = '/health'\ncheck_maintenance = true\n", func(s *notifiedSite) {
		for _, code := range []int{500, 503} {
			s.setRule(func(r *http.Request) int {
				if r.URL.Path == "/health" {
					return http.StatusServiceUnavailable
				}
				return code
			})
			time.Sleep(20 * time.Second)
			view := s.members[0].agent.View()
			if text := fmt.Sprint(view.Verdict, view.Findings); strings.Contains(text, "in maintenance") != (code == 503) {
				s.errorf("pages get %d, and the status is %s", code, text)
			}
		}
	})
}

// Sessions would move to a host that has not noticed a shared fault yet.
//
//ci:slow
func TestOneFailedRequestChecksAllHosts(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for fault, limit := range map[release]time.Duration{
		brokenPages: 1200 * time.Millisecond, missingPages: 1200 * time.Millisecond, hangingPages: 25 * time.Second,
	} {
		simulateQuietSite(t, 3, cheapCheck, func(s *notifiedSite) {
			v := s.newSiteVisitor(0)
			v.load("/about")
			time.Sleep(5 * time.Second)
			s.setOutage(fault)
			s.tasks.Go(func() { v.load("/about") })
			time.Sleep(limit)
			for _, h := range s.members {
				if isReady, _ := h.agent.origins.Find("web").Health.Ready(); isReady {
					s.errorf("%v still passes its check %v after a request has found it %s", h, limit, fault)
				}
			}
			s.setOutage("")
		})
	}
}

//ci:slow
func TestCheckIntervalCostsAUserOnePage(t *testing.T) {
	lab.Long(t)
	for fault, pause := range map[release]time.Duration{
		brokenPages: 2 * time.Second, hangingPages: 10 * time.Second,
		missingPages: 5 * time.Second, // sessions stay for 3 s, in case all hosts are being locked
	} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startCheckedHosts(3, stickyChain, cheapCheck)
			v, lost := s.newSiteVisitor(0), 0
			v.client.Timeout = visitorPatience
			v.client.Jar, _ = cookiejar.New(nil)
			_, owner := v.load("/inbox")
			s.members[slices.IndexFunc(s.members, func(h *simHost) bool { return h.name == owner })].app.set(fault)
			for range 10 {
				time.Sleep(pause)
				if code, _ := v.load("/inbox"); code != http.StatusOK {
					lost++
				}
			}
			if lost > 1 {
				s.errorf("the user of a host that is %s has lost %d pages", fault, lost)
			}
			s.setAllApps(goodRelease)
		})
	}
}

//ci:slow
func TestRedirectLoopBehindAProxyIsAnOutage(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		h := s.members[0]
		h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+"redirect = 'https'\n", 1))
		follow := func(from string) {
			client := s.newClientOn(s.network.Boot(netip.MustParseAddr(from)))
			for range 20 {
				req, _ := http.NewRequest(http.MethodGet, fmt.Sprint("http://", h.addr, "/about"), nil)
				req.Host, req.Header["X-Forwarded-Proto"] = "www.example", []string{"https"}
				res, err := client.Transport.RoundTrip(req)
				s.must(err)
				res.Body.Close()
			}
		}
		follow("20.0.0.1")
		s.wantMessages(2 * time.Minute)
		follow("173.245.48.1")
		s.wantMessages(2*time.Minute, "Full (strict)")
		s.wantMessages(12 * time.Minute)
		h.wantVerdict(finding.LevelErrors, "redirect loop")
	})
}

// simBlog is an application with a sitemap.
type simBlog struct {
	posts      atomic.Pointer[[]string]
	postStatus atomic.Int32 // 302 leads to an installer
}

// startBlog gives the host a second farm for all its requests, whose posts are those of
// check_pages.
func (h *simHost) startBlog(checkPages ...string) *simBlog {
	b := new(simBlog)
	b.posts.Store(new(checkPages[1:]))
	b.postStatus.Store(http.StatusOK)
	h.serveAt("127.0.0.1:8081", func(w http.ResponseWriter, r *http.Request) {
		switch posts := *b.posts.Load(); {
		case r.URL.Path == "/sitemap.xml":
			fmt.Fprint(w, "https://www.example"+strings.Join(append([]string{"/"}, posts...), "\nhttps://www.example"))
		case slices.Contains(posts, r.URL.Path):
			w.Header().Set("Location", "/install")
			w.WriteHeader(int(b.postStatus.Load()))
		case r.URL.Path != "/" && r.URL.Path != "/install":
			http.NotFound(w, r)
		}
	})
	serve := "127.0.0.1:8081'\ncheck_pages = ['" + strings.Join(checkPages, "', '") + "']"
	h.reload(strings.Replace(h.settings, "127.0.0.1:8080'", serve, 1))
	time.Sleep(10 * time.Second)
	return b
}

//ci:slow
func TestLosingMostPagesIsAFaultUnlessTheyWereDeleted(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, cheapCheck+"check_host = 'www.example'\n", func(s *notifiedSite) {
		h, v := s.members[0], s.newSiteVisitor(0)
		blog := h.startBlog("/", "/posts/a", "/posts/b")
		for code, text := range map[int32]string{404: "returns 404", 302: "redirect to www.example/install"} {
			blog.postStatus.Store(code)
			v.load("/posts/a")
			s.wantMessages(3*time.Minute, text)
			blog.postStatus.Store(http.StatusOK)
			s.wantMessages(3*time.Minute, "has recovered")
		}
		blog.posts.Store(new([]string))
		v.load("/posts/a")
		s.wantMessages(10 * time.Minute)
		h.wantFinding(finding.CheckPages.Name, "test nothing")
	})
}

//ci:slow
func TestOpenProblemHidesNoNewOne(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, "", func(s *notifiedSite) {
		v := s.newSiteVisitor(0)
		breakPages := func(paths string) {
			s.setRule(func(r *http.Request) int {
				return map[bool]int{true: 500}[slices.Contains(strings.Fields(paths), r.URL.Path)]
			})
		}
		v.load("/cart")
		v.load("/help")
		s.repeat(5*time.Second, func() { v.load("/about") })
		breakPages("/cart /help")
		v.keepLoading("/cart", 70*time.Second)
		s.wantMessages(time.Minute, "GET /cart")
		v.keepLoading("/help", 70*time.Second) // as far as is known, it has the same fault
		v.load("/inbox")
		s.wantMessages(2 * time.Minute)
		breakPages("/cart /help /inbox")
		v.keepLoading("/inbox", 70*time.Second)
		s.wantMessages(2*time.Minute, "Now also failing: GET /inbox")
		s.wantMessages(5 * time.Minute)
	})
}

// The web server gives up after a minute, as nginx does, but the request keeps its worker.
//
//ci:slow
func TestLockedTablesLeaveWorkersForOtherSites(t *testing.T) {
	lab.Long(t)
	for _, hosts := range []int{1, 3} {
		for _, check := range []string{cheapCheck, healthPage} {
			simulateQuietSite(t, hosts, check+quietPages, func(s *notifiedSite) {
				var workers atomic.Int32
				s.setRule(func(r *http.Request) int {
					if r.URL.Path == "/health" {
						return 0
					}
					workers.Add(1)
					pace.Sleep(s.ctx, time.Minute)
					return http.StatusGatewayTimeout
				})
				s.members[0].agent.pages.Doubt("web")
				s.wantMessages(9*time.Minute, "database")
				if n := int(workers.Load()); n > 2*hosts {
					s.errorf("%q: %d hosts have taken %d workers", check, hosts, n)
				}
				s.setRule(func(*http.Request) int { return 0 })
				for i := range byte(hosts) {
					s.newSiteVisitor(i).load("/about")
				}
				s.wantMessages(2*time.Minute, "has recovered")
			})
		}
	}
}

// No visitor would show that such a host works again.
//
//ci:slow
func TestHangThatKeepsVisitorsAwayIsCheckedOften(t *testing.T) {
	lab.Long(t)
	for hosts, route := range map[int]string{1: "when_empty = '503'\n", 2: ""} {
		simulateQuietSite(t, hosts, cheapCheck, func(s *notifiedSite) {
			h := s.members[0]
			h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+route, 1))
			hang := func(r *http.Request) int { <-r.Context().Done(); return 0 }
			h.app.rule.Store(&hang)
			time.Sleep(3 * time.Minute)
			h.app.rule.Store(nil)
			v := s.newSiteVisitor(0)
			s.repeat(10*time.Second, func() { v.load("/about") })
			s.waitFor(75*time.Second, "a passing check", func() bool {
				isReady, _ := h.agent.origins.Find("web").Health.Ready()
				return isReady
			})
		})
	}
}

//ci:slow
func TestSlowCheckedPageIsRequestedRarely(t *testing.T) {
	t.Parallel()
	simulateQuietSite(t, 1, healthPage+"check_pages = ['/', '/contact']\n", func(s *notifiedSite) {
		var requests atomic.Int32
		s.setRule(func(r *http.Request) int {
			if r.URL.Path == "/contact" {
				requests.Add(1)
				pace.Sleep(s.ctx, 15*time.Second)
			}
			return 0
		})
		s.repeat(time.Second, func() { s.members[0].agent.pages.Doubt("web") })
		s.wantMessages(5 * time.Minute)
		if n := requests.Load(); n != 2 {
			s.errorf("%d requests in five minutes", n)
		}
	})
}

// PHP often fails like that.
//
//ci:slow
func TestEmptyPagesAreReported(t *testing.T) {
	t.Parallel()
	for _, check := range []string{cheapCheck, healthPage} {
		simulateQuietSite(t, 1, check, func(s *notifiedSite) {
			h, v, isBlank := s.members[0], s.newSiteVisitor(0), new(atomic.Bool)
			h.serveAt("127.0.0.1:8081", func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "text/html")
				if !isBlank.Load() {
					fmt.Fprint(w, "text")
				}
			})
			h.reload(strings.Replace(h.settings, "127.0.0.1:8080", "127.0.0.1:8081", 1))
			v.load("/about")
			isBlank.Store(true)
			if check == healthPage {
				v.load("/about")
			}
			s.wantMessages(3*time.Minute, "200 with an empty page")
		})
	}
}
