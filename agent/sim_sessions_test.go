//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"sync"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// sessionUser is a visitor with a sticky session.
type sessionUser struct {
	mu       sync.Mutex
	owner    string // the member that served its last page
	moves    int
	failures int // since its last page
}

func (u *sessionUser) record(status int, member string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if status != http.StatusOK {
		u.failures++
		return
	}
	if u.owner != "" && u.owner != member {
		u.moves++
	}
	u.owner, u.failures = member, 0
}

// TestRandomSessionFaults draws a layout, users with sticky sessions, and a fault that the health
// checks do not see. Sessions leave a broken member, and otherwise stay.
//
//ci:costly
func TestRandomSessionFaults(t *testing.T) {
	lab.Long(t)
	faults := []string{"dead", "hanging", "one page", "one account", "all dead", "all flaky"}
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 11))
		l := siteLayout{members: pickOne(random, 2, 3, 3), identical: random.IntN(3) > 0, fronts: 1, chain: stickyChain}
		fault, pause := faults[seed%uint64(len(faults))], pickOne(random, time.Second, 3*time.Second, 10*time.Second)
		users := make([]sessionUser, pickOne(random, 6, 24))
		c.logf("seed %d: %s, %d users every %v, %+v", seed, fault, len(users), pause, l)
		s := c.startSite(l)
		faultAt := time.Now().Add(30 * time.Second)
		for i := range users {
			v, random := c.newVisitor(byte(10+i)), rand.New(rand.NewPCG(seed, uint64(100+i)))
			v.Jar, _ = cookiejar.New(nil)
			v.Timeout = 5 * time.Second
			c.repeat(pause/2, func() {
				time.Sleep(time.Duration(random.Int64N(int64(pause))))
				path := pickOne(random, "/", "/page", "/cart", fmt.Sprint("/shop/", random.IntN(100))) + "?wait=30ms"
				fails := (fault == "one account" && i == 0) || (fault == "all flaky" && random.IntN(5) < 2)
				if fails && time.Now().After(faultAt) {
					path += "&fail=true"
				}
				users[i].record(v.get(s.fronts[i%len(s.fronts)], path))
			})
		}
		time.Sleep(time.Until(faultAt))
		users[0].mu.Lock()
		var broken *simHost
		for _, h := range s.members {
			if h.name == users[0].owner {
				broken = h
			}
			if fault == "all dead" {
				h.app.set(deadRelease)
			}
		}
		users[0].mu.Unlock()
		if r, ok := map[string]release{"dead": deadRelease, "hanging": hangingRelease, "one page": brokenCart}[fault]; ok {
			broken.app.set(r)
		}
		const maxFailedPages = 12 // of a user who is the only one to see the fault
		time.Sleep(maxFailedPages * (pause + 5*time.Second))
		if fault == "all dead" {
			for _, h := range s.members {
				h.app.set(goodRelease)
			}
			time.Sleep(2 * pause)
		}
		for i := range users {
			u := &users[i]
			u.mu.Lock()
			switch mustMove := fault == "dead" || fault == "hanging"; {
			case mustMove && (u.owner == broken.name || u.failures > 0 || u.moves > 1):
				c.errorf("user %d is on %s after %d moves and %d failed pages", i, u.owner, u.moves, u.failures)
			case !mustMove && u.moves > 0 && (fault != "one account" || i > 0):
				c.errorf("user %d has moved to %s", i, u.owner)
			}
			u.mu.Unlock()
		}
	})
}
