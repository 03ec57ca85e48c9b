package admit

import (
	"fmt"
	"testing"
)

// In these scenarios, an application sleeps in a pool of workers or database connections. Its site is
// calm for 30 s, and then has trouble for a minute. Visitors leave after 10 s.

const calmSeconds, troubleSeconds = 30, 60

// usePool gives the site so many workers, on a host with two CPUs.
func (s *modelSite) usePool(workers float64) {
	s.cores, s.workers, s.pageTime, s.paths, s.options.Slots = workers, workers, 0.15, 1, 2
	s.startAgent()
}

// work returns an application whose requests take about so many seconds of a worker.
func (s *modelSite) work(seconds func() float64) func(func()) {
	return func(done func()) { s.compute(seconds()*(0.7+0.6*s.rng.Float64()), done) }
}

func always(seconds float64) func() float64 { return func() float64 { return seconds } }

func (s *modelSite) loadPages(perSecond float64, seconds func() float64) *modelClients {
	return s.arrive(modelClients{
		load: perSecond / s.capacity(), isPage: true, groups: QueueGroups{Navigation: true}, serve: s.work(seconds),
	})
}

// startSixtyCalls starts clients whose calls take 2.5 s.
func (s *modelSite) startSixtyCalls() *modelClients {
	return s.loop(60, 0.02, modelClients{path: otherPath, patience: 30, groups: QueueGroups{Kind: 1}, serve: s.work(always(2.5))})
}

// failedInTrouble returns the share that fails of the pages that begin in the next minute.
func (s *modelSite) failedInTrouble(pages *modelClients) float64 {
	s.measure(troubleSeconds, pages)
	pages.load = 0
	s.runFor(10.5)
	return pages.failedShare()
}

func TestPagesPassCostlyCalls(t *testing.T) {
	for name, crawl := range map[string]func(*modelSite){
		"sixty at once": func(s *modelSite) { s.startSixtyCalls() },
		"a steady crawler": func(s *modelSite) {
			s.arrive(modelClients{load: 6 / s.capacity(), path: otherPath, patience: 30, serve: s.work(always(2.5))})
		},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.usePool(6)
				pages := s.loadPages(5, always(0.15))
				s.runFor(calmSeconds)
				crawl(s)
				s.wantAtMost(t, "failed share of the pages", s.failedInTrouble(pages), 0.05)
				s.wantAtMost(t, "their mean time", pages.mean(), 1)
			})
		})
	}
}

// Such pages take longer than a step, so the calls could pass several before the first result.
func TestSlowPagesPassCostlyCalls(t *testing.T) {
	for _, seconds := range []float64{0.3, 0.6} {
		wantMeanAtMost(t, fmt.Sprintf("failed share of pages of %v s", seconds), 0.05, func(s *modelSite) float64 {
			s.usePool(6)
			pages := s.loadPages(4, always(seconds))
			s.runFor(calmSeconds)
			s.startSixtyCalls()
			return s.failedInTrouble(pages)
		})
	}
}

func (s *modelSite) slowFor40Seconds(seconds float64) func() float64 {
	return func() float64 {
		if s.now >= calmSeconds && s.now < calmSeconds+40 {
			return seconds
		}
		return s.pageTime
	}
}

func TestSlowDatabaseWithEnoughConnectionsLosesNoPage(t *testing.T) {
	for name, c := range map[string]struct{ seconds, onset float64 }{
		"at once": {4, 0.01}, "gradually": {4, 10}, "very slow": {6, 0.01},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.usePool(60)
				slow := s.slowFor40Seconds(c.seconds)
				pages := s.loadPages(5, func() float64 { return max(slow()*min((s.now-calmSeconds)/c.onset, 1), s.pageTime) })
				s.runFor(calmSeconds)
				wantAtMost(t, "failed share of the pages", s.failedInTrouble(pages), 0)
			})
		})
	}
}

// The workers serve three pages a second, and five arrive.
func TestSlowDatabaseThatFillsThePool(t *testing.T) {
	wantMeanAtMost(t, "failed share of the pages", 0.3, func(s *modelSite) float64 {
		s.usePool(6)
		pages := s.loadPages(5, s.slowFor40Seconds(2))
		s.runFor(calmSeconds)
		return s.failedInTrouble(pages)
	})
}

func TestStoppedApplicationSoonCatchesUp(t *testing.T) {
	wantMeanAtMost(t, "failed share of the pages", 0.4, func(s *modelSite) float64 {
		s.usePool(6)
		pages := s.loadPages(7.5, always(0.6))
		s.runFor(calmSeconds)
		s.speed = 0
		s.after(20, func() { s.speed = 1 })
		return s.failedInTrouble(pages)
	})
}

func TestCrowdAtHalfAgainTheCapacity(t *testing.T) {
	wantMeanAtMost(t, "failed share of the pages", 0.4, func(s *modelSite) float64 {
		s.usePool(6)
		pages := s.loadPages(3, always(0.6))
		s.runFor(calmSeconds)
		pages.load *= 5
		return s.failedInTrouble(pages)
	})
}

func TestHarmlessCallsAreServed(t *testing.T) {
	for _, pagesPerSecond := range []float64{0, 0.2, 5} {
		t.Run(fmt.Sprint(pagesPerSecond), func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.usePool(500)
				s.loadPages(pagesPerSecond, always(0.15))
				s.runFor(calmSeconds)
				calls := s.startSixtyCalls()
				s.measure(troubleSeconds, calls)
				s.wantAtMost(t, "share of their time in the queue", calls.queued/60/troubleSeconds, 0.04)
			})
		})
	}
}

// Slow pages give their results late, and the slowest are not awaited.
func TestHarmlessCallsPassSlowPages(t *testing.T) {
	for _, seconds := range []float64{0.5, 3} {
		wantMeanAtMost(t, fmt.Sprintf("longest wait beside pages of %v s", seconds), maxChatDelay, func(s *modelSite) float64 {
			s.usePool(500)
			s.loadPages(4, always(seconds))
			s.runFor(4 * calmSeconds)
			calls := s.startPolls(60, 3600)
			s.runFor(calmSeconds)
			return calls.maxQueued
		})
	}
}

// startChat lets three users talk for the calm time. Then 50 join at once, and three a second for
// 20 s. toJoiners is the share of the messages that go to anyone. It returns their longest delay.
func (s *modelSite) startChat(toJoiners float64) (latest *float64) {
	type user struct {
		unread []float64 // when its messages were sent
		held   func()
	}
	var users []*user
	latest = new(float64)
	deliver := func(u *user) {
		if u.held != nil && len(u.unread) > 0 {
			*latest = max(*latest, s.now-u.unread[0])
			s.after(0.002, u.held)
			u.unread, u.held = nil, nil
		}
	}
	join := func() {
		u := new(user)
		users = append(users, u)
		s.loop(1, 0.02, modelClients{path: otherPath + 1, patience: 60, serve: func(done func()) {
			u.held = done
			deliver(u)
		}})
	}
	for range 3 {
		join()
	}
	s.arrive(modelClients{load: 4 / s.capacity(), isWrite: true, serve: func(done func()) {
		to := users[s.rng.IntN(3)]
		if s.rng.Float64() < toJoiners {
			to = users[s.rng.IntN(len(users))]
		}
		to.unread = append(to.unread, s.now)
		deliver(to)
		s.after(0.001+0.002*s.rng.Float64(), done)
	}})
	s.runFor(calmSeconds)
	for i := range 110 {
		s.after(float64(max(i-50, 0))/3, join)
	}
	return latest
}

func TestCrowdJoinsAChat(t *testing.T) {
	for _, toJoiners := range []float64{0, 0.5} {
		t.Run(fmt.Sprint(toJoiners), func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.usePool(6)
				latest := s.startChat(toJoiners)
				s.runFor(troubleSeconds)
				s.wantAtMost(t, "the latest message", *latest, maxChatDelay)
			})
		})
	}
}

// An API has no pages, and its calls take 3 s. One tenant opens far more than it has workers.
func TestVisitorsPassATenantAtASlowAPI(t *testing.T) {
	wantMeanAtMost(t, "failed share of the visitors' calls", 0.05, func(s *modelSite) float64 {
		s.usePool(6)
		visitors := s.arrive(modelClients{load: 0.5 / s.capacity(), path: otherPath, patience: 20, serve: s.work(always(3))})
		s.runFor(300)
		s.loop(60, 1, modelClients{path: otherPath, patience: 120, groups: QueueGroups{Network: 1}, serve: s.work(always(3))})
		s.runFor(120)
		s.measure(300, visitors)
		return visitors.failedShare()
	})
}

// A tenant's calls fill the workers while no page comes, so they look slow from the start.
func TestPagesReturnBesideATenant(t *testing.T) {
	wantMeanAtMost(t, "failed share of the pages", 0.05, func(s *modelSite) float64 {
		s.usePool(2)
		pages := s.arrive(modelClients{load: 1 / s.capacity(), patience: 4, serve: s.work(always(0.2))})
		s.runFor(calmSeconds)
		pages.load = 0
		s.loop(60, 3, modelClients{path: otherPath, patience: 60, isWrite: true, serve: s.work(always(0.4))})
		s.runFor(troubleSeconds)
		pages.load = 1 / s.capacity()
		return s.failedInTrouble(pages)
	})
}

// The pages of a busy site often wait for each other.
func TestPollsBeginOnABusySite(t *testing.T) {
	forSites(t, func(t *testing.T, s *modelSite) {
		s.options.Slots = s.cores
		s.startAgent()
		s.arrive(modelClients{load: 0.8, isPage: true})
		s.runFor(120)
		polls := s.startPolls(100, 3600)
		s.runFor(troubleSeconds)
		s.wantAtMost(t, "mean wait of a poll", polls.queued/100, maxChatDelay)
	})
}

// The chat may wait, but its messages must not excuse the crawler, nor its polls displace the pages.
func TestPagesPassACrawlerBesideAChat(t *testing.T) {
	wantMeanAtMost(t, "failed share of the pages", 0.05, func(s *modelSite) float64 {
		s.usePool(6)
		pages := s.loadPages(5, always(0.15))
		s.startChat(0.5)
		s.startSixtyCalls()
		return s.failedInTrouble(pages)
	})
}
