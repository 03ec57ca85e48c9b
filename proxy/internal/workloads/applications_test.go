//go:build long

package workloads

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"backhand/proxy/internal/proxytest"
)

// TestWorkloadGeneratedApplications is like TestWorkloadGeneratedSites for sites that are modeled
// on common applications. It also compares the default chain with a tuned least connections.
//
//ci:slow
func TestWorkloadGeneratedApplications(t *testing.T) {
	if *workloadSites == "" && !proxytest.IsLongSuite() {
		t.Skip("slow test: set BACKHAND_TEST=all, without the race detector")
	}
	var mu sync.Mutex
	groups := map[string]*tunedComparison{}
	t.Cleanup(func() {
		for _, name := range slices.Sorted(maps.Keys(groups)) {
			t.Logf("%s: %v", name, groups[name])
		}
		if all := groups["all"]; all != nil && all.timed >= 8 && all.meanRatio(all.logTuned) > 1.1 {
			t.Error("the mean latency is more than 1.1 times that of tuned least connections")
		}
	})
	first, last := selectSites(t, 12)
	compareSites(t, first, last, 3, generateApplication, siteChecks{each: func(t *testing.T, w workload, c policyComparison) {
		w.leastConn, w.tuned = true, true
		tuned := w.simulate(t, *workloadSeed)
		mu.Lock()
		defer mu.Unlock()
		for _, name := range append(w.groups, "all") {
			if groups[name] == nil {
				groups[name] = new(tunedComparison)
			}
			groups[name].add(c.got, c.averageBaselines(), tuned)
		}
	}})
}

// tunedComparison sums the results of the default chain, and of plain and tuned least connections.
type tunedComparison struct {
	sites, timed                     float64
	logPlain, logTuned               float64 // of the default chain's mean latency divided by theirs
	failed, plainFailed, tunedFailed float64
}

// add counts a site. Its latencies count only if about as many requests fail with each policy.
func (c *tunedComparison) add(got, plain, tuned workloadResult) {
	c.sites++
	c.failed += got.failed
	c.plainFailed += plain.failed
	c.tunedFailed += tuned.failed
	if math.Abs(got.failed-plain.failed) < 1 && math.Abs(got.failed-tuned.failed) < 1 && got.mean > 0 {
		c.timed++
		c.logPlain += math.Log(got.mean / plain.mean)
		c.logTuned += math.Log(got.mean / tuned.mean)
	}
}

func (c *tunedComparison) meanRatio(logSum float64) float64 { return math.Exp(logSum / c.timed) }

func (c *tunedComparison) String() string {
	return fmt.Sprintf("mean latency %.3f of plain and %.3f of tuned on %.0f sites; "+
		"failed %.2f%% (plain %.2f%%, tuned %.2f%%) on %.0f",
		c.meanRatio(c.logPlain), c.meanRatio(c.logTuned), c.timed,
		c.failed/c.sites, c.plainFailed/c.sites, c.tunedFailed/c.sites, c.sites)
}

// appEndpoint is a kind of request, with its share of the traffic and its relative cost.
type appEndpoint struct {
	paths       string // see flow.paths; the prefix "POST " adds a body
	share, cost float64
}

var applications = map[string][]appEndpoint{
	"blog":      {{"/*/", .6, 1}, {"/ /tag/*/ /feed/", .25, 1.4}, {"/?s=*", .03, 5}, {"POST /admin/ajax.php", .12, .5}},
	"script":    {{"/index.php?item=#", .65, 1.5}, {"/index.php?cart", .25, .15}, {"/index.php?q=*", .05, 6}, {"POST /index.php", .05, 5}},
	"shop":      {{"/*.html /*/*.html", .7, 1.3}, {"/session/", .2, .3}, {"/search/?q=*", .05, 4}, {"POST /cart/#/", .05, 2}},
	"api":       {{"/api/users/#", .5, .6}, {"/api/flags", .2, .03}, {"/api/find?q=*", .12, 3}, {"POST /api/orders", .16, 2}, {"/api/export/#", .02, 15}},
	"languages": {{"/en/* /en/* /de/* /fr/* /es/*", .9, 1}, {"/en/search /de/search", .05, 4}, {"POST /en/contact", .05, 2}},
	"subfolder": {{"/app/tickets/#", .45, 1}, {"/app/home", .15, 3}, {"/app/unread", .3, .1}, {"POST /app/tickets/#", .1, 1.5}},
	"graphql":   {{"POST /graphql", .55, .2}, {"POST /graphql", .4, 1.5}, {"POST /graphql", .05, 8}},
	"hosting":   {{"/ /*/", .7, 1}, {"/index.php?p=#", .2, 2}, {"POST /login.php", .1, 1}},
	"profiles":  {{"/* /*/*", .75, 1}, {"/inbox", .15, .2}, {"POST /*/*/reply", .1, 2}},
	"llm":       {{"POST /v1/chat", .85, 1}, {"POST /v1/embeddings", .15, .01}},
}

// applicationGenerator generates a site whose requests use CPUs, workers and a shared database.
type applicationGenerator struct {
	siteGenerator
	name       string  // a key of applications
	load, work float64 // the share of the farm's throughput in use, and the mean seconds per request
}

// generateApplication returns site n and its description.
func generateApplication(n uint64) (workload, string) {
	g := &applicationGenerator{rng: rand.New(rand.NewPCG(n, 0xa991))}
	g.name = drawOne(g.rng, slices.Sorted(maps.Keys(applications))...)
	g.drawHosts()
	g.drawLayout()
	g.drawTraffic()
	g.drawBots()
	g.drawIncident()
	if g.rng.IntN(4) == 0 {
		g.drawOtherWork()
	}
	g.events = scheduleEvents(g.schedule...)
	return g.workload, strings.Join(slices.Concat([]string{g.name}, g.groups, g.notes), "; ")
}

func (g *applicationGenerator) drawHosts() {
	n := drawOne(g.rng, 2, 2, 2, 3, 3, 4, 4, 6, 10, 30)
	cpus := min(drawOne(g.rng, 1, 2, 2, 4, 8), 40/n)
	base := drawOne(g.rng,
		serverSpec{cpus: cpus, cores: cpus, workers: 5 * cpus},   // php-fpm
		serverSpec{cpus: cpus, cores: cpus, workers: 2*cpus + 1}, // prefork
		serverSpec{cpus: cpus, cores: cpus, workers: 200},        // threads
		serverSpec{cpus: cpus, cores: 1, workers: 1000})          // an event loop
	g.waitShare, g.work = drawOne(g.rng, .1, .4, .7), g.drawLogUniform(.03, .5)
	if g.name == "llm" {
		batch := drawOne(g.rng, 1, 4, 16)
		base = serverSpec{cpus: drawOne(g.rng, 8, 32), cores: batch, workers: batch * drawOne(g.rng, 1, 4)}
		g.waitShare, g.work = 0, g.drawUniform(3, 15)
	}
	base.slowness = 1
	g.servers = equalServers(n, base)
	other, count, by := base, (n+1)/2, drawOne(g.rng, 2, 2, 3, 4)
	hosts := drawOne(g.rng, "equal", "equal", "equal", "one faster", "half faster", "one slower", "half larger")
	switch hosts {
	case "one faster":
		other.slowness, count = 1/float64(by), 1
	case "half faster":
		other.slowness = 1 / float64(by)
	case "one slower":
		other.slowness, count = float64(by), 1
	case "half larger":
		other.cpus, other.cores, other.workers = by*base.cpus, by*base.cores, by*base.workers
	}
	copy(g.servers[n-count:], equalServers(count, other))
	g.groups = append(g.groups, "hosts "+hosts)
	g.addNote("%d members, CPUs/cores/workers %d/%d/%d, factor %d, %.0f%% waiting",
		n, base.cpus, base.cores, base.workers, by, 100*g.waitShare)
}

func (g *applicationGenerator) drawLayout() {
	layout := drawOne(g.rng, "proxied", "proxied", "proxied", "also fronts", "static", "static", "mixed", "announcing")
	g.memberFronts, g.agentless, g.announce = layout == "also fronts", layout == "static", layout == "announcing"
	for i := range g.servers {
		g.servers[i].static = layout == "mixed" && i%3 == 1
	}
	g.fronts = drawOne(g.rng, 1, 1, 2, 2, 3)
	if g.memberFronts {
		g.fronts = min(g.fronts, len(g.servers))
	}
	g.zoneDelay = drawOne(g.rng, 0, 0, 0, .002, .002, .03)
	g.groups = append(g.groups, "members "+layout)
	g.addNote("%d fronts, %g s between zones", g.fronts, g.zoneDelay)
}

func (g *applicationGenerator) drawTraffic() {
	const maxRate, requests = 60, 3000 // they bound the cost of a run
	g.load = drawOne(g.rng, .02, .05, .15, .3, .3, .5, .5, .7, .8)
	var busy, meanCost, files, hits float64
	for _, s := range g.servers {
		busy += g.load * g.throughput(s)
	}
	for _, e := range applications[g.name] {
		meanCost += e.share * e.cost
	}
	g.work = max(g.work, busy/maxRate)
	rate, sigma := busy/g.work, drawOne(g.rng, .3, .7, 1, 1.4)
	if g.name != "api" && g.name != "llm" {
		files, hits = min(rate*drawOne(g.rng, 0., 1, 3, 8), maxRate), drawOne(g.rng, 0, 0, 0, 1.5)
	}
	g.timeout = max(drawOne(g.rng, 10., 30, 60), 20*g.work)
	g.to = max(min(requests/(rate*(1+hits)+files), 3000/float64(len(g.servers))), 60, 20/rate)
	g.from = g.to / 6
	if g.rng.IntN(3) == 0 {
		g.databaseCores = int(math.Ceil(busy * g.waitShare * databaseShare / .8))
	}
	for _, e := range applications[g.name] {
		f := flow{kind: "app", rate: rate * e.share, work: g.work * e.cost / meanCost, sigma: sigma, maxWork: g.timeout / 4}
		f.paths = strings.TrimPrefix(e.paths, "POST ")
		if f.paths != e.paths {
			f.body = 100
		}
		if g.name == "hosting" {
			f.hosts = 80
		} else if g.name == "llm" && e.cost == 1 {
			f.kind = "tokens"
		}
		g.pages = append(g.pages, f)
		if hits > 0 && f.body == 0 {
			f.kind, f.rate, f.work = "static", f.rate*hits, .001
			g.flows = append(g.flows, f)
		}
	}
	g.flows = append(g.flows, g.pages...)
	if files > 0 {
		f := staticFiles(files / 3)
		f.together = 2
		g.flows = append(g.flows, f)
	}
	missing, broken := g.pages[0], g.pages[0]
	missing.kind, missing.status, missing.rate, missing.work = "app", 404, rate/50, g.work/3
	broken.kind, broken.rate, broken.unmeasured = "broken", rate/500, true
	g.flows = append(g.flows, missing, broken)
	g.addNote("%.0f%% load, %.2f/s of %.0f ms (sigma %g) for %.0f s, %.1f files/s, %g hits per miss, %d database cores",
		100*g.load, rate, 1000*g.work, sigma, g.to, files, hits, g.databaseCores)
}

// drawBots adds clients that send 300 requests one after the other. On average, one of each chosen
// kind arrives.
func (g *applicationGenerator) drawBots() {
	crawler := g.pages[0]
	crawler.think = max(.5, 4*g.work)
	for _, f := range []flow{crawler, {kind: "scan", paths: "/*.php /*/ /*/*.zip", think: .05}} {
		if g.rng.IntN(5) < 2 {
			f.rate, f.to, f.more, f.unmeasured = 2/g.to, g.to/2, 300, true
			g.flows = append(g.flows, f)
			g.addNote("bot at %q", f.paths)
		}
	}
}

func (g *applicationGenerator) drawIncident() {
	n := len(g.servers)
	member, at, length := g.rng.IntN(n), g.to*g.drawUniform(.25, .45), g.to*g.drawUniform(.2, .5)
	addSpan := func(server int, from, length float64, begin, end func(*modelServer)) {
		g.schedule = append(g.schedule, serverEvent{from, server, begin}, serverEvent{from + length, server, end})
	}
	addFault := func(fault int64) {
		addSpan(member, at, length, func(s *modelServer) { s.fault.Store(fault) }, func(s *modelServer) { s.fault.Store(0) })
	}
	multiplyTraffic := func(by, length float64) {
		for _, f := range g.pages {
			f.rate *= by - 1
			g.flows = append(g.flows, f.during(at, at+length))
		}
	}
	warmUp := func(s *modelServer) { s.change(func() { s.coldness = 2 }) }
	incident := drawOne(g.rng, "none", "none", "none", "none", "dead application", "dead application",
		"flaky", "no writes", "no database", "hang", "neighbor", "rolling restart", "autoscaling",
		"autoscaling", "slow database", "database down", "spike")
	switch incident {
	case "dead application":
		addSpan(member, at, length, setAppStatus(502), setAppStatus(0))
	case "flaky":
		addFault(faultFlaky)
	case "no writes":
		addFault(faultNoWrites)
	case "no database":
		addFault(faultNoDatabase)
	case "hang":
		addSpan(member, at, min(length, 45), (*modelServer).pauseWork, (*modelServer).resumeWork)
	case "neighbor":
		usual := g.servers[member].slowness
		addSpan(member, at, length, setSlowness(3*usual), setSlowness(usual))
	case "rolling restart":
		for i, step := 0, length/float64(n); i < n; i++ {
			addSpan(i, at+float64(i)*step, min(3, step), (*modelServer).stopServer,
				func(s *modelServer) { warmUp(s); s.startServer() })
		}
	case "autoscaling":
		multiplyTraffic(min(2, 1.05/g.load), length)
		g.servers = append(g.servers, g.servers[:(n+1)/2]...)
		for i := n; i < len(g.servers); i++ {
			g.servers[i].joinsLate = true
			addSpan(i, at+length/4, length,
				func(s *modelServer) { warmUp(s); s.absent.Store(false) }, func(s *modelServer) { s.absent.Store(true) })
		}
	case "slow database":
		addSpan(0, at, min(length, 20),
			func(s *modelServer) { s.run.database.slowBy(4) }, func(s *modelServer) { s.run.database.slowBy(1) })
	case "database down":
		addSpan(allServers, at, min(length, 10), setAppStatus(502), setAppStatus(0))
	case "spike":
		multiplyTraffic(min(4, 1.4/g.load), min(length, max(10, 5*g.work)))
	}
	g.addNote("incident: %s (member %d, at %.0f s)", incident, member, at)
}
