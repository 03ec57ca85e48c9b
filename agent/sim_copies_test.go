//go:build long

package agent

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health/copykeeper"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/proxy"
)

const keepCopies = "keep_copies = '24h'\n"

// readers counts the responses of browsers in many networks.
type readers struct{ pages, copies, errors atomic.Int32 }

func (s *simSite) startReaders() *readers {
	r := new(readers)
	for i := range 12 {
		client := s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{20, byte(i), 0, 1})))
		client.Timeout = 6 * time.Second
		front, visits := s.fronts[i%len(s.fronts)], i
		s.repeat(3*time.Second, func() {
			visits++
			r.count(siteVisitor{client, front, "www.example"}.load(fmt.Sprintf("/%c?html&public&wait=50ms", 'a'+visits%4)))
		})
	}
	time.Sleep(time.Minute)
	return r
}

func (r *readers) count(status int, body string) {
	switch {
	case status == http.StatusOK:
		r.pages.Add(1)
	case strings.Contains(body, "reading a copy"):
		r.copies.Add(1)
	default:
		r.errors.Add(1)
	}
}

// during returns the responses that arrive in the next period.
func (r *readers) during(d time.Duration) (pages, copies, errors int32) {
	pages, copies, errors = r.pages.Load(), r.copies.Load(), r.errors.Load()
	time.Sleep(d)
	return r.pages.Load() - pages, r.copies.Load() - copies, r.errors.Load() - errors
}

//ci:slow
func TestCopiesHideNoOutageFromTheOperator(t *testing.T) {
	lab.Long(t)
	for _, hosts := range []int{1, 3} {
		for _, outage := range []release{brokenPages, deadRelease, hangingPages, hangingRelease} {
			t.Run(fmt.Sprint(hosts, ",", outage), func(t *testing.T) {
				simulateSite(t, siteLayout{identical: true, members: hosts, check: true, frontSettings: keepCopies}, func(s *simSite) {
					r := s.startReaders()
					s.setOutage(outage)
					if _, copies, errors := r.during(2 * time.Minute); copies < 100 || errors > 0 {
						s.errorf("readers got %d copies and %d errors", copies, errors)
					}
					view := s.fronts[0].agent.View()
					if text := fmt.Sprint(view.Verdict); view.Verdict.Level == finding.LevelWell || !strings.Contains(text, "database") ||
						!strings.Contains(text, "readers get saved copies") || view.Copies.InOutage == 0 {
						s.errorf("the status is %s, with the copies %+v", text, view.Copies)
					}
					question := proxy.Question{Scheme: "http", Host: "www.example", Target: "/a?html&public&wait=50ms"}
					if rules := fmt.Sprint(s.fronts[0].agent.handler.Explain(question).Rules); !strings.Contains(rules, "s old") {
						s.errorf("explain finds no copy: %s", rules)
					}
					s.setOutage("")
					time.Sleep(65 * time.Second) // until the application's own timeout
					if pages, copies, errors := r.during(30 * time.Second); pages == 0 || copies+errors > 0 {
						s.errorf("afterwards, readers got %d pages, %d copies and %d errors", pages, copies, errors)
					}
				})
			})
		}
	}
}

//ci:slow
func TestFrontKeepsCopiesOfTheMembersCheckedPages(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 1, members: 1, check: true, frontSettings: keepCopies}, func(s *simSite) {
		front, member := s.fronts[0], s.members[0]
		settings := member.settings
		member.reload(settings + "check_pages = ['/a?html', '/b?html']\n")
		for i := range 10 {
			reader := siteVisitor{s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{20, byte(i), 0, 1}))), front, "www.example"}
			for _, path := range []string{"/a?html", "/b?html", "/c?html"} {
				reader.load(path)
			}
			time.Sleep(5 * time.Second)
		}
		member.reload(settings + "check_pages = ['/a?html']\n")
		time.Sleep(5 * time.Second)
		reader := siteVisitor{s.newVisitor(9), front, "www.example"}
		wantCopies := func(when string) {
			for path, want := range map[string]bool{"/a?html": true, "/b?html": false, "/c?html": false} {
				if _, body := reader.load(path); strings.Contains(body, "reading a copy") != want {
					s.errorf("%s, a reader of %s gets %q; want a copy: %t", when, path, body, want)
				}
			}
		}
		member.crash()
		time.Sleep(time.Minute)
		wantCopies("without the member")
		front.stop()
		front.start()
		time.Sleep(5 * time.Minute)
		wantCopies("after a restart of the front")
	})
}

//ci:slow
func TestCopiesOfAQuietSite(t *testing.T) {
	lab.Long(t)
	simulateQuietSite(t, 1, cheapCheck+quietPages, func(s *notifiedSite) {
		h := s.members[0]
		h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+keepCopies, 1))
		r := s.startQuietTraffic(wordPressShape, 1, 24)
		s.wantMessages(time.Hour)
		s.setOutage(brokenPages)
		if pages, copies, errors := r.during(20 * time.Minute); pages > 0 || 2*copies < errors {
			s.errorf("readers got %d pages, %d copies and %d errors", pages, copies, errors)
		}
		s.wantMessages(0, "database")
	})
}

//ci:slow
func TestCopiesHideNoBadRelease(t *testing.T) {
	lab.Long(t)
	for _, hosts := range []int{1, 3} {
		for _, bad := range []release{brokenPages, hangingPages} {
			t.Run(fmt.Sprint(hosts, ",", bad), func(t *testing.T) {
				l := siteLayout{identical: true, members: hosts, check: true, frontSettings: keepCopies + "hold = '30s'\n"}
				simulateSite(t, l, func(s *simSite) {
					r, options := s.startReaders(), control.Deployment{Force: hosts == 1, AwaitVerdict: true}
					s.must(s.wait(s.deploy(s.members[0], goodRelease, options)))
					if n := r.copies.Load(); n > 0 {
						s.errorf("a good deployment has caused %d copies", n)
					}
					s.wantError(s.wait(s.deploy(s.members[0], bad, options)), "the release is bad")
				})
			})
		}
	}
}

//ci:slow
func TestDrainedSiteShowsNoCopies(t *testing.T) {
	simulateSite(t, siteLayout{identical: true, members: 1, check: true, frontSettings: keepCopies}, func(s *simSite) {
		r := s.startReaders()
		d := s.deploy(s.members[0], goodRelease, control.Deployment{Force: true})
		s.waitFor(time.Minute, "the program", d.ran.Load)
		s.waitFor(time.Minute, "its end", func() bool { return s.members[0].step() == rollout.Idle })
		if r.copies.Load() > 0 || r.errors.Load() == 0 {
			s.errorf("readers got %d copies and %d errors", r.copies.Load(), r.errors.Load())
		}
		s.must(s.wait(d))
	})
}

// simulateListedSite runs a host without visitors whose sitemap lists /a, and then stops its database.
func simulateListedSite(t *testing.T, settings string, test func(h *simHost, isReadable func() bool)) {
	simulate(t, 1, func(c *simCluster) {
		var isDown atomic.Bool
		h := c.addHost("www1")
		h.settings = routeToWeb + keepCopies + "host = 'www.example'\nsitemap = '/sitemap.txt'\n" + settings +
			h.serve(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "text/html")
				if isDown.Load() {
					w.WriteHeader(http.StatusInternalServerError)
				}
				fmt.Fprintln(w, "http://www.example/a")
			}) + "check = '/'\n"
		h.start()
		time.Sleep(time.Minute)
		isDown.Store(true)
		time.Sleep(time.Minute)
		reader := siteVisitor{c.newVisitor(1), h, "www.example"}
		test(h, func() bool {
			_, body := reader.load("/a")
			return strings.Contains(body, "reading a copy")
		})
	})
}

func TestCopiesSurviveOnlyACleanStop(t *testing.T) {
	for name, spoil := range map[string]func(h *simHost, file string, older []byte){
		"a crash": func(h *simHost, _ string, _ []byte) { h.crash(); h.reboot() },
		"an older file": func(h *simHost, file string, older []byte) {
			h.stop()
			h.cluster.must(os.WriteFile(file, older, 0o600))
			h.start()
		},
		"a full disk": func(h *simHost, file string, _ []byte) {
			h.cluster.must(os.Symlink("/dev/full", file))
			h.stop()
			h.start()
		},
	} {
		simulateListedSite(t, "", func(h *simHost, isReadable func() bool) {
			file := filepath.Join(h.machine().stateDir, copykeeper.File)
			h.stop()
			saved, err := os.ReadFile(file)
			h.cluster.must(err)
			h.start()
			hasCopy := isReadable()
			if _, err := os.Stat(file); err == nil || !hasCopy {
				h.cluster.errorf("after a restart, the copy is gone, or the file is not: %v", err)
			}
			spoil(h, file, saved)
			if isReadable() {
				h.cluster.errorf("the copy has survived %s", name)
			}
		})
	}
}

func TestHoldCountsFromTheStartOfAnOutage(t *testing.T) {
	simulateListedSite(t, "hold = '30s'\n", func(h *simHost, isReadable func() bool) {
		began := time.Now()
		if !isReadable() || time.Since(began) > 2*time.Second {
			h.cluster.errorf("the first reader has waited %v", time.Since(began))
		}
	})
}

func TestBrokenSitemapWakesNobody(t *testing.T) {
	simulateQuietSite(t, 1, cheapCheck, func(s *notifiedSite) {
		h := s.members[0]
		h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+keepCopies+"host = 'www.example'\nsitemap = '/a'\n", 1))
		s.wantMessages(5 * time.Minute)
		h.wantFinding("sitemap", "www.example/a")
		h.wantVerdict(finding.LevelWell, "Healthy")
	})
}
