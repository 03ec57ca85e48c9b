//go:build long

package agent

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// bannerSite is a site with steady visitors, whose results are known.
type bannerSite struct {
	*simSite
	mu     sync.Mutex
	visits []*bannerVisit

	diagnoses map[string]bool // that the banner has had
}

type bannerVisit struct {
	began, ended time.Time // ended is zero while it waits
	ok           bool
}

// An outageKind is a fault that begins and ends at once.
type outageKind struct {
	name       string
	begin, end func(*bannerSite)
	isShared   bool
	hangs      bool
	needsPeers bool
	isSlow     bool // all visitors get their pages
}

func listOutageKinds() []outageKind {
	last := func(s *bannerSite) *simHost { return s.members[len(s.members)-1] }
	shared := func(name string, r release) outageKind {
		return outageKind{
			name: name, begin: func(s *bannerSite) { s.setOutage(r) }, end: func(s *bannerSite) { s.setOutage("") },
			isShared: true, hangs: r == hangingPages || r == hangingChecks, isSlow: r == slowDatabase,
		}
	}
	return []outageKind{
		{name: "web server stops", begin: func(s *bannerSite) { last(s).app.server.Close() }, end: func(s *bannerSite) { last(s).app.listen() }},
		{name: "one application fails", needsPeers: true, begin: func(s *bannerSite) { last(s).app.set(brokenPages) }, end: func(s *bannerSite) { last(s).app.set(goodRelease) }},
		{name: "host dies", needsPeers: true, begin: func(s *bannerSite) { last(s).crash() }, end: func(s *bannerSite) { last(s).reboot() }},
		shared("database stops", brokenPages), shared("checks fail too", deadRelease), shared("database is locked", hangingPages),
		shared("maintenance", inMaintenance), shared("checks hang too", hangingChecks), shared("database is slow", slowDatabase),
		{name: "database stops after a crawl", needsPeers: true, isShared: true, end: func(s *bannerSite) { s.setOutage("") }, begin: func(s *bannerSite) {
			s.crawl(30 * time.Second)
			s.setOutage(brokenPages)
		}},
	}
}

// startVisits sends so many pages per second, from many addresses.
func (s *bannerSite) startVisits(rate float64) {
	var clients []*simClient
	for n := range byte(50) {
		client := s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{40, n, 0, 1})))
		client.Timeout, clients = 15*time.Second, append(clients, client)
	}
	random, paths := rand.New(rand.NewPCG(rand.Uint64(), 0)), []string{"/", "/about", "/shop/a", "/blog/b"}
	turn, fronts := 0, s.entrances()
	s.repeat(time.Duration(float64(time.Second)/rate), func() {
		turn++
		v, client, front := &bannerVisit{began: time.Now()}, pickOne(random, clients...), fronts[turn%len(fronts)]
		req, _ := http.NewRequestWithContext(s.ctx, http.MethodGet, fmt.Sprint("http://", front.addr, pickOne(random, paths...), "?html&wait=50ms"), nil)
		req.Host, req.Close, req.Header["Accept"] = "www.example", true, []string{browserAccept}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.visits = append(s.visits, v)
		s.tasks.Go(func() {
			res, err := client.Do(req)
			if err == nil {
				_, _ = io.Copy(io.Discard, res.Body)
				res.Body.Close()
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			v.ended, v.ok = time.Now(), err == nil && res.StatusCode == http.StatusOK
		})
	})
}

// crawl overloads the site for a while, and returns when the backlog is gone.
func (s *bannerSite) crawl(period time.Duration) {
	var requests sync.WaitGroup
	client, isOverloaded := s.newVisitor(9), false
	page := visits{line: "GET /search?work=400ms"}
	client.Timeout = 5 * time.Second
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(time.Second / time.Duration(10*len(s.members))) {
		requests.Go(func() { page.send(client, s.fronts[0]) })
		isOverloaded = isOverloaded || (time.Until(end) < period/2 && s.fronts[0].findings("overload") != "")
	}
	if !isOverloaded {
		s.errorf("the crawl is no overload")
	}
	requests.Wait()
	isWorking := func(h *simHost) bool { return len(h.app.workers) > 0 } // for clients that have left
	for end := time.Now().Add(time.Minute); time.Now().Before(end) && slices.ContainsFunc(s.members, isWorking); {
		time.Sleep(100 * time.Millisecond)
	}
}

// countVisits returns the results of the visits that began lately. In a hang, waiting for a second
// is as bad as an error.
func (s *bannerSite) countVisits(period time.Duration, hangs bool) (good, bad int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.visits {
		switch {
		case time.Since(v.began) > period:
		case v.ok:
			good++
		case !v.ended.IsZero() && time.Since(v.ended) < time.Second: // after the banner's last sample
		case !v.ended.IsZero(), hangs && time.Since(v.began) > time.Second:
			bad++
		}
	}
	return good, bad
}

// hasJustLostVisit reports whether a visit has failed in the last seconds, however early it began.
func (s *bannerSite) hasJustLostVisit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.visits, func(v *bannerVisit) bool { return !v.ok && !v.ended.IsZero() && time.Since(v.ended) < 3*time.Second })
}

// hasHeldVisit reports whether a visit that began before the last period has lasted into it.
func (s *bannerSite) hasHeldVisit(period time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.visits, func(v *bannerVisit) bool {
		return time.Since(v.began) > period+time.Second && (v.ended.IsZero() || time.Since(v.ended) < period)
	})
}

// bannerOf returns the sentences of the banner, and of the other problems that last.
func bannerOf(v status.View) string {
	sentences := []string{v.Verdict.Text}
	for _, c := range v.Verdict.Causes {
		if c.Until.IsZero() && c.Finding == "" {
			sentences = append(sentences, c.Text, c.What, c.Explanation, c.Remedy)
		}
	}
	return strings.Join(slices.Compact(slices.DeleteFunc(sentences, func(s string) bool { return s == "" })), ". ")
}

var (
	claimsService = regexp.MustCompile(`[Vv]isitors are served|succeed`)
	claimsFailure = regexp.MustCompile(`are affected|(is|are) (failing|hanging|waiting|down|slow|unavailable|unreachable|silent|available)|maintenance|unclear`)
	claimsPart    = regexp.MustCompile(`Only |unclear|www\d is (failing|down|slow)`)
	claimsAll     = regexp.MustCompile(`(All|Most) (requests|hosts)|(example|web) is down`)
	claimsErrors  = regexp.MustCompile(`(is|are) (failing|down)`)
	claimsLoad    = regexp.MustCompile(`overload|add (a )?server|is near capacity`)
)

// findFalseClaim returns the part of the banner that the fault and the visits contradict, or "".
func (s *bannerSite) findFalseClaim(banner string, kind outageKind, isOn bool) string {
	good, bad := s.countVisits(3*time.Second, kind.hangs)
	wrong := []*regexp.Regexp{claimsLoad}
	if bad > 1 && bad > good/10 {
		wrong = append(wrong, claimsService)
	}
	switch isShared := kind.isShared || len(s.members) == 1; {
	case !isOn && kind.hangs && s.hasHeldVisit(3*time.Second): // new visits may overtake those in a queue
	case !isOn && kind.isSlow && s.hasHeldVisit(5*time.Second): // slowness ends after two quick seconds
	case !isOn && bad == 0 && !s.hasJustLostVisit():
		wrong = append(wrong, claimsFailure)
		if kind.name == "web server stops" {
			wrong = append(wrong, claimsPart)
		}
	case isOn && kind.isSlow && !s.hasJustLostVisit():
		wrong = append(wrong, claimsPart, claimsErrors)
	case isOn && isShared && len(s.members) > 1:
		wrong = append(wrong, claimsPart)
	case isOn && !isShared:
		wrong = append(wrong, claimsAll)
	}
	for _, claim := range wrong {
		if text := claim.FindString(banner); text != "" {
			return text
		}
	}
	return ""
}

// TestBannerIsTrue reads the banner each second, through the beginning and the end of an outage.
// After the first three seconds of a change, it must not contradict what the visitors get.
//
//ci:slow
func TestBannerIsTrue(t *testing.T) {
	lab.Long(t)
	for name, layout := range map[string]siteLayout{
		"fronts":    {fronts: 2, members: 3, check: true},
		"identical": {identical: true, members: 3, check: true},
		"as set up": {fronts: 2, members: 3, check: true, checkTimeout: 10 * time.Second},
		"no check":  {fronts: 1, members: 2},
		"single":    {identical: true, members: 1, check: true},
	} {
		for _, kind := range listOutageKinds() {
			for _, rate := range []float64{6, 30} {
				if layout.members == 1 && kind.needsPeers {
					continue
				}
				t.Run(fmt.Sprint(name, "/", kind.name, "/", rate), func(t *testing.T) {
					t.Parallel()
					simulate(t, 1, func(c *simCluster) {
						s := &bannerSite{simSite: c.startSite(layout), diagnoses: map[string]bool{}}
						for _, h := range s.members {
							if layout.checkTimeout > 0 {
								h.settings += "check_interval = '30s'\n"
							}
							h.reload(h.settings + quietPages)
						}
						s.startVisits(rate)
						time.Sleep(50*time.Second + rand.N(time.Second))
						if kind.isSlow { // the usual rate of requests must no longer include the start
							time.Sleep(time.Minute)
						}
						kind.begin(s)
						faultAt := time.Now()
						s.watchBanner(kind, true, 30+rand.N(30))
						kind.end(s)
						repairedAt := time.Now()
						s.watchBanner(kind, false, 45)
						if kind.isShared {
							s.wantOneEntry(faultAt)
						}
						for _, e := range s.fronts[0].agent.View().Events {
							if e.State == string(status.Failing) && e.At.After(repairedAt) {
								s.errorf("a repaired host has the event %+v", e)
							}
						}
					})
				})
			}
		}
	}
}

// wantOneEntry checks that the history tells a fault of all hosts once, and as the banner has.
func (s *bannerSite) wantOneEntry(faultAt time.Time) {
	t, err := s.fronts[0].client().History(s.ctx, status.TimelineQuery{Since: faultAt})
	s.must(err)
	all := slices.DeleteFunc(t.Entries, func(e status.Entry) bool {
		return (!e.IsTrouble() && e.Kind != status.EntryHost) || (!e.Until.IsZero() && e.Until.Before(faultAt.Add(10*time.Second)))
	})
	if len(all) != 1 || !all[0].IsTrouble() || !s.diagnoses[all[0].Diagnosis] {
		s.errorf("the banner had the diagnoses %v, and the history has %+v", s.diagnoses, all)
	}
}

func (s *bannerSite) watchBanner(kind outageKind, isOn bool, seconds int) {
	last, grace := "", 3
	if kind.isSlow { // until its quickest pages have arrived, it looks like a hang
		grace += 4
	}
	for second := 1; second <= seconds; second++ {
		time.Sleep(time.Second)
		view := s.fronts[0].agent.View()
		for _, c := range view.Verdict.Causes {
			s.diagnoses[c.Diagnosis] = c.Diagnosis != ""
		}
		banner := bannerOf(view)
		claim := s.findFalseClaim(banner, kind, isOn)
		if banner != last {
			s.logf("the banner: %s", banner)
		}
		last = banner
		if claim != "" && (second > grace || (kind.isSlow && !isOn && claimsLoad.MatchString(claim))) {
			good, bad := s.countVisits(3*time.Second, kind.hangs)
			s.errorf("fault %v for %d s, %d good and %d bad visits: %q is false in: %s", isOn, second, good, bad, claim, banner)
		}
	}
}
