//go:build long

package agent

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
)

// polledSite is one host whose application serves pages with a few workers, and holds long polls
// without one.
type polledSite struct {
	workers   int
	pageTime  time.Duration
	load      float64 // of the visitors, relative to the capacity
	polls     int
	pollLimit time.Duration // after which a poll ends without an event
	eventGap  time.Duration // the mean time until an event ends a poll
	pollGap   time.Duration // between the first polls of two clients
	calm      time.Duration // before the crawl
}

func drawPolledSite(random *rand.Rand) polledSite {
	return polledSite{
		workers:   pickOne(random, 2, 4, 8),
		pageTime:  pickOne(random, 300*time.Millisecond, 900*time.Millisecond),
		load:      pickOne(random, 0.1, 0.3, 0.6),
		polls:     pickOne(random, 6, 30, 30, 100),
		pollLimit: pickOne(random, 20*time.Second, 25*time.Second, 50*time.Second),
		eventGap:  pickOne(random, 3*time.Second, 10*time.Second, time.Hour, time.Hour),
		pollGap:   pickOne(random, 0, 700*time.Millisecond),
		calm:      pickOne(random, 40*time.Second, 3*time.Minute),
	}
}

func exponential(random *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(random.ExpFloat64() * float64(mean))
}

// crawl returns how many of the visitors' pages fail in the first 90 s of a crawl.
func (s polledSite) crawl(c *simCluster, seed uint64) (failed, all int64) {
	const patience, crawlerLoad = 10 * time.Second, 2.0
	h := c.addHost("www1")
	workers := make(chan struct{}, s.workers)
	var requests atomic.Uint64
	h.settings = routeToWeb + h.serve(func(_ http.ResponseWriter, r *http.Request) {
		if wait, err := time.ParseDuration(r.FormValue("wait")); err == nil {
			pace.Sleep(c.ctx, wait)
			return
		}
		random := rand.New(rand.NewPCG(seed, requests.Add(1)))
		workers <- struct{}{}
		pace.Sleep(c.ctx, time.Duration(float64(s.pageTime)*math.Exp(0.3*random.NormFloat64())))
		<-workers
	})
	h.start()
	time.Sleep(3 * time.Second)

	var clients atomic.Int64
	newClient := func() *simClient {
		n := clients.Add(1)
		return c.newClientOn(c.network.Boot(netip.AddrFrom4([4]byte{100, byte(n), byte(n >> 8), 1})))
	}
	arrive := func(load float64, visit func(*simClient)) {
		random := rand.New(rand.NewPCG(seed, math.Float64bits(load)))
		c.tasks.Go(func() {
			for pace.Sleep(c.ctx, exponential(random, time.Duration(float64(s.pageTime)/load/float64(s.workers)))) {
				client := newClient()
				c.tasks.Go(func() {
					defer client.CloseIdleConnections()
					visit(client)
				})
			}
		})
	}
	for i := range s.polls {
		client, random := newClient(), rand.New(rand.NewPCG(uint64(i), seed))
		c.tasks.Go(func() {
			for pause := time.Duration(i) * s.pollGap; pace.Sleep(c.ctx, pause); pause = 50 * time.Millisecond {
				client.get(h, fmt.Sprintf("/poll?wait=%dms", min(exponential(random, s.eventGap), s.pollLimit).Milliseconds()))
			}
		})
	}
	var failures, pages atomic.Int64
	arrive(s.load, func(v *simClient) {
		v.Timeout = patience
		if ok, _ := v.navigate(h, true); !ok {
			failures.Add(1)
		}
		pages.Add(1)
	})
	time.Sleep(s.calm)
	pages.Store(0)
	arrive(crawlerLoad, func(v *simClient) { v.navigate(h, false) })
	time.Sleep(90 * time.Second)
	return failures.Load(), pages.Load()
}

// The proxy takes some of these polls for streams, and leaves the others to the meter.
//
//ci:slow
func TestVisitorsPassACrawlerBesideLongPolls(t *testing.T) {
	lab.Long(t)
	const sites, maxFailedShare = 16, 0.05
	var failed, all int64
	for seed := range uint64(sites) {
		s := drawPolledSite(rand.New(rand.NewPCG(seed, 21)))
		simulate(t, seed, func(c *simCluster) {
			f, n := s.crawl(c, seed)
			t.Logf("site %d: %d of %d pages failed", seed, f, n)
			failed, all = failed+f, all+n
		})
	}
	if float64(failed) > maxFailedShare*float64(all) {
		t.Errorf("%d of %d pages failed", failed, all)
	}
}
