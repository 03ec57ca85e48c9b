package admit

import (
	"cmp"
	"fmt"
	"testing"
)

const otherPath = 1 << 20

// maxChatDelay is how many seconds an undeclared poll may wait on a healthy site.
const maxChatDelay = 3

// startCrawler starts a crawler whose requests would take 8 s without a limit.
func (s *modelSite) startCrawler(onset float64) *modelClients {
	return s.loop(8*s.capacity(), onset, modelClients{groups: QueueGroups{Network: 1}, patience: 60})
}

// checkVisitorsAreServed measures a site that has a crawler.
func (s *modelSite) checkVisitorsAreServed(t *testing.T, seconds float64, visitors, crawler *modelClients) {
	t.Helper()
	s.measure(seconds, visitors, crawler)
	s.wantAtMost(t, "failed share of the visitors", visitors.failedShare(), 0.02)
	s.wantAtMost(t, "visitors' time in pages", visitors.mean()/s.pageTime, 6)
	s.wantAtMost(t, "unused capacity", 1-(visitors.served+crawler.served)/seconds/s.capacity(), 0.12)
}

//ci:slow
func TestLimitHoldsForHours(t *testing.T) {
	periods := 1 // of ten minutes
	if isFullSuite() {
		periods = 12
	}
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.3})
		s.runFor(60)
		crawler := s.startCrawler([]float64{0.01, 10, 600}[s.rng.IntN(3)])
		s.runFor(600)
		for range periods {
			s.meter.Configure(s.options, at(s.now)) // a reload
			s.checkVisitorsAreServed(t, 600, visitors, crawler)
		}
		s.wantAtMost(t, "learned capacity", s.meter.slots, 2*s.cores)
	})
}

//ci:slow
func TestSuddenCrawlerIsLimitedSoon(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.3})
		s.runFor(40)
		crawler := s.startCrawler(0.01)
		crawler.path = otherPath * s.rng.Uint64N(2)
		s.runFor(25)
		s.checkVisitorsAreServed(t, 120, visitors, crawler)
	})
}

// An origin that swaps gets slower with each request, so the limit must begin before it responds.
//
//ci:slow
func TestOnsetOfAFlood(t *testing.T) {
	for name, waste := range map[string]float64{"steady origin": 0, "thrashing origin": 0.2} {
		t.Run(name, func(t *testing.T) {
			wantMeanAtMost(t, "failed share of the visitors", 0.07, func(s *modelSite) float64 {
				s.waste = waste
				visitors := s.arrive(modelClients{load: 0.3})
				s.runFor(60)
				s.arrive(modelClients{load: []float64{1, 2, 5}[s.rng.IntN(3)], groups: QueueGroups{Kind: 1}})
				s.measure(60, visitors)
				return visitors.failedShare()
			})
		})
	}
}

// The flood times out, but the origin still works on it while the first limit is being tried.
//
//ci:slow
func TestOrphanedRequestsDoNotRefuteALimit(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		s.workers = s.cores
		s.arrive(modelClients{load: 0.3})
		s.runFor(60)
		s.loop(20*s.capacity(), 0.01, modelClients{groups: QueueGroups{Network: 1}, patience: 15})
		highest := 0
		for range 60 {
			s.runFor(1)
			highest = max(highest, s.meter.limiter.limit)
		}
		s.wantAtMost(t, "highest limit", float64(highest), 4*float64(s.meter.limiter.base))
	})
}

// The site's pages are quick until a crawler finds costly ones with the same path. The long gaps
// between their responses must not pass for silence, which doubles the limit.
func TestCrawlOfCostlyPagesKeepsTheLimitLow(t *testing.T) {
	const sites, workers, costlySeconds = 32, 4, 2
	var peaks moments
	for seed := range uint64(sites) {
		s := newModelSite(seed)
		s.cores, s.workers, s.pageTime, s.paths, s.options.Slots = workers, workers, 0.03, 1, 2
		s.startAgent()
		s.arrive(modelClients{load: 0.01, isPage: true, patience: 45})
		s.runFor(120)
		s.arrive(modelClients{
			load: 2 * s.pageTime / costlySeconds, patience: 45, groups: QueueGroups{Network: 1},
			serve: func(done func()) { s.compute(costlySeconds, done) },
		})
		s.measure(180)
		peaks.add(float64(s.peak), 1)
	}
	wantAtMost(t, "mean peak of the requests at the origin", peaks.mean(), 40)
}

// A crawler opens all its requests before the first of them ends, on a host with one CPU.
func TestSuddenCrawlOfCostlyPagesIsLimited(t *testing.T) {
	const sites, cost = 16, 40
	var times moments
	for seed := range uint64(sites) {
		s := newModelSite(seed)
		s.cores, s.workers, s.pageTime, s.paths, s.options.Slots = 1, 4, 0.03, 1, 2
		s.startAgent()
		visitors := s.arrive(modelClients{load: 0.025, isPage: true, patience: 45})
		s.runFor(60)
		s.loop(35, 2, modelClients{
			isPage: true, patience: 45, groups: QueueGroups{Network: 1, Kind: 1},
			serve: func(done func()) { s.compute(cost*s.drawTime(), done) },
		})
		s.runFor(60)
		s.measure(240, visitors)
		times.add(visitors.mean()/(cost*s.pageTime), 1)
	}
	wantAtMost(t, "visitors' time in costly pages", times.mean(), 5)
}

// The responses of a quick site become as rare as in a crawl, but its origin only waits for a
// database. It must soon have the concurrency that it needs.
func TestSuddenlySlowDatabaseIsSoonUnlimited(t *testing.T) {
	const sites = 8
	var queued moments
	for seed := range uint64(sites) {
		s, slowness := newModelSite(seed), 1.0
		s.pageTime /= 10
		visitors := s.arrive(modelClients{load: 0.1, patience: 30, serve: func(done func()) {
			s.after(slowness*s.drawTime(), done)
		}})
		s.runFor(30)
		slowness, visitors.load = 40, 0.3
		s.runFor(60)
		s.measure(60, visitors)
		queued.add(visitors.queued/visitors.seconds, 1)
	}
	wantAtMost(t, "share of the time in the queue after a minute", queued.mean(), 0.1)
}

//ci:slow
func TestSecondFloodIsLimitedAtOnce(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{})
		for _, visitors.load = range []float64{0.3, 2, 0.3} {
			s.runFor(120)
		}
		s.loop(500, 0.1, modelClients{})
		s.measure(0.2)
		s.wantAtMost(t, "requests at the origin", float64(s.peak), 100)
	})
}

// The visitors make most of the requests, and the crawler causes most of the work.
//
//ci:slow
func TestManyCheapPagesPassFewCostlyOnes(t *testing.T) {
	for name, c := range map[string]struct {
		load    float64
		paths   int // of the visitors; 0 for any
		crawler modelClients
	}{
		"half of the capacity": {0.5, 0, modelClients{groups: QueueGroups{Network: 1, Kind: 1}}},
		"one popular page":     {0.25, 1, modelClients{groups: QueueGroups{Network: 1, Kind: 1}, path: otherPath}},
		"many addresses":       {0.25, 0, modelClients{groups: QueueGroups{Kind: 1}}},
	} {
		t.Run(name, func(t *testing.T) {
			var failed, times moments // single sites vary widely
			forSeveralSites(t, 3, func(_ *testing.T, s *modelSite) {
				const cost = 15
				s.pageTime, s.paths = s.pageTime/10, cmp.Or(c.paths, s.paths)
				visitors := s.arrive(modelClients{load: c.load})
				s.runFor(60)
				crawler := s.loop(6*s.capacity()/cost, 0.3, c.crawler)
				crawler.patience, crawler.serve = 60, func(done func()) { s.compute(cost*s.drawTime(), done) }
				s.runFor(120)
				s.measure(180, visitors, crawler)
				failed.add(visitors.failedShare(), 1)
				times.add(visitors.mean()/crawler.mean(), 1)
			})
			wantAtMost(t, "failed share of the visitors", failed.mean(), 0.03)
			wantAtMost(t, "visitors' time relative to the crawler's", times.mean(), 0.2)
		})
	}
}

// Visitors overload a site. A checkout costs as much as a search, but keeps its place before the
// posts. So does a search that is rare, such as a monitor's.
//
//ci:slow
func TestCostlySearchesGoLast(t *testing.T) {
	var posts, searches, checkouts, monitors moments // single sites vary widely
	forSites(t, func(_ *testing.T, s *modelSite) {
		const cost = 5
		s.paths = 1
		costly := func(load float64, path uint64, isSearch bool) *modelClients {
			serve := func(done func()) { s.compute(cost*s.drawTime(), done) }
			return s.arrive(modelClients{load: load / cost, path: path, isPage: true, isSearch: isSearch, serve: serve})
		}
		post := s.arrive(modelClients{load: 0.3, isPage: true})
		search, checkout, monitor := costly(0.15, otherPath, true), costly(0.08, otherPath+1, false), costly(0.02, otherPath+2, true)
		s.runFor(600)
		post.load, search.load = 1, 0.4/cost
		s.runFor(60)
		s.measure(600, post, search, checkout, monitor)
		posts.add(post.failedShare(), 1)
		searches.add(search.failedShare(), 1)
		checkouts.add(checkout.failedShare(), 1)
		monitors.add(monitor.failedShare(), 1)
	})
	wantAtMost(t, "failed share of the posts", posts.mean(), 0.3)
	wantAtMost(t, "failed share of the searches", searches.mean(), 0.9)
	wantAtMost(t, "failed share of the checkouts", checkouts.mean(), 0.1)
	wantAtMost(t, "failed share of the monitor", monitors.mean(), 0.1)
}

// A crawler asks for the visitors' pages, and for up to two other paths with the same workers. A
// monitor looks like the crawler, but has a path of its own.
//
//ci:slow
func TestCrawlerOnSeveralPathsGoesLast(t *testing.T) {
	for name, c := range map[string]struct {
		costs  []float64 // of the other paths, in pages
		isFile bool
	}{
		"searches":                 {costs: []float64{1}},
		"costly searches":          {costs: []float64{3}},
		"cheap and costly reports": {costs: []float64{0.3, 2}},
		"thumbnails":               {costs: []float64{1}, isFile: true},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.paths = []int{1, s.paths}[s.rng.IntN(2)]
				stranger := QueueGroups{Kind: 1, Standing: 1}
				visitors := s.arrive(modelClients{load: 0.35})
				monitor := s.arrive(modelClients{load: 0.02, path: 2 * otherPath, groups: stranger})
				var others []*modelClients
				for i, cost := range c.costs {
					other := s.arrive(modelClients{load: 0.03 / cost, path: otherPath + uint64(i), groups: stranger, patience: 30})
					other.groups.File, other.serve = c.isFile, func(done func()) { s.compute(cost*s.drawTime(), done) }
					others = append(others, other)
				}
				s.runFor(120)
				s.arrive(modelClients{load: 3, groups: stranger, patience: 30})
				s.runFor([]float64{0, 60}[s.rng.IntN(2)])
				for i, other := range others {
					other.load = 1.2 / c.costs[i]
				}
				s.runFor(60)
				s.measure(120, visitors, monitor)
				s.wantAtMost(t, "failed share of the visitors", visitors.failedShare(), 0.02)
				s.wantAtMost(t, "visitors' time in pages", visitors.mean()/s.pageTime, 6)
				if s.paths == 1 { // otherwise many of the crawler's paths are light too
					s.wantAtMost(t, "failed share of the monitor", monitor.failedShare(), 0.1)
				}
			})
		})
	}
}

// Visitors alone need most of the server. Their first pages come back from the reload page, so they
// are as much a group as the crawler's requests are.
//
//ci:slow
func TestBusySiteGivesStrangersLittle(t *testing.T) {
	wantMeanAtMost(t, "failed share of the first pages", 0.02, func(s *modelSite) float64 {
		s.paths = 1
		s.arrive(modelClients{load: 0.3, groups: QueueGroups{Navigation: true}, patience: 15})
		first := s.arrive(modelClients{load: 0.4, groups: QueueGroups{Kind: 2, Standing: 2, Navigation: true}, patience: 15})
		s.runFor(60)
		s.arrive(modelClients{load: 5, groups: QueueGroups{Kind: 1, Standing: 1, Navigation: true}, patience: 30})
		s.runFor(60)
		s.measure(120, first)
		return first.failedShare()
	})
}

// Logins flood their pool. The pages need none of its workers, and their clients look the same.
//
//ci:slow
func TestPathWithOwnWorkersPassesABacklog(t *testing.T) {
	for _, c := range []struct {
		cost        float64 // of a page, in logins
		concurrency float64 // of the pages, relative to the pool
		isLate      bool    // the pages pause while the limit begins
	}{
		{0.4, 0.2, true}, {0.4, 4, false}, {0.4, 2, true}, {1, 0.2, true}, {1, 4, false}, {3, 0.2, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			wantMeanAtMost(t, "time in the queue, in logins", 0.5, func(s *modelSite) float64 {
				s.paths = 1
				logins := s.arrive(modelClients{load: 0.3, patience: 30})
				pages := s.arrive(modelClients{load: 0.2 / c.cost, path: otherPath, serve: func(done func()) {
					s.after(c.cost*s.drawTime(), done)
				}})
				s.runFor(120)
				if c.isLate {
					pages.load = 0
					s.runFor(5)
				}
				logins.load = 3
				s.runFor(30)
				pages.load = c.concurrency / c.cost
				s.runFor(60)
				s.measure(60, pages)
				s.wantAtMost(t, "failed share", pages.failedShare(), 0.01)
				return pages.queued / pages.served / s.pageTime
			})
		})
	}
}

// The crawler's searches share their paths with cheaper pages, so the throughput drops.
//
//ci:slow
func TestCostlyCrawlerIsLimited(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.1})
		s.runFor(200)
		crawler := s.startCrawler(5)
		crawler.serve = func(done func()) { s.compute(4*s.drawTime(), done) }
		s.runFor(200)
		s.measure(900, visitors)
		s.wantAtMost(t, "failed share of the visitors", visitors.failedShare(), 0.15)
	})
}

// Pages are so much quicker than the crawler's reports that those could pass for long polls.
//
//ci:slow
func TestCrawlerOfVeryCostlyPathIsLimited(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		s.pageTime, s.workers = s.pageTime/10, 50*s.cores
		visitors := s.arrive(modelClients{load: 0.02})
		s.runFor(200)
		s.loop(25*s.cores, 20, modelClients{path: otherPath, patience: 600, groups: QueueGroups{Network: 1}, serve: func(done func()) {
			s.compute(100*s.drawTime(), done)
		}})
		s.runFor(400)
		s.measure(1800, visitors)
		s.wantAtMost(t, "visitors' time in pages", visitors.mean()/s.pageTime, 10)
	})
}

//ci:slow
func TestLimitSurvivesEvents(t *testing.T) {
	for name, event := range map[string]func(*modelSite){
		"upgrade": func(s *modelSite) {
			state := s.meter.State()
			s.startAgent()
			s.meter.Restore(state)
		},
		"restart": func(s *modelSite) {
			s.meter.Configure(MeterOptions{Slots: 1}, at(s.now)) // its queue is flushed
			s.startAgent()
			s.meter.evidence.farmIsOverloaded = true
			s.runFor(20)
		},
		"pause": func(s *modelSite) {
			s.speed = 0
			s.runFor(4)
			s.speed = 1
			s.runFor(10)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				visitors := s.arrive(modelClients{load: 0.3})
				s.runFor(60)
				crawler := s.startCrawler(5)
				s.runFor(60)
				event(s)
				s.checkVisitorsAreServed(t, 200, visitors, crawler)
			})
		})
	}
}

//ci:slow
func TestCrowdWastesNoCapacity(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.6})
		files := s.arrive(modelClients{load: 2, groups: QueueGroups{File: true}, serve: func(done func()) {
			s.after(s.drawTime()/8, done)
		}})
		s.runFor(30)
		for step := []float64{1, 0.05, 0.002}[s.rng.IntN(3)]; visitors.load < 1.5; s.runFor(1) {
			visitors.load += step
		}
		s.measure(600, visitors)
		s.wantAtMost(t, "unused capacity", 1-visitors.served/600/s.capacity(), 0.12)
		s.wantAtMost(t, "files' time in the queue", files.queued, 0)
		s.wantAtMost(t, "learned capacity", s.meter.slots, 2*s.cores)
		visitors.load = 0.5
		s.runFor(15)
		s.measure(200, visitors)
		s.wantAtMost(t, "failed share in the recovery", visitors.failedShare(), 0.01)
	})
}

// The agent knows neither the usual load nor, with few responses, the usual times.
//
//ci:slow
func TestCrawlerOnAQuietSite(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		s.paths = 1
		visitors := s.arrive(modelClients{load: 0.01})
		s.runFor(10 / visitors.load / s.capacity())
		visitors.load = 0.1
		s.loop(20*s.capacity(), 10, modelClients{groups: QueueGroups{Network: 1}, patience: 60})
		s.runFor(40)
		s.measure(120, visitors)
		s.wantAtMost(t, "failed share of the visitors", visitors.failedShare(), 0.05)
	})
}

// Without a limit, the origin would take minutes to work off the requests whose clients have left.
//
//ci:slow
func TestUsualLoadAfterALongStall(t *testing.T) {
	wantMeanAtMost(t, "failed share", 0.3, func(s *modelSite) float64 {
		visitors := s.arrive(modelClients{load: 0.8})
		s.runFor(60)
		s.speed = 0
		s.runFor(60)
		s.speed = 1
		s.measure(300, visitors)
		return visitors.failedShare()
	})
}

//ci:slow
func TestStalledOriginCollectsFewRequests(t *testing.T) {
	wantMeanAtMost(t, "share that reaches the origin", 0.4, func(s *modelSite) float64 {
		visitors := s.arrive(modelClients{load: 0.5})
		s.runFor(60)
		s.speed = 0
		s.measure(180, visitors)
		return float64(s.peak) / visitors.failed
	})
}

// A page cache needs no database, so the limit must keep rising for its hits.
//
//ci:slow
func TestCacheHitsPassALongStall(t *testing.T) {
	wantMeanAtMost(t, "failed share", 0.35, func(s *modelSite) float64 {
		s.arrive(modelClients{load: 0.4})
		hits := s.arrive(modelClients{load: 0.2, serve: func(done func()) { s.after(0.001*s.drawTime(), done) }})
		s.runFor(60)
		s.speed = 0
		s.measure(180, hits)
		return hits.failedShare()
	})
}

// After the stall, the origin has a long backlog of requests whose clients have left.
//
//ci:slow
func TestCrowdAfterALongStall(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.6})
		s.runFor(60)
		s.speed = 0
		s.runFor(60)
		s.speed, visitors.load = 1, 1.5
		s.runFor(120)
		s.measure(300, visitors)
		s.wantAtMost(t, "unused capacity", 1-visitors.served/300/s.capacity(), 0.2)
	})
}

//ci:slow
func TestCrawlerWithManyAddressesGoesLast(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.3})
		s.runFor(60)
		crawler := s.arrive(modelClients{load: 2, groups: QueueGroups{Kind: 1}, patience: 30})
		s.runFor(20)
		s.checkVisitorsAreServed(t, 600, visitors, crawler)
	})
}

//ci:slow
func TestShortBacklogDoesNotDelayCacheHits(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		s.paths = 1
		misses := s.arrive(modelClients{load: 0.4, patience: 120})
		hits := s.arrive(modelClients{load: 1, serve: func(done func()) { s.after(0.001, done) }})
		s.runFor(60)
		s.measure(0, hits)
		misses.load = 2
		s.runFor(4)
		misses.load = 0.4
		s.runFor(60)
		s.wantAtMost(t, "longest wait", hits.maxQueued, 0)
		s.startCrawler(1)
		s.runFor(120)
		s.measure(120, misses)
		s.wantAtMost(t, "with a crawler, visitors' time in pages", misses.mean()/s.pageTime, 10)
	})
}

// An origin that only waits for others stalls just after the agent has started, and recovers while
// the first limit is tried.
func TestStallAtTheStartLeavesNoLongLimit(t *testing.T) {
	for _, stallEnd := range []float64{3, 4, 5, 6, 7, 8} {
		s := newModelSite(0)
		s.cores, s.pageTime, s.paths, s.options.Slots = 2, 0.3, 1, 2
		s.startAgent()
		visitors := s.arrive(modelClients{load: 2, patience: 60, serve: func(done func()) {
			seconds := s.pageTime
			if s.now > 0.5 && s.now < stallEnd {
				seconds *= 8
			}
			s.after(seconds, done)
		}})
		s.runFor(stallEnd + 25)
		s.measure(10, visitors)
		wantAtMost(t, fmt.Sprintf("longest wait after a stall of %v s", stallEnd), visitors.maxQueued, 0)
	}
}

// The origin only waits for its database, so any time in the queue is lost.
//
//ci:slow
func TestSlowDatabaseIsNotHarmed(t *testing.T) {
	for name, rise := range map[string]float64{"alone": 1, "with more traffic": 3} {
		t.Run(name, func(t *testing.T) {
			var queued moments
			forSites(t, func(t *testing.T, s *modelSite) {
				slowness := 1.0
				visitors := s.arrive(modelClients{load: 0.6, patience: 120, serve: func(done func()) {
					s.after(slowness*s.drawTime(), done)
				}})
				s.runFor(60)
				slowness, visitors.load = 9/rise, rise*visitors.load
				s.measure(900, visitors)
				queued.add(visitors.queued/visitors.seconds, 1)
				s.wantAtMost(t, "longest wait in response times", visitors.maxQueued/slowness/s.pageTime, 6)
			})
			wantAtMost(t, "share of the time in the queue", queued.mean(), 0.07)
		})
	}
}

//ci:slow
func TestShortLongPollsWaitBriefly(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		visitors := s.arrive(modelClients{load: 0.3})
		s.runFor(60)
		polls := s.loop(100, []float64{1, 300}[s.rng.IntN(2)], modelClients{path: otherPath, serve: func(done func()) {
			s.after(min(2*s.rng.ExpFloat64(), 4), done)
		}})
		s.measure(400, visitors)
		s.wantAtMost(t, "longest wait of a poll", polls.maxQueued, maxChatDelay)
		s.wantAtMost(t, "longest wait of a visitor", visitors.maxQueued, 0)
	})
}

// The first poll returns early, so the others look slowed down by the crowd.
//
//ci:slow
func TestCrowdOfNewLongPollsWaitsBriefly(t *testing.T) {
	for name, c := range map[string]struct {
		first float64 // seconds
		wait  func(*modelSite) float64
	}{
		"ending at random":    {0.5, func(s *modelSite) float64 { return min(10*s.rng.ExpFloat64(), 30) }},
		"ending by a timeout": {0.06, func(*modelSite) float64 { return 25 }},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				visitors := s.arrive(modelClients{load: 0.3})
				s.runFor(60)
				first := c.first
				polls := s.loop(20*s.cores, 3, modelClients{path: otherPath, patience: 60, serve: func(done func()) {
					s.after(cmp.Or(first, c.wait(s)), done)
					first = 0
				}})
				s.measure(120, visitors)
				s.wantAtMost(t, "longest wait of a poll", polls.maxQueued, maxChatDelay)
				s.wantAtMost(t, "longest wait of a visitor", visitors.maxQueued, 0)
			})
		})
	}
}

// Each message ends the poll of its sender and of its recipient, so polls take longer with each
// user, as pages do at a saturated origin.
//
//ci:slow
func TestGrowingChatWaitsBriefly(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		var held []func()
		users := 2
		messages := s.arrive(modelClients{load: 0.5, path: otherPath, patience: 3600, serve: func(done func()) {
			if len(held) < users {
				held = append(held, done)
				return
			}
			i := s.rng.IntN(users)
			s.after(0.001, held[i])
			held[i] = done
		}})
		for s.runFor(60); users < 100; users++ {
			s.runFor(1)
		}
		s.runFor(300)
		s.wantAtMost(t, "longest wait", messages.maxQueued, maxChatDelay)
	})
}

// The outer requests can use up the limit while their inner requests are queued.
//
//ci:slow
func TestSelfCallsDoNotDeadlock(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		inner := &modelClients{site: s, groups: QueueGroups{Network: 1, Kind: 1}, path: otherPath * s.rng.Uint64N(2)}
		visitors := s.arrive(modelClients{load: 0.5, serve: func(done func()) {
			s.after(0.005, func() { inner.request(done) })
		}})
		s.runFor(60)
		visitors.load = 1.5
		s.measure(5, visitors)
		visitors.load = 0.5
		s.runFor(120)
		s.wantAtMost(t, "failed share", visitors.failedShare(), 0.03)
	})
}

// maxUnusedCapacity is what a limit can waste, because an experiment does not detect a smaller
// gain.
const maxUnusedCapacity = 1.0 / 3

// The agent guesses the capacity from the CPUs, but the application waits or has few workers.
//
//ci:slow
func TestMisjudgedCapacity(t *testing.T) {
	for name, c := range map[string]struct{ guess, workers float64 }{"too low": {2, 16}, "too high": {8, 2}} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.options.Slots, s.cores, s.workers = c.guess, c.workers, c.workers
				s.startAgent()
				visitors := s.arrive(modelClients{load: 0.3 * min(c.guess/c.workers, 1)})
				s.runFor(60)
				crawler := s.startCrawler(5)
				s.runFor(120)
				s.measure(180, visitors, crawler)
				s.wantAtMost(t, "failed share of the visitors", visitors.failedShare(), 0.02)
				s.wantAtMost(t, "visitors' time in pages", visitors.mean()/s.pageTime, 8)
				s.wantAtMost(t, "unused capacity", 1-(visitors.served+crawler.served)/180/s.capacity(), maxUnusedCapacity)
			})
		})
	}
}

// During an overload, the application gets more or fewer workers.
//
//ci:slow
func TestLimitFollowsTheCapacity(t *testing.T) {
	for name, workers := range map[string]struct{ before, after float64 }{"up": {2, 8}, "down": {8, 2}} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.options.Slots, s.cores, s.workers = workers.before, workers.before, workers.before
				s.startAgent()
				visitors := s.arrive(modelClients{load: 0.3})
				s.runFor(60)
				crawler := s.startCrawler(5)
				s.runFor(60)
				s.cores, s.workers = workers.after, workers.after
				s.runFor(300)
				s.measure(300, visitors, crawler)
				s.wantAtMost(t, "visitors' time in pages", visitors.mean()/s.pageTime, 8)
				s.wantAtMost(t, "unused capacity", 1-(visitors.served+crawler.served)/300/s.capacity(), maxUnusedCapacity)
			})
		})
	}
}

// A slow database suspends the limit. A crawler that comes before the backlog ends needs one again.
//
//ci:slow
func TestCrawlerAfterASlowDatabase(t *testing.T) {
	for name, slowSeconds := range map[string]float64{"brief": 10, "lasting": 200} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				slowness := 0.0
				visitors := s.arrive(modelClients{load: 0.4, patience: 30, serve: func(done func()) {
					s.after(slowness*s.drawTime(), func() { s.compute(s.drawTime(), done) })
				}})
				s.runFor(60)
				slowness = 9
				s.runFor(slowSeconds)
				slowness = 0
				s.loop(20*s.capacity(), 2, modelClients{groups: QueueGroups{Network: 1}, patience: 60})
				s.runFor(30)
				s.measure(120, visitors)
				s.wantAtMost(t, "visitors' time in pages", visitors.mean()/s.pageTime, 10)
			})
		})
	}
}

// The database slows down while a limit applies, and the crawler leaves.
//
//ci:slow
func TestSlowDatabaseEndsALimit(t *testing.T) {
	wantMeanAtMost(t, "share of the time in the queue", 0.45, func(s *modelSite) float64 {
		slowness := 0.0
		visitors := s.arrive(modelClients{load: 0.6, patience: 120, serve: func(done func()) {
			s.after(slowness*s.drawTime(), func() { s.compute(s.drawTime(), done) })
		}})
		s.runFor(60)
		crawler := s.arrive(modelClients{load: 1.5, groups: QueueGroups{Network: 1}})
		s.runFor(75)
		slowness, crawler.load = 5, 0
		s.runFor(20)
		s.measure(120, visitors)
		return visitors.queued / visitors.seconds
	})
}
