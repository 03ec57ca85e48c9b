//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
)

// trialSite describes the traffic and the way of deploying in TestRandomTrials.
type trialSite struct {
	rate       float64 // requests per second for the other pages
	hasErrors  bool    // some pages fail in every release
	hasOneUser bool    // only one visitor requests the page that breaks
	hasCrawler bool
	isSerial   bool // one command follows another, as from a loop over ssh
	inPlace    bool

	good     release
	outage   release // of all hosts, while the good release is deployed; "" for none
	bad      release
	migrates bool // the bad release breaks all pages of the old one
}

func drawTrialSite(seed uint64) (siteLayout, trialSite) {
	random := rand.New(rand.NewPCG(seed, 3))
	l := siteLayout{
		identical: true, members: pickOne(random, 1, 2, 2, 3, 3, 4), check: random.IntN(4) > 0,
		chain: pickOne(random, "", "", stickyChain, classicChain),
	}
	site := trialSite{
		rate: pickOne(random, 0.1, 2, 9), hasErrors: random.IntN(2) == 0, hasOneUser: random.IntN(3) == 0,
		hasCrawler: random.IntN(4) == 0, isSerial: random.IntN(3) == 0, inPlace: random.IntN(3) == 0,
		good:   pickOne(random, goodRelease, goodRelease, removedCart, redirectedShop, newLogins, warmingUp),
		outage: pickOne(random, "", "", "", brokenSearch, brokenPages, deadRelease),
		bad:    pickOne(random, brokenAPI, brokenAPI, hangingAPI, refusingRelease, missingPages, loopingRelease),
	}
	site.migrates = site.bad == brokenAPI && random.IntN(2) == 0
	if l.members == 1 {
		l.chain, l.frontSettings = "", "hold = '30s'\n"
		if site.outage != "" {
			site.outage = brokenSearch
		}
	}
	// In place, sessions never move. With removeSelf, a host never gets its own clients.
	site.inPlace = site.inPlace && l.chain != stickyChain
	site.hasOneUser = site.hasOneUser && l.chain != classicChain
	return l, site
}

// TestRandomTrials deploys a good release, a bad one and its rollback on identical hosts with
// clients at all of them. The page that breaks gets one request per second.
//
//ci:costly
func TestRandomTrials(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		l, site := drawTrialSite(seed)
		c.logf("seed %d: %+v, %+v", seed, l, site)
		s := c.startSite(l)
		lostPages := site.startVisitors(s, seed)
		s.startQuietTraffic([]trafficShape{blogShape, wordPressShape}[seed%2], seed, 10)
		time.Sleep(20 * time.Second)

		awaitOutage := site.startOutage(s)
		began := time.Now()
		s.must(s.wait(site.rollOut(s, site.good, "v2")...))
		t.Logf("the good release takes %v: %+v, %+v", time.Since(began), l, site)
		awaitOutage()
		time.Sleep(pickOne(rand.New(rand.NewPCG(seed, 4)), 15*time.Second, 70*time.Second))

		if site.migrates {
			s.beforeInstall = func(h *simHost, _ release) { s.setOthers(h, brokenPages) }
		}
		all := site.rollOut(s, site.bad, "v3")
		err := s.wait(all...)
		s.beforeInstall = nil
		// No session moves for a trial, so a host without the page's users cannot test it.
		untested := 0
		for _, d := range all {
			if l.chain == stickyChain && strings.Contains(d.output.String(), "the evidence is thin") {
				untested++
			}
		}
		s.wantRuns(1+untested, all...)
		// With removeSelf, the first host may get enough requests only when the second begins to
		// deploy.
		if !site.isSerial || l.chain == "" {
			s.wantError(err, "the release is bad")
		} else if err == nil {
			s.errorf("the bad release fails no command")
		}
		first := all[slices.IndexFunc(all, func(d *simDeploy) bool { return d.ran.Load() })].host
		if untested > 0 {
			return
		}
		site.checkService(s, first, lostPages)
		if l.members == 1 {
			time.Sleep(70 * time.Second)
			s.wantError(s.wait(site.rollOut(s, site.bad, "v4")...), "the release is bad")
		}
		if site.migrates && l.members > 1 { // a broken host must come first, to keep one in service
			others := slices.DeleteFunc(slices.Clone(s.members), func(h *simHost) bool { return h == first })
			s.members = slices.Insert(others, 1, first)
			site.isSerial = true
		}
		s.must(s.wait(site.rollOut(s, site.good, "v2")...))
	})
}

// setOthers sets the release of all hosts but h.
func (s *simSite) setOthers(h *simHost, r release) {
	for _, other := range s.members {
		if other != h && other.app.current() != r {
			other.app.set(r)
		}
	}
}

// startOutage lets all hosts fail for 15 s, from the first page of the good release. A single
// server cannot tell that from a bad release, so its outage begins earlier, and lasts longer.
func (site trialSite) startOutage(s *simSite) (await func()) {
	ended, duration := make(chan struct{}), 15*time.Second
	hasBegun := func() bool {
		return slices.ContainsFunc(s.members, func(h *simHost) bool {
			return h.agent.deployer.Announced().Beat().For("web").Verdict == rollout.Pending && h.step() == rollout.Idle
		})
	}
	switch {
	case site.outage == "":
		return func() {}
	case len(s.members) == 1:
		s.setOutage(site.outage)
		time.Sleep(20 * time.Second)
		hasBegun, duration = func() bool { return true }, time.Minute
	}
	s.tasks.Go(func() {
		defer close(ended)
		for !hasBegun() && pace.Sleep(s.ctx, 50*time.Millisecond) {
		}
		s.setOutage(site.outage)
		pace.Sleep(s.ctx, duration)
		s.setOutage("")
	})
	return func() { <-ended }
}

// checkService requires that the host with the bad release is out only while the others serve more.
func (site trialSite) checkService(s *simSite, bad *simHost, lostPages *atomic.Int32) {
	s.t.Helper()
	isOut := func() bool { return bad.step() == rollout.Failed }
	isIn := func() bool { return !isOut() }
	switch {
	case site.inPlace, len(s.members) == 1, site.migrates:
		for range 200 {
			time.Sleep(100 * time.Millisecond)
			if isOut() {
				s.t.Fatal("the host that serves most has left service")
			}
		}
		return
	case site.good == removedCart, site.good == newLogins: // lostPages would count their refusals
		s.setOthers(bad, goodRelease)
	}
	s.waitFor(5*time.Second, "the bad release to leave", isOut)
	time.Sleep(10 * time.Second)
	lostPages.Store(0)
	time.Sleep(10 * time.Second)
	if lost := lostPages.Load(); lost > 0 || isIn() {
		s.errorf("%d pages were lost after the verdict; the host is out: %v", lost, isOut())
	}
	if site.bad == brokenAPI && site.rate > 1 {
		s.setOthers(bad, brokenPages)
		s.waitFor(20*time.Second, "the bad release to return", isIn)
		s.setOthers(bad, goodRelease)
		s.waitFor(2*time.Minute, "the bad release to leave again", isOut)
	}
}

// rollOut starts the commands. If they run in series, it stops at the first that fails.
func (site trialSite) rollOut(s *simSite, r release, version string) (all []*simDeploy) {
	options := control.Deployment{Version: version, InPlace: site.inPlace, Force: len(s.members) == 1, AwaitVerdict: true}
	for _, h := range s.members {
		d := s.deploy(h, r, options)
		all = append(all, d)
		if site.isSerial && s.wait(d) != nil {
			break
		}
	}
	return all
}

// startVisitors returns the number of requests that have failed, although goodRelease serves them.
func (site trialSite) startVisitors(s *simSite, seed uint64) (lostPages *atomic.Int32) {
	const visitors = 6
	lostPages = new(atomic.Int32)
	for i := range visitors + 1 {
		v, front := s.newVisitor(byte(10+i)), s.members[i%len(s.members)]
		v.Timeout = 5 * time.Second
		request := func(stream int, rate float64, drawPath func(*rand.Rand) (path string, works bool)) {
			random := rand.New(rand.NewPCG(seed, uint64(10*i+stream)))
			s.repeat(time.Millisecond, func() {
				time.Sleep(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
				path, works := drawPath(random)
				s.tasks.Go(func() {
					if status, _ := v.get(front, path); works && status != http.StatusOK {
						lostPages.Add(1)
					}
				})
			})
		}
		if i == visitors {
			if site.hasCrawler {
				request(0, 8, drawCrawlerPath)
			}
			break
		}
		v.Jar, _ = cookiejar.New(nil)
		request(0, site.rate/visitors, func(random *rand.Rand) (string, bool) {
			path := pickOne(random, "/", "/", "/cart", "/search", "/shop/a", "/static/a.css", "/blog/"+drawSlug(random))
			switch dice := random.IntN(100); {
			case site.hasErrors && dice < 5 && i < 2:
				return "/old?fail=true", false
			case site.hasErrors && dice > 97:
				return path + "?fail=true", false
			}
			return path + "?wait=30ms", true
		})
		breaking := func(*rand.Rand) (string, bool) { return "/api/item/7", true }
		if !site.hasOneUser {
			request(1, 1.0/visitors, breaking)
		} else if i == 0 {
			request(1, 1, breaking)
		}
	}
	return lostPages
}

// drawCrawlerPath returns a new URL. Most of them do not exist.
func drawCrawlerPath(random *rand.Rand) (path string, works bool) {
	if random.IntN(3) == 0 {
		return "/blog/" + drawSlug(random), false
	}
	return fmt.Sprintf("/%s/x%s?status=404", pickOne(random, "blog", drawSlug(random)), drawSlug(random)), false
}

func drawSlug(random *rand.Rand) string {
	return string([]byte{byte('a' + random.IntN(26)), byte('a' + random.IntN(26))})
}
