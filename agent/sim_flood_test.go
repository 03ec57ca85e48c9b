//go:build long

package agent

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
)

// floodedSite is a pool of workers on two cores, behind one agent or behind a front and a member.
// Like PHP, it finishes a request whose client has left. Its long polls need no worker.
type floodedSite struct {
	workers       int
	waste         float64 // the share of a core that each busy worker beyond the cores costs
	page, search  float64 // seconds of a core
	pollTime      time.Duration
	hasFront      bool
	declaresPolls bool

	*simCluster
	seed              uint64
	entry             *simHost
	clients, requests atomic.Int64

	mu     sync.Mutex
	random *rand.Rand
	jobs   []*poolJob
}

type poolJob struct {
	left float64
	done chan struct{}
}

const poolCores = 2

func (s *floodedSite) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	work := s.page
	switch r.URL.Path {
	case "/poll":
		pace.Sleep(r.Context(), s.pollTime)
		return
	case "/app.js":
		return
	case "/stuck":
		<-r.Context().Done()
		return
	case "/search", "/filter":
		work = s.search
	}
	s.mu.Lock()
	job := &poolJob{work * math.Exp(0.2*s.random.NormFloat64()), make(chan struct{})}
	s.jobs = append(s.jobs, job)
	s.mu.Unlock()
	select {
	case <-job.done:
	case <-s.ctx.Done():
	}
}

func (s *floodedSite) compute(period time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	running := s.jobs[:min(len(s.jobs), s.workers)]
	n := float64(max(len(running), poolCores))
	for _, job := range running {
		job.left -= period.Seconds() * poolCores / n / (1 + s.waste*(n-poolCores)/poolCores)
		if job.left <= 0 {
			close(job.done)
		}
	}
	s.jobs = slices.DeleteFunc(s.jobs, func(job *poolJob) bool { return job.left <= 0 })
}

func (s *floodedSite) start(c *simCluster, seed uint64) {
	const step = 20 * time.Millisecond
	s.simCluster, s.seed, s.random = c, seed, rand.New(rand.NewPCG(seed, 1))
	c.repeat(step, func() { s.compute(step) })
	s.entry = c.addHost("www1")
	s.entry.settings = s.entry.serve(s.ServeHTTP)
	if s.hasFront {
		s.entry.start()
		s.entry = c.addHost("lb1")
	}
	s.entry.settings = routeToWeb + s.entry.settings
	if s.declaresPolls {
		s.entry.settings += "\n[[route]]\npath = '/poll'\nlong_poll = true\n"
	}
	s.entry.start()
	time.Sleep(3 * time.Second)
}

// floodClient describes requests that each come from a new address.
type floodClient struct {
	target    string // gets a new number appended
	accept    string
	isVisitor bool // it has a cookie and a Referer
	patience  time.Duration
}

var floodVisitor = floodClient{"/item/", browserAccept, true, 10 * time.Second}

func (s *floodedSite) request(f floodClient) (ok bool) {
	client := s.newStranger()
	defer client.CloseIdleConnections()
	return s.send(client, f)
}

func (s *floodedSite) newStranger() *simClient {
	n := s.clients.Add(1)
	return s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{100, byte(n), byte(n >> 8), 1})))
}

func (s *floodedSite) send(client *simClient, f floodClient) (ok bool) {
	n := s.requests.Add(1)
	client.Timeout = f.patience
	req, _ := http.NewRequestWithContext(s.ctx, http.MethodGet, fmt.Sprint("http://", s.entry.addr, f.target, n), nil)
	req.Host = "www.example"
	req.Header.Set("Accept", f.accept)
	if f.isVisitor {
		req.Header.Set("Cookie", "s=1")
		req.Header.Set("Referer", "http://www.example/")
	}
	res, err := client.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	_, err = io.Copy(io.Discard, res.Body)
	return err == nil && res.StatusCode == http.StatusOK
}

// arrive starts burst clients at once, and then so many per second.
func (s *floodedSite) arrive(f floodClient, burst int, rate float64) *crowdResults {
	results, random := new(crowdResults), rand.New(rand.NewPCG(s.seed, math.Float64bits(rate)))
	s.tasks.Go(func() {
		for n := 0; n < burst || pace.Sleep(s.ctx, exponential(random, time.Duration(float64(time.Second)/rate))); n++ {
			s.tasks.Go(func() { results.add(s.request(f)) })
		}
	})
	return results
}

// startPolls starts n clients of long polls. A poll fails if it waits 20 s to reach the application.
func (s *floodedSite) startPolls(n int, gap time.Duration) *crowdResults {
	results := new(crowdResults)
	for i := range n {
		s.tasks.Go(func() {
			for pause := time.Duration(i) * gap; pace.Sleep(s.ctx, pause); pause = 50 * time.Millisecond {
				results.add(s.request(floodClient{"/poll?since=", "*/*", true, s.pollTime + 20*time.Second}))
			}
		})
	}
	return results
}

// crawlFromKnownAddresses starts n clients that load scripts, and then keep searching.
func (s *floodedSite) crawlFromKnownAddresses(n int) {
	for i := range n {
		s.tasks.Go(func() {
			client := s.newStranger()
			defer client.CloseIdleConnections()
			for range 2 {
				s.send(client, floodClient{"/app.js?v=", "*/*", true, floodVisitor.patience})
			}
			for pause := time.Duration(i) * 300 * time.Millisecond; pace.Sleep(s.ctx, pause); pause = 50 * time.Millisecond {
				s.send(client, floodClient{"/search?q=", "*/*", true, 30 * time.Second})
			}
		})
	}
}

func (r *crowdResults) add(ok bool) {
	if ok {
		r.served.Add(1)
	} else {
		r.failed.Add(1)
	}
}

// measure returns the share of each crowd's requests that fail in the next period.
func measure(period time.Duration, crowds ...*crowdResults) (failed []float64) {
	for _, c := range crowds {
		c.served.Store(0)
		c.failed.Store(0)
	}
	time.Sleep(period)
	for _, c := range crowds {
		failed = append(failed, float64(c.failed.Load())/float64(max(c.failed.Load()+c.served.Load(), 1)))
	}
	return failed
}

// forFloodedSites runs generated sites with visitors that need three tenths of the cores. Each trial
// returns failed shares, whose means must not exceed the limits.
func forFloodedSites(t *testing.T, limits []float64, change func(*floodedSite, *rand.Rand),
	trial func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64,
) {
	lab.Long(t)
	const sites = 24
	means := make([]float64, len(limits))
	for seed := range uint64(sites) {
		random := rand.New(rand.NewPCG(seed, 39))
		s := &floodedSite{
			workers: pickOne(random, 5, 10, 20), page: pickOne(random, 0.1, 0.2, 0.4),
			search: pickOne(random, 0.5, 1, 1.5, 2), pollTime: 25 * time.Second, hasFront: seed%2 == 1,
		}
		if change != nil {
			change(s, random)
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, func(c *simCluster) {
				s.start(c, seed)
				visitors := s.arrive(floodVisitor, 0, 0.3*poolCores/s.page)
				time.Sleep(40 * time.Second)
				failed := trial(s, random, visitors)
				t.Logf("%d workers, pages of %v s, searches of %v s, polls of %v: failed %.2f", s.workers, s.page, s.search, s.pollTime, failed)
				for i, share := range failed {
					means[i] += share / sites
				}
			})
		})
	}
	t.Logf("means: %.3f", means)
	for i, limit := range limits {
		if means[i] > limit {
			t.Errorf("the failed shares are %.3f, want at most %v", means, limits)
		}
	}
}

//ci:slow
func TestCrawlerOnAQuietPathIsNoLongPoll(t *testing.T) {
	forFloodedSites(t, []float64{0.2, 0.05}, nil, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		s.arrive(floodClient{"/search?q=", "*/*", false, 30 * time.Second}, pickOne(random, 0, 12, 30), pickOne(random, 1.5, 3)*poolCores/s.search)
		failed := append(measure(time.Minute, visitors), measure(time.Minute, visitors)...)
		s.entry.wantFinding("overload", "come from many new addresses")
		return failed
	})
}

//ci:slow
func TestThrashingApplicationCatchesUp(t *testing.T) {
	thrash := func(s *floodedSite, random *rand.Rand) {
		s.workers, s.waste, s.page = 100, pickOne(random, 0.1, 0.2, 0.3), pickOne(random, 0.3, 0.5)
	}
	forFloodedSites(t, []float64{0.1}, thrash, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		s.arrive(floodClient{"/item/", browserAccept, false, 10 * time.Second}, pickOne(random, 0, 15, 30), pickOne(random, 2.0, 5)*poolCores/s.page)
		time.Sleep(2 * time.Minute)
		return measure(time.Minute, visitors)
	})
}

// Undeclared polls may wait, but must not harm the pages.
//
//ci:slow
func TestLongPollsThatBeginInAnOverload(t *testing.T) {
	declare := func(s *floodedSite, random *rand.Rand) { s.declaresPolls = random.IntN(2) == 0 }
	forFloodedSites(t, []float64{0.05, 0, 0.05, 0}, declare, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		s.arrive(floodClient{"/item/", browserAccept, false, 10 * time.Second}, 0, 2*poolCores/s.page)
		time.Sleep(pickOne(random, 0, 5*time.Second, 30*time.Second))
		polls := s.startPolls(pickOne(random, 10, 30, 100), pickOne(random, 0, 300*time.Millisecond))
		if !s.declaresPolls {
			polls = new(crowdResults)
		}
		return append(measure(time.Minute, visitors, polls), measure(time.Minute, visitors, polls)...)
	})
}

//ci:slow
func TestStatusSaysHowToDeclareWaitingPolls(t *testing.T) {
	lab.Long(t)
	for _, hasFront := range []bool{false, true} {
		for _, pollsFirst := range []time.Duration{0, time.Minute} {
			simulate(t, 1, func(c *simCluster) {
				s := &floodedSite{workers: 10, page: 0.2, pollTime: 25 * time.Second, hasFront: hasFront}
				s.start(c, 1)
				s.arrive(floodVisitor, 0, 3)
				time.Sleep(40 * time.Second)
				s.startPolls(15, 0)
				time.Sleep(pollsFirst)
				s.arrive(floodClient{"/item/", browserAccept, false, 10 * time.Second}, 0, 20)
				time.Sleep(20 * time.Second)
				s.startPolls(100, 0)
				time.Sleep(40 * time.Second)
				s.entry.wantFinding("overload", `path_regex = '^/poll$' and long_poll = true`)
			})
		}
	}
}

// Whether the polls are declared or not, they must not hide the crawler.
//
//ci:slow
func TestLongPollsThatBeginBesideACrawlerOnAQuietPath(t *testing.T) {
	drawPolls := func(s *floodedSite, random *rand.Rand) {
		s.pollTime, s.declaresPolls = pickOne(random, 6*time.Second, 8*time.Second, 25*time.Second), random.IntN(2) == 0
	}
	forFloodedSites(t, []float64{0.03, 0, 0.01, 0}, drawPolls, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		s.arrive(floodClient{"/search?q=", "*/*", false, 30 * time.Second}, 0, pickOne(random, 2.0, 4)*poolCores/s.search)
		time.Sleep(pickOne(random, 5*time.Second, 20*time.Second, time.Minute))
		polls := s.startPolls(pickOne(random, 10, 30, 100), pickOne(random, 0, 400*time.Millisecond))
		if !s.declaresPolls {
			polls = new(crowdResults)
		}
		return append(measure(time.Minute, visitors, polls), measure(time.Minute, visitors, polls)...)
	})
}

// A crawler copies the headers of visitors, and later turns to a second path as well.
//
//ci:slow
func TestCrawlerOnASecondQuietPathIsNoLongPoll(t *testing.T) {
	forFloodedSites(t, []float64{0.1, 0.05}, nil, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		rate := pickOne(random, 2.0, 4) * poolCores / s.search
		s.arrive(floodClient{"/search?q=", "*/*", true, 30 * time.Second}, 0, rate)
		time.Sleep(pickOne(random, 5*time.Second, 20*time.Second, time.Minute))
		s.arrive(floodClient{"/filter?q=", "*/*", true, 30 * time.Second}, pickOne(random, 0, 30), 0.9*rate)
		return append(measure(time.Minute, visitors), measure(time.Minute, visitors)...)
	})
}

// A crawler copies the headers of visitors, and its addresses come often enough to be known.
//
//ci:slow
func TestCrawlerWithKnownAddressesIsNoLongPoll(t *testing.T) {
	slowSearch := func(s *floodedSite, random *rand.Rand) { s.search = pickOne(random, 2.0, 3) }
	t.Run("alone", func(t *testing.T) {
		forFloodedSites(t, []float64{0.02}, slowSearch, func(s *floodedSite, _ *rand.Rand, visitors *crowdResults) []float64 {
			s.crawlFromKnownAddresses(40)
			time.Sleep(90 * time.Second)
			return measure(time.Minute, visitors)
		})
	})
	t.Run("after another crawler", func(t *testing.T) {
		forFloodedSites(t, []float64{0.1}, slowSearch, func(s *floodedSite, _ *rand.Rand, visitors *crowdResults) []float64 {
			s.arrive(floodClient{"/filter?q=", "*/*", false, 30 * time.Second}, 0, 2*poolCores/s.search)
			time.Sleep(30 * time.Second)
			s.crawlFromKnownAddresses(40)
			time.Sleep(2 * time.Minute)
			return measure(time.Minute, visitors)
		})
	})
	t.Run("beside declared polls", func(t *testing.T) {
		declare := func(s *floodedSite, random *rand.Rand) {
			slowSearch(s, random)
			s.declaresPolls = true
		}
		forFloodedSites(t, []float64{0, 0.02, 0, 0}, declare, func(s *floodedSite, _ *rand.Rand, visitors *crowdResults) []float64 {
			polls := s.startPolls(30, 400*time.Millisecond)
			time.Sleep(30 * time.Second)
			s.crawlFromKnownAddresses(40)
			failed := measure(90*time.Second, polls)
			return append(failed, measure(time.Minute, visitors, polls, s.startPolls(30, 0))...)
		})
	})
}

//ci:slow
func TestNewLongPollsDelayNobody(t *testing.T) {
	forFloodedSites(t, []float64{0, 0}, nil, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		s.arrive(floodVisitor, 0, pickOne(random, 0.01, 0.5)*poolCores/s.page)
		time.Sleep(10 * time.Second)
		return measure(90*time.Second, visitors, s.startPolls(pickOne(random, 10, 100, 300), pickOne(random, 0, 100*time.Millisecond)))
	})
}

// The visitors of one page give up, but their requests take nothing from the others.
//
//ci:slow
func TestOneHangingPageHoldsUpNoOther(t *testing.T) {
	forFloodedSites(t, []float64{0.2}, nil, func(s *floodedSite, random *rand.Rand, visitors *crowdResults) []float64 {
		s.arrive(floodClient{"/stuck?id=", browserAccept, true, 10 * time.Second}, 0, pickOne(random, 0.5, 2, 10))
		return measure(2*time.Minute, visitors)
	})
}
