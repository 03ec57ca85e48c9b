package admit

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"backhand/gossip/node"
)

var (
	overloadSeeds = flag.Int("overload.seeds", 0, "number of generated sites in each overload test")
	firstSeed     = flag.Int("overload.first", 0, "seed of the first generated site")
)

// A site misses a bound narrowly if its figure is at most narrowFactor times as high, or at most
// narrowShare higher, as suits a share. One site in sitesPerMiss may do so, and none may miss by more.
const narrowFactor, narrowShare, sitesPerMiss = 3, 0.1, 10

// rareSites has, for some tests, the seeds of sites that need a rule which few others do.
var rareSites = map[string][]int{
	"TestCrawlerOnSeveralPathsGoesLast/costly_searches":          {1100},
	"TestCrowdOfNewLongPollsWaitsBriefly/ending_by_a_timeout":    {1039},
	"TestFloodOfSlowCallsGetsFewPlaces/within_300":               {1144, 2068, 2167},
	"TestPathWithOwnWorkersPassesABacklog/{1_4_false}":           {1052},
	"TestSlowDatabaseIsNotHarmed/alone":                          {1187},
	"TestSlowDatabaseWithEnoughConnectionsLosesNoPage/gradually": {1043, 1252, 2128},
}

func isFullSuite() bool { return os.Getenv("BACKHAND_TEST") == "all" }

// forSites runs f with generated sites. Unlike the workloads of package proxy, they have one real
// Meter and no HTTP, so they are deterministic and can run for hours.
func forSites(t *testing.T, f func(*testing.T, *modelSite)) { forSeveralSites(t, 1, f) }

// forSeveralSites is forSites with at least so many sites, for a test of their mean.
func forSeveralSites(t *testing.T, seeds int, f func(*testing.T, *modelSite)) {
	if isFullSuite() {
		seeds = max(seeds, 6)
	}
	seeds = cmp.Or(*overloadSeeds, seeds)
	var missed []int
	rare := rareSites[t.Name()]
	all := slices.Clone(rare)
	for i := range seeds {
		all = append(all, *firstSeed+i)
	}
	for _, seed := range all {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newModelSite(uint64(seed))
			f(t, s)
			if s.hasMissed && !slices.Contains(rare, seed) {
				missed = append(missed, seed)
			}
			if t.Failed() || s.hasMissed {
				t.Logf("%v cores, %v workers, guess %v, pages of %v s with sigma %v, %d paths",
					s.cores, s.workers, s.options.Slots, s.pageTime, s.sigma, s.paths)
			}
		})
	}
	if len(missed) > (seeds+sitesPerMiss/2)/sitesPerMiss {
		t.Errorf("the sites %v of %d have missed a bound narrowly", missed, seeds)
	}
}

// wantAtMost checks a figure of one of the sites of forSites.
func (s *modelSite) wantAtMost(t *testing.T, name string, got, limit float64) {
	t.Helper()
	if got > limit && got <= max(narrowFactor*limit, limit+narrowShare) {
		s.hasMissed = true
		t.Logf("%s: got %.3g, which narrowly misses %.3g", name, got, limit)
		return
	}
	wantAtMost(t, name, got, limit)
}

// wantMeanAtMost checks the mean of a figure that varies widely between sites.
func wantMeanAtMost(t *testing.T, name string, limit float64, figure func(*modelSite) float64) {
	t.Helper()
	var all moments
	forSeveralSites(t, 8, func(_ *testing.T, s *modelSite) { all.add(figure(s), 1) })
	t.Logf("%s: the mean is %.3g", name, all.mean())
	wantAtMost(t, name, all.mean(), limit)
}

// modelSite is an origin, its Meter and its clients. Workers share the cores, and finish a request
// even if its client has left.
type modelSite struct {
	rng                             *rand.Rand
	meter                           *Meter
	options                         MeterOptions
	cores, workers, pageTime, sigma float64
	paths                           int
	speed                           float64 // 0 during a pause
	waste                           float64 // the share of a core that each job beyond the cores costs

	now, progress    float64      // progress is the work done for each running job
	events           []modelEvent // latest first
	running, backlog []modelEvent // at is the progress at the end, or the work
	peak             int          // of running and backlog
	hasMissed        bool         // see wantAtMost
}

type modelEvent struct {
	at  float64
	run func()
}

func newModelSite(seed uint64) *modelSite {
	s := &modelSite{rng: rand.New(rand.NewPCG(seed, 1)), speed: 1}
	draw := func(values ...float64) float64 { return values[s.rng.IntN(len(values))] }
	s.cores, s.pageTime, s.sigma, s.paths = draw(2, 2, 4, 8), draw(0.15, 0.3, 0.5), draw(0.1, 0.5, 0.9), int(draw(1, 5, 5000))
	s.workers = s.cores * draw(1, 5, 50)
	s.options = MeterOptions{Slots: s.cores * draw(0.5, 1, 1, 2), Learn: true, Protect: true}
	s.startAgent()
	return s
}

// startAgent starts a meter that is read as often as queued requests poll it.
func (s *modelSite) startAgent() {
	m := NewMeter(s.options.Slots, at(s.now))
	m.Configure(s.options, at(s.now))
	s.meter = m
	s.repeat(func() float64 { m.WorkLoad(at(s.now)); return 0.25 })
}

func insertEvent(list []modelEvent, e modelEvent) []modelEvent {
	i, _ := slices.BinarySearchFunc(list, e, func(a, b modelEvent) int { return cmp.Compare(b.at, a.at) })
	return slices.Insert(list, i, e)
}

func (s *modelSite) after(seconds float64, run func()) {
	s.events = insertEvent(s.events, modelEvent{s.now + seconds, run})
}

// repeat calls run again after the number of seconds that it returns.
func (s *modelSite) repeat(run func() float64) { s.after(run(), func() { s.repeat(run) }) }

func (s *modelSite) runFor(seconds float64) {
	for end := s.now + seconds; s.now < end; {
		for ; len(s.backlog) > 0 && len(s.running) < int(s.workers); s.backlog = s.backlog[1:] {
			s.running = insertEvent(s.running, modelEvent{s.progress + s.backlog[0].at, s.backlog[0].run})
		}
		s.peak = max(s.peak, len(s.running)+len(s.backlog))
		speed := s.speed * s.cores / max(float64(len(s.running)), s.cores)
		speed /= 1 + s.waste*max(float64(len(s.running))-s.cores, 0)/s.cores
		list, next := &s.events, s.events[len(s.events)-1].at
		if n := len(s.running); n > 0 && speed > 0 && s.now+(s.running[n-1].at-s.progress)/speed < next {
			list, next = &s.running, s.now+(s.running[n-1].at-s.progress)/speed
		}
		s.progress, s.now = s.progress+(next-s.now)*speed, next
		e := (*list)[len(*list)-1]
		*list = (*list)[:len(*list)-1]
		e.run()
	}
}

// capacity returns the pages per second that the origin can serve.
func (s *modelSite) capacity() float64 { return s.cores / s.pageTime }

func (s *modelSite) drawTime() float64 {
	return s.pageTime * math.Exp(s.sigma*s.rng.NormFloat64()-s.sigma*s.sigma/2)
}

func (s *modelSite) compute(work float64, done func()) {
	s.backlog = append(s.backlog, modelEvent{work, done})
}

// modelClients is a group of clients. By default they come from anywhere, request pages, and give
// up after 10 s.
type modelClients struct {
	site     *modelSite
	load     float64 // arrivals relative to the site's capacity; see arrive
	path     uint64
	groups   QueueGroups
	patience float64
	isPage   bool
	isSearch bool
	isWrite  bool
	serve    func(done func()) // the origin's part
	modelResults
}

type modelResults struct{ served, failed, seconds, queued, maxQueued float64 }

func (r modelResults) mean() float64        { return r.seconds / r.served }
func (r modelResults) failedShare() float64 { return r.failed / (r.failed + r.served) }

// arrive starts clients that arrive at random.
func (s *modelSite) arrive(c modelClients) *modelClients {
	c.site = s
	s.repeat(func() float64 {
		if c.load == 0 {
			return 1
		}
		c.request(func() {})
		return s.rng.ExpFloat64() / c.load / s.capacity()
	})
	return &c
}

// loop starts n clients within so many seconds, which each send one request after the other.
func (s *modelSite) loop(n, seconds float64, c modelClients) *modelClients {
	c.site = s
	var next func()
	next = func() { c.request(func() { s.after(0.01, next) }) }
	for range int(n) {
		s.after(seconds*s.rng.Float64(), next)
	}
	return &c
}

func (c *modelClients) request(then func()) {
	s, began, ended, r := c.site, c.site.now, false, new(Metered)
	end := func(result node.Result) {
		if ended {
			return
		}
		ended = true
		if result == node.Completed {
			c.served, c.seconds = c.served+1, c.seconds+s.now-began
		} else {
			c.failed++
		}
		r.End(at(s.now), result, 0, false)
		then()
	}
	send := func() {
		c.queued, c.maxQueued = c.queued+s.now-began, max(c.maxQueued, s.now-began)
		done := func() { end(node.Completed) }
		if c.serve != nil {
			c.serve(done)
		} else {
			s.compute(s.drawTime(), done)
		}
	}
	path := cmp.Or(c.path, uint64(math.Pow(float64(s.paths), s.rng.Float64())))
	s.meter.Admit(r, at(s.now), Job{
		Class: node.Mix(path), Limit: math.Inf(1), File: c.groups.File, Page: c.isPage, Search: c.isSearch, Write: c.isWrite,
	})
	s.after(cmp.Or(c.patience, 10), func() { end(node.GaveUp) })
	if !r.Queued() {
		send()
		return
	}
	groups := c.groups
	groups.Network = cmp.Or(groups.Network, s.rng.Uint32())
	r.SetGroups(groups)
	r.OnAdmit(func() { s.after(0, send) })
}

// measure runs the site and leaves the results of only that time in the clients.
func (s *modelSite) measure(seconds float64, all ...*modelClients) {
	for _, c := range all {
		c.modelResults = modelResults{}
	}
	s.peak = 0
	s.runFor(seconds)
}

func wantAtMost(t *testing.T, name string, got, limit float64) {
	t.Helper()
	if !(got <= limit) {
		t.Errorf("%s: got %.3g, want at most %.3g", name, got, limit)
	}
}
