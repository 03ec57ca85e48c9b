//go:build long

package agent

import (
	"math/rand/v2"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// crawlAPI returns the share of the visitors' calls that are served in the second and third minute
// of a crawl. The crawler uses many networks, and makes costly calls of the visitors' path.
func crawlAPI(c *simCluster, random *rand.Rand) float64 {
	const gap, period = 500 * time.Millisecond, 2 * time.Minute
	s := c.startSite(pickOne(random, siteLayout{members: 1, identical: true}, siteLayout{fronts: 2, members: 1}))
	visitors := s.startCrowd(crowd{30, gap, 30 * time.Second, "*/*", oneOf("/api?work=300ms")})
	time.Sleep(time.Minute)
	patience := pickOne(random, 30*time.Second, time.Minute)
	for i := range pickOne[byte](random, 40, 60) {
		crawler := c.newClientOn(c.network.Boot(netip.AddrFrom4([4]byte{100, 64 + i/2, i, 1})))
		crawler.Timeout = patience
		url := "http://" + s.fronts[int(i)%len(s.fronts)].addr.String() + "/api?work=1500ms"
		s.repeat(10*time.Millisecond, func() {
			req, _ := http.NewRequest(http.MethodGet, url, nil)
			req.Host, req.Header = "www.example", http.Header{"Referer": {"http://other.example/"}}
			if res, err := crawler.Do(req); err == nil {
				res.Body.Close()
			}
		})
	}
	time.Sleep(time.Minute)
	before := visitors.served.Load()
	time.Sleep(period)
	return float64(visitors.served.Load()-before) / float64(period/gap)
}

// The crawler's first calls leave a backlog in which everybody times out. If they passed for polls
// afterwards, nobody would be served, because the site has no page that they could make late.
//
//ci:slow
func TestCostlyCrawlerOnAnAPIIsNoLongPoll(t *testing.T) {
	lab.Long(t)
	const sites, minServedShare = 12, 0.2
	sum := 0.0
	for seed := range uint64(sites) {
		simulate(t, seed, func(c *simCluster) { sum += crawlAPI(c, rand.New(rand.NewPCG(seed, 34))) })
	}
	if sum/sites < minServedShare {
		t.Errorf("%.2f of the visitors' calls were served", sum/sites)
	}
}
