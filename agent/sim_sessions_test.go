//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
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

// pinTo returns a visitor with a sticky session on h.
func (s *simSite) pinTo(h *simHost) *simClient {
	v := s.newVisitor(99)
	v.Timeout = 10 * time.Minute
	s.waitFor(time.Minute, "a session on "+h.name, func() bool {
		v.Jar, _ = cookiejar.New(nil)
		_, member := v.get(s.fronts[0], "/")
		return member == h.name
	})
	return v
}

//ci:slow
func TestDeploymentServesSessionsBesideLongRequests(t *testing.T) {
	for _, tc := range []struct {
		name      string
		isLate    bool // the report is newer than the requests for which the host waits first
		length    time.Duration
		isEndless bool          // a new one starts every ten seconds
		maxWait   time.Duration // of a page
		maxTime   time.Duration // until the command
	}{
		{"an older report", false, 4 * time.Minute, false, 15 * time.Second, 250 * time.Second},
		{"a report at the last moment", true, 4 * time.Minute, false, 15 * time.Second, 280 * time.Second},
		{"reports without end", false, 30 * time.Second, true, node.PlannedWait, 3 * time.Minute},
	} {
		t.Run(tc.name, func(t *testing.T) {
			simulateSite(t, siteLayout{fronts: 1, members: 2, check: true, chain: stickyChain}, func(s *simSite) {
				h, front := s.members[0], s.fronts[0]
				for _, h := range s.agents() {
					h.reload(h.settings + "[proxy]\nresponse_head = '10m'\n")
				}
				v := s.pinTo(h)
				visit := func(wait time.Duration) {
					began := time.Now()
					status, member := v.get(front, "/?wait="+wait.String())
					if took := time.Since(began); s.ctx.Err() == nil && (status != http.StatusOK || member != h.name || took > wait+tc.maxWait) {
						s.errorf("a request of %v gets %d from %s after %v", wait, status, member, took)
					}
				}
				report := func() { s.tasks.Go(func() { visit(tc.length) }) }
				s.repeat(time.Second, func() { visit(0) })
				if tc.isEndless {
					s.repeat(10*time.Second, report)
				} else if tc.isLate {
					s.tasks.Go(func() { visit(20 * time.Second) })
					time.AfterFunc(15*time.Second, report)
				} else {
					report()
				}
				d := s.deploy(h, goodRelease, control.Deployment{VerdictTimeout: 5 * time.Second})
				s.waitFor(tc.maxTime, "the command", d.ran.Load)
				s.must(s.wait(d))
			})
		})
	}
}

// A deployment is no fault, but the site is not healthy while its visitors wait for it.
func TestStatusShowsWaitingSessions(t *testing.T) {
	for _, patience := range []time.Duration{10 * time.Minute, 4 * time.Second} {
		t.Run(patience.String(), func(t *testing.T) {
			simulateSite(t, siteLayout{fronts: 1, members: 2, check: true, chain: stickyChain}, func(s *simSite) {
				h, front := s.members[0], s.fronts[0]
				v := s.pinTo(h)
				v.Timeout = patience
				s.beforeInstall = func(*simHost, release) { time.Sleep(2 * time.Minute) }
				s.repeat(time.Second, func() { v.get(front, "/") })
				d := s.deploy(h, goodRelease, control.Deployment{VerdictTimeout: 5 * time.Second})
				s.waitFor(time.Minute, "the command", d.ran.Load)
				time.Sleep(12 * time.Second)
				for range 70 {
					verdict := front.agent.View().Verdict
					i := slices.IndexFunc(verdict.Causes, func(c status.Cause) bool { return c.Finding == finding.SessionWait.Name })
					if i < 0 || verdict.Causes[i].Alert != "" || strings.Contains(verdict.Text, "are served") {
						t.Fatalf("the verdict is %+v", verdict)
					}
					time.Sleep(time.Second)
				}
				front.wantFinding(finding.SessionMoved.Name, "sticky = false")
				s.must(s.wait(d))
				time.Sleep(2 * time.Minute)
				front.wantVerdict(finding.LevelWell, "Healthy")
			})
		})
	}
}

// The host waits for requests in two steps, and cuts them after one timeout.
func TestDeploymentCutsRequestsAfterItsTimeout(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 2, chain: stickyChain}, func(s *simSite) {
		v := s.pinTo(s.members[0])
		s.tasks.Go(func() { v.get(s.fronts[0], "/?wait=64s") })
		d := s.deploy(s.members[0], goodRelease, control.Deployment{DrainTimeout: 30 * time.Second, CutRequests: true})
		s.waitFor(55*time.Second, "the command", d.ran.Load)
		s.must(s.wait(d))
	})
}

// On identical hosts, a page may reach its session's host while that agent shuts down.
func TestAgentServesItsOwnSessionsUntilItHasStopped(t *testing.T) {
	simulateSite(t, siteLayout{members: 2, identical: true, chain: stickyChain}, func(s *simSite) {
		h := s.members[0]
		v := s.pinTo(h)
		h.stopAgent()
		time.Sleep(500 * time.Millisecond)
		if status, member := v.get(h, "/"); status != http.StatusOK || member != h.name {
			s.errorf("the page gets %d from %s", status, member)
		}
	})
}
