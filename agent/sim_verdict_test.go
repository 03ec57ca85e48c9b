//go:build long

package agent

import (
	"context"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

const browserAccept = "text/html,application/xhtml+xml,*/*;q=0.8"

// crowd describes clients that send requests at a fixed rate, whether or not they get responses.
type crowd struct {
	size     int
	interval time.Duration // between two requests of the whole crowd
	timeout  time.Duration
	accept   string
	path     func(*rand.Rand) string
}

type crowdResults struct{ served, failed atomic.Int64 }

func oneOf(paths ...string) func(*rand.Rand) string {
	return func(random *rand.Rand) string { return pickOne(random, paths...) }
}

// uniquePath fills format with a word that does not look like an ID.
func uniquePath(format string) func(*rand.Rand) string {
	return func(random *rand.Rand) string {
		return fmt.Sprintf(format, strings.Map(func(rune) rune { return 'a' + random.Int32N(26) }, "12345678"))
	}
}

// entryHosts returns the hosts that accept clients.
func (s *simSite) entryHosts() []*simHost {
	if s.layout.symmetric {
		return s.members
	}
	return s.fronts
}

func (s *simSite) startCrowd(c crowd) *crowdResults {
	results, clients := new(crowdResults), make([]*simClient, c.size)
	for i := range clients {
		s.crowdClients++
		clients[i] = s.newVisitor(10 + s.crowdClients)
	}
	visit := func(random *rand.Rand) {
		time.Sleep(time.Duration(random.Int64N(int64(c.interval))))
		ctx, cancel := context.WithTimeout(s.ctx, c.timeout)
		defer cancel()
		front := pickOne(random, s.entryHosts()...)
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%v%s", front.addr, c.path(random)), nil)
		req.Host = "www.example"
		req.Header.Set("Accept", c.accept)
		res, err := pickOne(random, clients...).Do(req)
		if err == nil {
			defer res.Body.Close()
			_, err = io.Copy(io.Discard, res.Body)
		}
		if err == nil && res.StatusCode == http.StatusOK {
			results.served.Add(1)
		} else {
			results.failed.Add(1)
		}
	}
	seeds := rand.NewPCG(1, uint64(s.crowdClients))
	s.repeat(c.interval, func() {
		random := rand.New(rand.NewPCG(seeds.Uint64(), seeds.Uint64()))
		s.tasks.Go(func() { visit(random) })
	})
	return results
}

func (s *simSite) setAllApps(r release) {
	for _, h := range s.members {
		h.app.set(r)
	}
}

// hasEvent reports whether the host has stored an event in one of the states.
func (h *simHost) hasEvent(states ...string) bool {
	events, _, err := h.client().Events(h.cluster.ctx, time.Time{})
	h.cluster.must(err)
	return slices.ContainsFunc(events, func(e status.Event) bool { return slices.Contains(states, e.State) })
}

func (h *simHost) wantVerdict(level finding.Level, text string) {
	h.cluster.t.Helper()
	if v := h.agent.View().Verdict; v.Level != level || !strings.Contains(v.Text, text) {
		h.cluster.t.Fatalf("%v has the verdict %+v, want level %d and %q", h, v, level, text)
	}
}

var verdictLayouts = map[string]siteLayout{
	"proxying":   {fronts: 1, members: 3},
	"checked":    {fronts: 2, members: 3, check: true},
	"announcing": {fronts: 1, members: 3, announcing: true},
	"symmetric":  {members: 3, symmetric: true},
	"holding":    {fronts: 1, members: 2, check: true, frontSettings: "hold = '30s'\n"},
	"rotating":   {fronts: 1, members: 3, frontSettings: "chain = ['byAge', 'byRoundRobin']\n"},
}

var visitorKinds = map[string]crowd{
	"browsers":   {20, 250 * time.Millisecond, 5 * time.Second, browserAccept, oneOf("/?wait=50ms", "/cart?wait=300ms")},
	"few":        {20, 2 * time.Second, 3 * time.Second, browserAccept, uniquePath("/blog/%s?wait=50ms")},
	"programs":   {20, 250 * time.Millisecond, 4 * time.Second, "*/*", oneOf("/api/1?wait=50ms", "/api/2?wait=50ms")},
	"long-tail":  {20, 250 * time.Millisecond, 4 * time.Second, "*/*", uniquePath("/wiki/%s?wait=50ms")},
	"one-caller": {1, 250 * time.Millisecond, 4 * time.Second, "*/*", oneOf("/api/1?wait=50ms")},
}

func breakLinks(f hostnettest.Fault) func(*simSite) {
	return func(s *simSite) {
		for _, h := range s.fronts {
			s.setFault(f, h, s.members...)
		}
	}
}

var outages = map[string]func(*simSite){
	"hang":      func(s *simSite) { s.setAllApps(hangingRelease) },
	"overload":  func(s *simSite) { s.setAllApps(overloaded) },
	"errors":    func(s *simSite) { s.setAllApps(deadRelease) },
	"half-page": func(s *simSite) { s.setAllApps(stallingRelease) },
	"partition": breakLinks(hostnettest.DropAll),
	"firewall":  breakLinks(hostnettest.RejectTCP),
}

var allVerdicts = flag.Bool("sim.verdicts", false, "test the verdict for all combinations instead of a sample")

// forSomeLayouts runs a test for one of verdictLayouts, which depends on its name, or for all.
func forSomeLayouts(t *testing.T, name string, test func(*simCluster, siteLayout)) {
	names := slices.Sorted(maps.Keys(verdictLayouts))
	if !*allVerdicts {
		names = names[crc32.ChecksumIEEE([]byte(name))%uint32(len(names)):][:1]
	}
	for _, layout := range names {
		t.Run(name+","+layout, func(t *testing.T) {
			if name != "programs,hang" {
				lab.Long(t)
			}
			simulate(t, 1, func(c *simCluster) { test(c, verdictLayouts[layout]) })
		})
	}
}

//ci:slow
func TestSimulatedVerdictOfOutages(t *testing.T) {
	for crowdName, visitors := range visitorKinds {
		for outageName, begin := range outages {
			if outageName == "half-page" && visitors.accept != browserAccept {
				continue // cannot be told from a stream
			}
			forSomeLayouts(t, crowdName+","+outageName, func(c *simCluster, layout siteLayout) {
				if layout.symmetric && (outageName == "partition" || outageName == "firewall") {
					layout = verdictLayouts["proxying"] // each host would serve its own clients
				}
				checkOutage(c.startSite(layout), visitors, begin)
			})
		}
	}
}

func TestSimulatedVerdictOfAHostWithoutRoutes(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{members: 2, symmetric: true})
		for _, h := range s.members {
			h.reload("clients = true\n" + strings.TrimPrefix(h.settings, routeToWeb))
		}
		checkOutage(s, visitorKinds["programs"], outages["hang"])
	})
}

func checkOutage(s *simSite, visitors crowd, begin func(*simSite)) {
	visitors.interval /= time.Duration(len(s.entryHosts()))
	results := s.startCrowd(visitors)
	time.Sleep(10 * time.Second)
	s.entryHosts()[0].wantVerdict(finding.LevelWell, "Healthy")
	begin(s)
	results.served.Store(0)
	for range 2 { // the verdict must not get used to the outage
		time.Sleep(20 * time.Second)
		if results.failed.Load() <= results.served.Load() {
			s.t.Fatal("most visitors are served")
		}
		for _, h := range s.entryHosts() {
			h.wantVerdict(finding.LevelErrors, "")
			if !h.hasEvent("errors", "hanging", "down", "stale") {
				s.t.Fatalf("%v has no event", h)
			}
		}
	}
}

//ci:slow
func TestSimulatedVerdictOfRepeatedHangs(t *testing.T) {
	lab.Long(t)
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(verdictLayouts["proxying"])
		s.startCrowd(visitorKinds["programs"])
		s.startCrowd(crowd{3, 100 * time.Millisecond, time.Minute, "*/*", oneOf("/static/app.js")})
		s.startCrowd(crowd{1, 5 * time.Second, time.Minute, "*/*", oneOf("/api/1")})
		time.Sleep(10 * time.Second)
		for range 2 { // the patient client's slow responses must not hide the second hang
			s.setAllApps(overloaded)
			time.Sleep(90 * time.Second)
			for _, h := range c.hosts {
				h.wantVerdict(finding.LevelErrors, "Requests to web are hanging")
				if v := h.agent.View(); v.Errors != 0 || v.Abandoned < 3 || !v.ErrorFree.IsZero() {
					t.Errorf("%v: %v errors/s, %v abandoned/s, no errors since %v", h, v.Errors, v.Abandoned, v.ErrorFree)
				}
			}
			s.setAllApps(goodRelease)
			time.Sleep(time.Minute)
			s.fronts[0].wantVerdict(finding.LevelWell, "Healthy")
		}
		report, err := s.members[0].client().Errors(c.ctx, control.FailureQuery{})
		if err != nil || len(report.Failures) == 0 || report.Failures[0].Class != "abandoned" {
			t.Errorf("errors: got %+v, %v", report, err)
		}
		s.fronts[0].stop()
		s.fronts[0].start()
		time.Sleep(time.Second)
		if !s.fronts[0].hasEvent("hanging") {
			t.Error("no event remains after a restart")
		}
	})
}

//ci:slow
func TestSimulatedVerdictWhileStaticFilesWork(t *testing.T) {
	patient := visitorKinds["browsers"]
	patient.timeout = time.Hour
	for name, visitors := range map[string]crowd{"patient": patient, "long-tail": visitorKinds["long-tail"]} {
		forSomeLayouts(t, name, func(c *simCluster, layout siteLayout) {
			layout.check = false // it would fail, and cause errors
			s := c.startSite(layout)
			s.startCrowd(visitors)
			s.startCrowd(crowd{3, 200 * time.Millisecond, time.Minute, "*/*", oneOf("/static/app.js")})
			time.Sleep(10 * time.Second)
			for _, path := range []string{"/wiki/export", "/wiki/export?wait=8s"} { // must not excuse other paths
				s.visitor.get(s.entryHosts()[0], path)
			}
			s.setAllApps(hangingRelease)
			for range 2 {
				time.Sleep(25 * time.Second)
				s.members[0].wantVerdict(finding.LevelErrors, "hanging")
			}
			s.setAllApps(goodRelease)
			time.Sleep(110 * time.Second)
			s.members[0].wantVerdict(finding.LevelWell, "Healthy")
			top, err := s.entryHosts()[0].client().Top(c.ctx, control.TopQuery{})
			if err != nil || top.Total.Timed != top.Total.Requests {
				c.errorf("top took slow requests for streams: %+v, %v", top.Total, err)
			}
		})
	}
}

//ci:slow
func TestSimulatedVerdictOfOtherFaults(t *testing.T) {
	for name, test := range map[string]func(*simSite, *simHost){
		"maintenance": func(s *simSite, front *simHost) {
			front.reload("[[route]]\nname = 'upgrade'\nwhen = 'not (client in [\"192.0.2.0/24\"])'\nanswer = 503\n" + routeToWeb)
			time.Sleep(20 * time.Second)
			for _, h := range s.hosts {
				h.wantVerdict(finding.LevelLook, "maintenance page")
				if v := h.agent.View(); v.Rate < 3 || !strings.Contains(v.Verdict.Causes[0].What, "upgrade") || !h.hasEvent("maintenance") {
					s.t.Errorf("%v: %v requests/s, %+v, events %+v", h, v.Rate, v.Verdict, v.Events)
				}
			}
		},
		"unusable access file": func(s *simSite, front *simHost) {
			file := filepath.Join(s.dir, "deny")
			s.must(os.WriteFile(file, []byte("192.0.2.1\n"), 0o600))
			front.reload(routeToWeb + fmt.Sprintf("deny = [%q]\n", file))
			front.stop()
			s.must(os.Remove(file))
			front.start()
			time.Sleep(20 * time.Second)
			front.wantVerdict(finding.LevelErrors, "denied")
			if !front.hasEvent("denied") {
				s.t.Error("no event")
			}
		},
		"failed deployment": func(s *simSite, front *simHost) {
			s.wantError(s.wait(s.deployAll(deadRelease, control.Deployment{})...), "the release is bad")
			time.Sleep(time.Minute)
			front.wantVerdict(finding.LevelLook, "deployment")
			if events := front.agent.View().Events; strings.Count(fmt.Sprint(events), "ended without a turn") != 2 {
				s.t.Errorf("the events do not show that the other hosts gave up: %v", events)
			}
		},
		"crash": func(s *simSite, front *simHost) {
			front.crash()
			time.Sleep(20 * time.Second)
			s.members[0].wantVerdict(finding.LevelErrors, "no front")
			if !s.members[0].hasEvent("stale") {
				s.t.Error("no event")
			}
		},
		"lost beats are no outage": func(s *simSite, front *simHost) {
			s.network.SetFault(front.addr, s.members[0].addr, hostnettest.DropDatagrams)
			time.Sleep(20 * time.Second)
			s.members[0].wantVerdict(finding.LevelLook, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			lab.Long(t)
			simulate(t, 1, func(c *simCluster) {
				s := c.startSite(verdictLayouts["proxying"])
				s.startCrowd(visitorKinds["browsers"])
				time.Sleep(10 * time.Second)
				test(s, s.fronts[0])
			})
		})
	}
}

// harmlessCrowds fail or leave although the site works.
var harmlessCrowds = map[string]crowd{
	"scanner":             {1, 100 * time.Millisecond, time.Minute, "*/*", uniquePath("/%s.php?status=404")},
	"crawlers":            {5, 200 * time.Millisecond, time.Minute, browserAccept, oneOf("/old?status=301", "/gone?status=404", "/?wait=50ms")},
	"long-polls":          {20, time.Second, 15 * time.Second, "*/*", oneOf("/poll?wait=25s", "/poll?wait=10s", "/poll?wait=3s")},
	"endless-polls":       {20, time.Second, 15 * time.Second, "*/*", oneOf("/poll?wait=25s")},
	"canceled-searches":   {20, 250 * time.Millisecond, 300 * time.Millisecond, "*/*", oneOf("/search?wait=1500ms", "/search?wait=100ms")},
	"mixed-searches":      {20, 500 * time.Millisecond, 3 * time.Second, browserAccept, oneOf("/find", "/find", "/find", "/find?wait=5s")},
	"an-impatient-client": {1, 2 * time.Second, 3 * time.Second, browserAccept, oneOf("/?wait=4s")},
}

//ci:slow
func TestSimulatedVerdictOfAHealthyCluster(t *testing.T) {
	for name, others := range harmlessCrowds {
		forSomeLayouts(t, name, func(c *simCluster, layout siteLayout) {
			s, visitors := c.startSite(layout), visitorKinds["browsers"]
			visitors.interval /= time.Duration(len(s.entryHosts()))
			results := s.startCrowd(visitors)
			if name == "mixed-searches" { // some clients wait for the slow results
				s.startCrowd(crowd{1, time.Second, time.Minute, browserAccept, oneOf("/find?wait=5s")})
				time.Sleep(5 * time.Second)
			}
			s.startCrowd(others)
			s.repeat(time.Second, s.checkHealthy)
			time.Sleep(40 * time.Second)
			c.must(s.wait(s.deployAll(goodRelease, control.Deployment{})...))
			time.Sleep(10 * time.Second)
			if n := results.failed.Load(); n > 0 {
				c.errorf("%d visitors failed", n)
			}
		})
	}
}

func (s *simSite) checkHealthy() {
	if s.t.Failed() {
		return
	}
	for _, h := range s.hosts {
		if v := h.agent.View(); v.Verdict.Level != finding.LevelWell || len(v.Findings) > 0 {
			s.errorf("%v: verdict %+v, findings %+v", h, v.Verdict, v.Findings)
		}
		for _, m := range h.agent.snapshot.Load().Farm("web").Members {
			if !m.Demoted.IsZero() {
				s.errorf("%v has demoted %s", h, m.Name)
			}
		}
	}
}
