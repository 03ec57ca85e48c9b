//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

// simCrawl describes a crawl that overloads a site during a deployment.
type simCrawl struct {
	patience time.Duration
	isLate   bool // it begins with the command, and not before the deployment
}

// simulateCrawls runs a test, which deploys a release, in each kind of crawl.
func simulateCrawls(t *testing.T, test func(*simSite, control.Deployment)) {
	for _, hosts := range []int{1, 3} {
		for _, patience := range []time.Duration{5 * time.Second, time.Minute} {
			for _, isLate := range []bool{false, true} {
				crawl := simCrawl{patience, isLate}
				t.Run(fmt.Sprintf("%d,%v,late=%t", hosts, patience, isLate), func(t *testing.T) {
					simulateCheckedSite(t, hosts, healthPage+"check_pages = ['/page?work=400ms', '/api/']\n", func(s *simSite) {
						crawl.prepare(s)
						test(s, control.Deployment{AwaitVerdict: true, InPlace: hosts == 1})
					})
				})
			}
		}
	}
}

// prepare starts the visitors, who use a third of the workers, and the crawler, which asks for
// twice as many as there are.
func (c simCrawl) prepare(s *simSite) {
	const work = 400 * time.Millisecond
	fullLoad := work / time.Duration(cap(s.members[0].app.workers))
	send := func(v *simClient, interval time.Duration, paths ...string) {
		for _, front := range s.fronts {
			s.repeat(interval, func() {
				s.tasks.Go(func() { v.get(front, fmt.Sprintf("%s?work=%v", paths[rand.N(len(paths))], work)) })
			})
		}
	}
	send(s.visitor, 3*fullLoad, "/page", "/api/")
	time.Sleep(30 * time.Second)
	crawler := s.newClientOn(s.network.Boot(netip.MustParseAddr("198.51.100.1")))
	crawler.Timeout = c.patience
	start := sync.OnceFunc(func() { send(crawler, fullLoad/2, "/page", "/archive") })
	s.beforeInstall = func(*simHost, release) { start() }
	if !c.isLate {
		start()
		time.Sleep(30 * time.Second)
	}
}

//ci:slow
func TestCrawlCondemnsNoGoodRelease(t *testing.T) {
	lab.Long(t)
	simulateCrawls(t, func(s *simSite, d control.Deployment) {
		s.must(s.wait(s.deployAll(goodRelease, d)...))
	})
}

//ci:slow
func TestCrawlHidesNoHangOfACheckedPage(t *testing.T) {
	lab.Long(t)
	simulateCrawls(t, func(s *simSite, d control.Deployment) {
		all := s.deployAll(hangingAPI, d)
		s.wantError(s.wait(all...), "is bad")
		s.wantRuns(1, all...)
	})
}
