//go:build long

package workloads

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"backhand/proxy/internal/proxytest"
)

var workloadSites = flag.String("workload.sites", "", "range FIRST-LAST of the sites in TestWorkloadGenerated*")

// selectSites returns the range of generated sites to test, as the first and last site number.
// The long suite has longCount sites.
func selectSites(t *testing.T, longCount uint64) (first, last uint64) {
	switch {
	case *workloadSites != "":
		if _, err := fmt.Sscanf(*workloadSites+"\n", "%d-%d\n", &first, &last); err != nil || first > last {
			t.Fatalf("invalid -workload.sites %q: want a range such as 1-400", *workloadSites)
		}
		return first, last
	case proxytest.IsLongSuite():
		return 1, longCount
	}
	return 1, 3
}

// TestWorkloadGeneratedSites compares the default balancing chain with least connections on
// randomly generated sites. A worse result counts only if the average of three more seeds is also
// worse.
//
//ci:slow
func TestWorkloadGeneratedSites(t *testing.T) {
	first, last := selectSites(t, 200)
	compareSites(t, first, last, 2, generateSite, siteChecks{})
}

// TestWorkloadGeneratedIdenticalHosts is like TestWorkloadGeneratedSites for hosts that are each
// both front and web server.
//
//ci:slow
func TestWorkloadGeneratedIdenticalHosts(t *testing.T) {
	first, last := selectSites(t, 12)
	compareSites(t, first, last, 2, generateIdenticalHosts, siteChecks{})
}

// siteChecks are the optional additions of one generator to compareSites.
type siteChecks struct {
	each  func(*testing.T, workload, policyComparison) // receives each site's results with the first seed
	gross func(*testing.T, workload, policyComparison) // receives the results that confirm a gross loss
}

// noLossLimits is the maxPercent with which compareSites only logs the numbers of losses.
const noLossLimits = -1

// compareSites runs generated sites in parallel subtests. It limits the losses to least connections
// to maxPercent of them, and the gross losses to one in 200.
func compareSites(t *testing.T, first, last uint64, maxPercent int, generate func(uint64) (workload, string), checks siteChecks) {
	var (
		mu                                     sync.Mutex
		total, worse, better, confirmed, gross int
		failed, baseFailed                     float64 // sums of percentages
	)
	for n := first; n <= last; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			w, description := generate(n)
			c := w.compareWithLeastConn(t, w.simulate(t, *workloadSeed), *workloadSeed, 1)
			if checks.each != nil {
				checks.each(t, w, c)
			}
			isWorse, isBetter := c.judgeResults()
			again, isConfirmed := c, false
			if isWorse {
				again, isConfirmed = w.confirmLoss(t)
			}
			isGross := isConfirmed && again.isFarWorse()
			if isGross && checks.gross != nil {
				checks.gross(t, w, again)
			}
			mu.Lock()
			defer mu.Unlock()
			total, failed, baseFailed = total+1, failed+c.got.failed, baseFailed+c.averageBaselines().failed
			if isBetter {
				better++
			}
			if !isWorse {
				return
			}
			worse++
			loss := "unconfirmed"
			if isConfirmed {
				loss, confirmed = "confirmed", confirmed+1
			}
			if isGross {
				loss, gross = "gross", gross+1
			}
			t.Logf("site %d: %s loss\nfirst seed: %v\nthree more: %v\n%s", n, loss, c, again, description)
		})
	}
	t.Cleanup(func() { // after the parallel subtests
		if total == 0 {
			return
		}
		t.Logf("%d sites: %d worse, %d level, %d better; %d confirmed, %d gross; failed %.2f%% (least connections %.2f%%)",
			total, worse, total-worse-better, better, confirmed, gross, failed/float64(total), baseFailed/float64(total))
		if total >= 36 && failed > baseFailed {
			t.Error("more requests failed than with least connections")
		}
		if maxPercent == noLossLimits {
			return
		}
		if limit := (total*maxPercent + 99) / 100; confirmed > limit {
			t.Errorf("%d confirmed losses, want at most %d", confirmed, limit)
		}
		if limit := (total + 199) / 200; gross > limit {
			t.Errorf("%d gross losses, want at most %d", gross, limit)
		}
	})
}

// siteGenerator generates a random, realistic workload. Any change to the sequence of random
// numbers that it uses changes all generated sites.
type siteGenerator struct {
	workload
	rng      *rand.Rand
	pages    []flow // the application's requests, arriving independently of responses
	schedule []serverEvent
	notes    []string
	maxLoad  float64 // 0: 0.85
}

// generateSite returns site n and its description.
func generateSite(n uint64) (workload, string) {
	g := &siteGenerator{from: 5, to: 30, rng: rand.New(rand.NewPCG(n, 0x517e))}
	g.drawFarm()
	return g.drawTraffic()
}

// generateIdenticalHosts is like generateSite, but all hosts are equal and have both roles.
func generateIdenticalHosts(n uint64) (workload, string) {
	g := &siteGenerator{rng: rand.New(rand.NewPCG(n, 0x1de7))}
	s := g.drawServer()
	g.workload = identicalHosts(drawOne(g.rng, 2, 3, 3, 4, 6), s)
	if g.rng.IntN(3) == 0 { // as with a shared address
		g.clientsAt = []int{0}
	}
	g.classic = g.rng.IntN(4) == 0
	g.addNote("%d hosts, CPUs/workers %d/%d, thrash %g; clients at %v; classic chain %v",
		g.fronts, s.cpus, s.workers, s.thrash, g.clientsAt, g.classic)
	return g.drawTraffic()
}

// identicalHosts returns n hosts that are both front and member, with clients at all of them.
func identicalHosts(n int, s serverSpec, flows ...flow) workload {
	w := workload{servers: equalServers(n, s), flows: flows, fronts: n, memberFronts: true, from: 5, to: 30}
	for i := range n {
		w.clientsAt = append(w.clientsAt, i)
	}
	return w
}

// drawTraffic adds clients and events to the farm, and returns the site and its description.
func (g *siteGenerator) drawTraffic() (workload, string) {
	g.drawRequests()
	g.drawClients()
	g.drawBackground()
	for _, server := range g.rng.Perm(len(g.servers))[:g.rng.IntN(3)] {
		g.drawEvent(server)
	}
	if g.rng.IntN(4) == 0 && g.maxLoad == 0 {
		g.drawOtherWork()
	}
	g.events = scheduleEvents(g.schedule...)
	return g.workload, strings.Join(g.notes, "; ")
}

func (g *siteGenerator) addNote(format string, args ...any) {
	g.notes = append(g.notes, fmt.Sprintf(format, args...))
}

func (g *siteGenerator) drawUniform(low, high float64) float64 {
	return low + (high-low)*g.rng.Float64()
}

func (g *siteGenerator) drawLogUniform(low, high float64) float64 {
	return low * math.Pow(high/low, g.rng.Float64())
}

func (g *siteGenerator) drawServer() serverSpec {
	base := serverSpec{cpus: drawOne(g.rng, 2, 4, 4, 8), workers: drawOne(g.rng, 1, 2, 4, 5, 8, 16), slowness: 1}
	if g.rng.IntN(4) == 0 { // many processes share the CPUs
		base.cores, base.workers, base.thrash = base.cpus, 150, drawOne(g.rng, 0, 0.01)
	}
	return base
}

func (g *siteGenerator) drawFarm() {
	base := g.drawServer()
	differ := drawOne(g.rng, "", "", "", "workers", "CPUs", "size", "speed")
	var specs []string
	for range 2 + g.rng.IntN(7) {
		s, by := base, drawOne(g.rng, 0.5, 1, 1, 2)
		if differ == "workers" || differ == "size" {
			s.workers = int(math.Ceil(by * float64(s.workers)))
		}
		if differ == "CPUs" || differ == "size" {
			s.cpus, s.cores = int(by*float64(s.cpus)), int(by*float64(s.cores))
		}
		if differ == "speed" {
			s.slowness = drawOne(g.rng, 1, 1, 1.3, 2, 3)
		}
		g.servers, specs = append(g.servers, s), append(specs, fmt.Sprintf("%d/%d/%g", s.cpus, s.workers, s.slowness))
	}
	if differ == "" {
		specs = specs[:1]
	}
	layout := drawOne(g.rng, "proxied", "proxied", "proxied", "also fronts", "also fronts", "static", "static", "announcing")
	g.memberFronts, g.agentless, g.announce = layout == "also fronts", layout == "static", layout == "announcing"
	g.fronts = drawOne(g.rng, 1, 1, 1, 2, 2, 3, 4, 6, 8)
	if g.memberFronts {
		g.fronts = min(g.fronts, len(g.servers))
	}
	g.addNote("%d fronts; %d members (%s), CPUs/workers/slowness %v, thrash %g",
		g.fronts, len(g.servers), layout, specs, base.thrash)
}

// drawRequests generates the site's traffic: up to three kinds of pages, plus requests for static
// files or cached pages.
func (g *siteGenerator) drawRequests() {
	load, busy := g.drawUniform(0.05, cmp.Or(g.maxLoad, 0.85)), 0.0
	for _, s := range g.servers {
		busy += load * float64(cmp.Or(s.cores, s.workers)) / s.slowness
	}
	g.addNote("%.0f%% load", 100*load)
	cheap := drawOne(g.rng, 0, g.drawUniform(0, 0.95), g.drawUniform(0.5, 0.95))
	// Bound the request rate: a high rate makes the run slow, and a low rate gives too few samples.
	rate := min(max(busy/g.drawLogUniform(0.03, 0.5), 4), max(min(25, 60*(1-cheap)), busy/0.8))
	shares := []float64{1, g.drawUniform(0.1, 1), g.drawUniform(0.01, 0.1)}[:1+g.rng.IntN(3)]
	costs := []float64{1, g.drawUniform(0.1, 2), g.drawUniform(3, 10)}
	var allShares, allCosts float64
	for i, share := range shares {
		allShares, allCosts = allShares+share, allCosts+share*costs[i]
	}
	for i, share := range shares {
		f := pageFlow(rate*share/allShares, busy/rate*costs[i]*allShares/allCosts)
		f.paths = drawOne(g.rng, "/", "/ /about /contact /pricing /docs/install", "/post/*", "/api/items/#",
			"/*/*", "/index.php?p=#", sitePaths)
		if g.rng.IntN(3) == 0 {
			f.body = 1 << 10
		}
		g.pages = append(g.pages, f)
		g.addNote("%.1f/s of %.0f ms at %q with %d bytes", f.rate, 1000*f.work, f.paths, f.body)
	}
	if cheap > 0 {
		f, name := staticFiles(min(rate*cheap/(1-cheap), 60)), "static files"
		if g.rng.IntN(3) == 0 {
			f.paths, f.body, name = g.pages[0].paths, g.pages[0].body, "cache hits"
		}
		g.flows = append(g.flows, f)
		g.addNote("%.0f%% %s", 100*f.rate/(f.rate+rate), name)
	}
}

// drawClients randomly chooses how many pages each client requests (one, a few or an endless
// series), and the clients' timeout.
func (g *siteGenerator) drawClients() {
	clients, think := drawOne(g.rng, "open", "open", "visiting", "looping"), g.drawLogUniform(0.3, 3)
	for _, f := range g.pages {
		switch clients {
		case "visiting":
			f.rate, f.more, f.think = f.rate/5, 4, think
		case "looping":
			f.think = max(think, 8/f.rate) // at least about eight clients
			f.rate, f.to, f.more = f.rate*(f.think+f.work)/4, 4, untilEnd
		}
		g.flows = append(g.flows, f)
	}
	g.sticky = clients != "open" && g.rng.IntN(2) == 0
	g.timeout = max(drawOne(g.rng, 3.0, 5, 10, 30), 4*g.pages[len(g.pages)-1].work)
	g.addNote("%s clients, timeout %.0f s, sticky %v", clients, g.timeout, g.sticky)
}

// drawBackground adds background traffic to the site: idle streaming requests, and requests that
// every member answers with 404 or a redirect.
func (g *siteGenerator) drawBackground() {
	if g.rng.IntN(5) == 0 {
		kind, n := drawOne(g.rng, "events", "poll", "websocket"), g.drawUniform(10, 150)
		g.flows = append(g.flows, streamingFlow(kind, n))
		g.addNote("%.0f idle streams (%s)", n, kind)
	}
	page := g.pages[0]
	for _, f := range []flow{
		{kind: "static", work: 0.002, status: 404, paths: "/apple-touch-icon.png /img/*.png /wp-login.php /.env /*"},
		{kind: "page", work: page.work / 10, status: 404, paths: page.paths, body: page.body},
		{kind: "page", work: page.work / 10, status: 302, paths: drawOne(g.rng, page.paths, "/login /account"), body: page.body},
	} {
		if g.rng.IntN(3) == 0 {
			f.rate, f.unmeasured = page.rate*g.drawLogUniform(0.01, 0.2), true
			g.flows = append(g.flows, f)
			g.addNote("%.1f/s of %d at %q", f.rate, f.status, f.paths)
		}
	}
}

// drawEvent adds a random event that affects either the given server or the whole site.
func (g *siteGenerator) drawEvent(server int) {
	at := g.drawUniform(6, 18)
	addSpan := func(name string, shortest, longest float64, begin, end func(*modelServer)) {
		length, where := g.drawLogUniform(shortest, longest), fmt.Sprint("member ", server)
		if server == allServers {
			where = "all members"
		}
		g.schedule = append(g.schedule, serverEvent{at, server, begin}, serverEvent{at + length, server, end})
		g.addNote("%s on %s at %.1f s for %.1f s", name, where, at, length)
	}
	switch g.rng.IntN(10) {
	case 0:
		addSpan("restart", 1, 5, (*modelServer).stopServer, (*modelServer).startServer)
	case 1:
		addSpan("cold start", 1, 5, (*modelServer).stopServer, startCold)
	case 2:
		addSpan("pause", 0.3, 5, (*modelServer).pauseWork, (*modelServer).resumeWork)
	case 3:
		by, usual := drawOne(g.rng, 1.5, 2, 3, 5), g.servers[server].slowness
		addSpan(fmt.Sprint("slowdown by ", by), 5, 30, setSlowness(by*usual), setSlowness(usual))
	case 4:
		status := drawOne[int64](g.rng, 500, 502, 503)
		addSpan(fmt.Sprint("dead application with ", status), 5, 30, setAppStatus(status), setAppStatus(0))
	case 5, 6:
		status := drawOne[int64](g.rng, 200, 302, 403, 404, 429, 500, 503)
		addSpan(fmt.Sprint("quick ", status), 5, 30, setStatus(status), setStatus(0))
	case 7: // the member gets a release later than the others
		addSpan("missing assets", 5, 30, setLacksAssets(true), setLacksAssets(false))
		rate := g.pages[0].rate * g.drawUniform(0.1, 1)
		g.flows = append(g.flows, flow{kind: "new-asset", paths: newAssetPaths, rate: rate, work: 0.002, from: at})
	case 8:
		f, by, length := g.pages[0], g.drawUniform(2, 5), g.drawLogUniform(1, 8)
		f.rate *= by - 1
		g.flows = append(g.flows, f.during(at, at+length))
		g.addNote("burst by %.1f at %.1f s for %.1f s", by, at, length)
	case 9:
		server = allServers
		addSpan("stall", 0.5, 8, (*modelServer).pauseWork, (*modelServer).resumeWork)
	}
}

// serverEvent is a change to one server, or to all servers, at a given time after the start of a
// run.
type serverEvent struct {
	at     float64
	server int
	apply  func(*modelServer)
}

const allServers = -1

func scheduleEvents(events ...serverEvent) workloadEvents {
	slices.SortStableFunc(events, func(a, b serverEvent) int { return cmp.Compare(a.at, b.at) })
	return func(after func(float64), all []*modelServer) {
		for _, e := range events {
			after(e.at)
			for i, s := range all {
				if e.server == i || e.server == allServers {
					e.apply(s)
				}
			}
		}
	}
}

func setStatus(status int64) func(*modelServer) {
	return func(s *modelServer) { s.status.Store(status) }
}

func setAppStatus(status int64) func(*modelServer) {
	return func(s *modelServer) { s.appStatus.Store(status) }
}

func setLacksAssets(lacks bool) func(*modelServer) {
	return func(s *modelServer) { s.lacksAssets.Store(lacks) }
}

func setSlowness(factor float64) func(*modelServer) {
	return func(s *modelServer) { s.slowBy(factor) }
}

func startCold(s *modelServer) {
	s.clearCaches()
	s.startServer()
}
