//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http/cookiejar"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

// TestRandomRollouts requires that the guard never delays a good release or a rollback much, also
// on sites where some page always fails. The usual time is that of a rollout without any errors.
//
//ci:costly
func TestRandomRollouts(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 2))
		l := drawLayout(seed, random)
		l.chain = pickOne(random, l.chain, l.chain, l.chain, stickyChain)
		site := rolloutSite{
			hasVersions: random.IntN(2) == 0, rate: pickOne(random, 3, 10, 20),
			brokenPage: pickOne(random, "", "/feed/", "/old", "/api/old"), brokenShare: pickOne(random, 0.02, 0.1, 0.3),
		}
		c.logf("seed %d: %+v, %+v", seed, l, site)
		s, hasErrors := c.startSite(l), new(atomic.Bool)
		site.startVisitors(s, seed, hasErrors)
		rollOut := func(r release, version string) (time.Duration, error) {
			if !site.hasVersions {
				version = ""
			}
			began := time.Now()
			err := s.wait(s.deployAll(r, control.Deployment{Version: version, AwaitVerdict: true})...)
			return time.Since(began), err
		}
		usual, err := rollOut(goodRelease, "v1")
		s.must(err)
		wantPrompt := func(name, version string) {
			if took, err := rollOut(goodRelease, version); err != nil || took > 2*usual {
				s.errorf("the %s ends after %v with the error %v; the usual time is %v", name, took, err, usual)
			}
		}
		hasErrors.Store(true)
		time.Sleep(time.Duration(500/site.rate) * time.Second)
		wantPrompt("good release", "v2")

		bad := pickOne(random, deadRelease, hangingRelease, brokenAPI, hangingAPI, brokenCart, brokenCheck)
		if random.IntN(2) == 0 { // it reaches as many hosts as the guard allows
			_, _ = rollOut(bad, "v3")
			wantPrompt("rollback of "+string(bad), "v2")
			return
		}
		for _, h := range s.members { // it fails only after it has reached all hosts
			h.app.set(bad)
		}
		time.Sleep(pickOne(random, 15*time.Second, 40*time.Second))
		wantPrompt("rollback of "+string(bad)+" on all hosts", "v1")
	})
}

// rolloutSite describes the traffic of TestRandomRollouts.
type rolloutSite struct {
	hasVersions bool
	rate        int    // requests per second
	brokenPage  string // fails in every release; may be ""
	brokenShare float64
}

// startVisitors starts six visitors with cookies. Only two of them use the broken page.
func (r rolloutSite) startVisitors(s *simSite, seed uint64, hasErrors *atomic.Bool) {
	const visitors = 6
	for i := range visitors {
		v, front := s.newVisitor(byte(10+i)), s.entrances()[i%len(s.entrances())]
		v.Jar, _ = cookiejar.New(nil)
		v.Timeout = 5 * time.Second
		random := rand.New(rand.NewPCG(seed, uint64(10+i)))
		s.repeat(time.Millisecond, func() {
			time.Sleep(time.Duration(random.ExpFloat64() * visitors / float64(r.rate) * float64(time.Second)))
			path := pickOne(random, "/", "/page", "/cart", "/api/item", "/shop/a") + "?wait=30ms"
			if i < 2 && r.brokenPage != "" && hasErrors.Load() && random.Float64() < 3*r.brokenShare {
				path = fmt.Sprint(r.brokenPage, "?fail=true")
			}
			s.tasks.Go(func() { v.get(front, path) })
		})
	}
}
