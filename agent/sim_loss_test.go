//go:build long

package agent

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

// lossSite is a farm whose pages take the same time on average, in a worker or on a CPU.
type lossSite struct {
	hosts, workers int
	computes       bool
	hasCapacity    bool
	load           float64 // the share of the others that would be in use without one host
}

const lossPageTime = 800 * time.Millisecond

// servers returns how many pages a host serves at full speed.
func (l lossSite) servers() int {
	if l.computes {
		return 2 // its CPUs
	}
	return l.workers
}

// run returns the history's answer, and how many times as long pages then take without a host.
func (l lossSite) run(c *simCluster) (answer, text string, slowdown float64) {
	s := &timedSite{notifiedSite: c.startNotifiedSite(l.hosts, false)}
	var pages, waited atomic.Int64
	for _, h := range s.members {
		if l.hasCapacity {
			h.reload(strings.Replace(h.settings, "check = ", fmt.Sprintf("capacity = %d\ncheck = ", l.servers()), 1))
		}
		servers, worked := make(chan struct{}, l.servers()), new(atomic.Int64)
		h.app.rule.Store(new(func(r *http.Request) int {
			if r.URL.Path == "/health" {
				return 0
			}
			began, took := time.Now(), time.Duration(float64(lossPageTime)*math.Exp(0.2*rand.NormFloat64()-0.02))
			servers <- struct{}{}
			for range 4 {
				pace.Sleep(c.ctx, took/4)
				worked.Add(int64(took / 4))
			}
			<-servers
			pages.Add(1)
			waited.Add(int64(time.Since(began)))
			return 0
		}))
		s.repeat(time.Second, func() {
			use := node.HostUse{Cores: 2, CPU: 0.02}
			share := time.Duration(worked.Swap(0)).Seconds() / use.Cores
			if l.computes {
				use.CPU = min(share, 1)
			}
			h.sampler.use.Store(&use)
		})
	}
	front := s.members[0]
	pause := float64(lossPageTime) / (l.load * float64(l.servers()*(l.hosts-1)))
	s.repeat(time.Millisecond, func() {
		if pace.Sleep(s.ctx, time.Duration(rand.ExpFloat64()*pause)) {
			s.tasks.Go(func() { s.visitor.get(front, "/") })
		}
	})
	time.Sleep(11 * time.Minute)
	peaks := s.readTimeline(front).Peaks
	if len(peaks) != 1 {
		return "unknown", "no peak", 0
	}
	s.members[l.hosts-1].crash()
	time.Sleep(20 * time.Second)
	pages.Store(0)
	waited.Store(0)
	time.Sleep(3 * time.Minute)
	return peaks[0].Survives, peaks[0].Answer, float64(waited.Load()) / float64(pages.Load()) / float64(lossPageTime)
}

// TestAnswersAboutALostHostAreRight takes a host away at ten loads. After "yes", the others must
// have room, and visitors must not wait much longer. After "no", they must be nearly full.
//
//ci:costly
func TestAnswersAboutALostHostAreRight(t *testing.T) {
	lab.Long(t)
	var sites, answers atomic.Int64
	t.Run("sites", func(t *testing.T) {
		for i := range 40 {
			l := lossSite{hosts: 2 + rand.N(2), workers: []int{1, 3, 6}[rand.N(3)], computes: i%2 == 0, hasCapacity: i%4 < 2}
			l.load = 0.12 * (float64(i/4) + 0.2 + 0.8*rand.Float64())
			t.Run(fmt.Sprintf("%+v", l), func(t *testing.T) {
				t.Parallel()
				simulate(t, 1, func(c *simCluster) {
					answer, text, slowdown := l.run(c)
					t.Logf("%s Pages then take %.1f times as long.", text, slowdown)
					sites.Add(1)
					if answer != "unknown" {
						answers.Add(1)
					}
					if (answer == "yes" && (l.load > 0.8 || slowdown > 4)) || (answer == "no" && l.load < 0.75) {
						t.Errorf("the answer %q is wrong", answer)
					}
				})
			})
		}
	})
	if 2*answers.Load() <= sites.Load() {
		t.Errorf("only %d of %d answers are yes or no", answers.Load(), sites.Load())
	}
}
