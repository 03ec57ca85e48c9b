//go:build long

package agent

import (
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/pace"
)

// drawSmallLayout returns one host, three identical ones, or one behind two fronts.
func drawSmallLayout(random *rand.Rand) siteLayout {
	one, behindFronts := siteLayout{members: 1, identical: true}, siteLayout{fronts: 2, members: 1}
	return pickOne(random, one, one, behindFronts, siteLayout{members: 3, identical: true})
}

// hangingSite is an API at 80% of its capacity, and 88% with writes.
type hangingSite struct {
	layout    siteLayout
	timeout   time.Duration // of the clients
	paths     []string
	other     string        // a path that needs no worker; "" for none
	slowdown  time.Duration // for how long it is slow before the hang
	hang      time.Duration
	cancels   bool // it drops a request whose client has left, instead of working it off
	hasWrites bool
}

func drawHangingSite(random *rand.Rand) hangingSite {
	return hangingSite{
		layout:    drawSmallLayout(random),
		timeout:   pickOne(random, 10*time.Second, 30*time.Second, 2*time.Minute),
		paths:     []string{"/api/a", "/api/b", "/api/c"}[:pickOne(random, 1, 1, 3)],
		other:     pickOne(random, "", "", "/static/app.js", "/health"),
		slowdown:  pickOne(random, 0, 0, time.Minute),
		hang:      pickOne(random, time.Minute, 2*time.Minute, 4*time.Minute),
		cancels:   random.IntN(4) == 0,
		hasWrites: random.IntN(2) == 0,
	}
}

// serve gives the members their API, whose calls take slowdown times as long as usual.
func (h hangingSite) serve(s *simSite, slowdown *atomic.Int64) {
	for _, m := range s.members {
		m.app.rule.Store(new(func(r *http.Request) int {
			ctx := s.ctx
			if h.cancels {
				ctx = r.Context()
			}
			if r.URL.Path == h.other {
				return 0
			}
			select {
			case m.app.workers <- struct{}{}:
			case <-ctx.Done():
				return 0
			}
			for slowdown.Load() == 0 && pace.Sleep(ctx, time.Second) { // it hangs
			}
			pace.Sleep(ctx, time.Duration(slowdown.Load())*(250*time.Millisecond+rand.N(500*time.Millisecond)))
			<-m.app.workers
			return 0
		}))
	}
}

// run returns the share of the calls that are served in each minute after the hang.
func (h hangingSite) run(c *simCluster) (shares [3]float64) {
	s := c.startSite(h.layout)
	var slowdown atomic.Int64
	slowdown.Store(1)
	h.serve(s, &slowdown)
	gap := 312 * time.Millisecond / time.Duration(len(s.members))
	calls := s.startCrowd(crowd{20, gap, h.timeout, "*/*", oneOf(h.paths...)})
	if h.other != "" {
		s.startCrowd(crowd{2, time.Second, h.timeout, "*/*", oneOf(h.other)})
	}
	if h.hasWrites {
		writer := *s.visitor
		writer.Timeout = h.timeout
		s.repeat(10*gap, func() {
			s.tasks.Go(func() { writer.send(http.MethodPost, "http://"+s.fronts[0].addr.String()+"/api/save") })
		})
	}
	time.Sleep(time.Minute)
	slowdown.Store(3)
	time.Sleep(h.slowdown)
	slowdown.Store(0)
	for age := range int(h.hang.Seconds()) {
		time.Sleep(time.Second)
		isNoticed := time.Duration(age)*time.Second > min(h.timeout, time.Minute)+20*time.Second
		if v := s.fronts[0].agent.View().Verdict; isNoticed && v.Level == finding.LevelWell {
			s.errorf("%d s into the hang, the status is %q", age, v.Text)
		}
	}
	slowdown.Store(1)
	for i := range shares {
		before := calls.served.Load()
		time.Sleep(time.Minute)
		shares[i] = float64(calls.served.Load()-before) / float64(time.Minute/gap)
	}
	return shares
}

// If the calls of a hung API all passed as long polls, it would never work them off.
//
//ci:costly
func TestBusyAPIRecoversFromAHang(t *testing.T) {
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		h := drawHangingSite(rand.New(rand.NewPCG(seed, 31)))
		shares := h.run(c)
		c.t.Logf("%+v: served %.2f", h, shares)
		if shares[2] < 0.8 || (h.cancels && shares[0] < 0.8) {
			c.errorf("too few calls were served after the hang")
		}
	})
}
