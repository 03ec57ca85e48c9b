//go:build long

package agent

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/status"
)

// timedSite is a notified site whose pages need one of four workers on each host.
type timedSite struct {
	*notifiedSite
	database *simHost
	rate     atomic.Int64    // of visits per minute
	delays   []*atomic.Int64 // that each host adds to a page

	checkoutDelay atomic.Int64
}

const usualPageTime = 150 * time.Millisecond

func (c *simCluster) startTimedSite(hosts int, visitsPerMinute int64) *timedSite {
	s := &timedSite{notifiedSite: c.startNotifiedSite(hosts, false)}
	if hosts > 1 {
		s.database = c.addAgent("db1", "")
	}
	for _, h := range s.members {
		delay, workers := new(atomic.Int64), make(chan struct{}, 4)
		s.delays = append(s.delays, delay)
		h.app.rule.Store(new(func(r *http.Request) int {
			took := time.Duration(float64(usualPageTime)*math.Exp(0.2*rand.NormFloat64())) + time.Duration(delay.Load())
			switch {
			case r.URL.Path == "/health", r.URL.Path == "/cached", r.URL.Path == "/mostly-cached" && rand.N(10) > 0:
				return 0
			case r.URL.Path == "/mostly-cached":
				took = 600 * time.Millisecond
			case r.URL.Path == "/checkout":
				took += time.Duration(s.checkoutDelay.Load())
			case strings.HasPrefix(r.URL.Path, "/export/"):
				took = 6 * time.Second
			}
			workers <- struct{}{}
			pace.Sleep(c.ctx, took)
			<-workers
			return 0
		}))
	}
	s.rate.Store(visitsPerMinute)
	s.startVisits(func() time.Duration { return time.Minute / time.Duration(s.rate.Load()) },
		func() string {
			return pickOne(rand.New(rand.NewPCG(rand.Uint64(), 0)), "/", "/shop/chair/", "/shop/lamp/", "/about/")
		})
	return s
}

// startVisits requests pages from several clients, after pauses that vary around a mean.
func (s *timedSite) startVisits(meanPause func() time.Duration, path func() string) {
	var visitors []*simClient
	for i := range byte(8) {
		visitors = append(visitors, s.newVisitor(20+i))
	}
	s.repeat(time.Millisecond, func() {
		if !pace.Sleep(s.ctx, meanPause()/2+rand.N(meanPause())) {
			return
		}
		v, h := visitors[rand.N(len(visitors))], s.members[rand.N(len(s.members))]
		req, _ := http.NewRequestWithContext(s.ctx, http.MethodGet, fmt.Sprint("http://", h.addr, path()), nil)
		req.Header.Set("Accept", "text/html")
		req.Header.Set("Sec-Fetch-Dest", "document")
		s.tasks.Go(func() {
			if res, err := v.Do(req); err == nil {
				_, _ = io.Copy(io.Discard, res.Body)
				res.Body.Close()
			}
		})
	})
}

func (s *timedSite) delayAll(d time.Duration) {
	for _, delay := range s.delays {
		delay.Store(int64(d))
	}
}

// readTimeline returns the last day as the history on h tells it.
func (s *timedSite) readTimeline(h *simHost) status.Timeline {
	t, err := h.client().History(s.ctx, status.TimelineQuery{Since: time.Now().Add(-24 * time.Hour)})
	s.must(err)
	return t
}

func (s *timedSite) listSpells(h *simHost) []status.Entry {
	return slices.DeleteFunc(s.readTimeline(h).Entries, func(e status.Entry) bool { return e.Kind != status.EntrySlow })
}

func (s *timedSite) restartAll() {
	for _, h := range append(slices.Clone(s.members), s.database) {
		if h != nil {
			h.stop()
			h.start()
		}
	}
	time.Sleep(time.Second) // the last one opens its control socket
}

func describeVerdict(v status.Verdict) (text string) {
	for _, c := range v.Causes {
		text += fmt.Sprintf("%s [%s] %s: %s. ", c.Text, c.Diagnosis, c.Explanation, c.Remedy)
	}
	return text
}

//ci:slow
func TestSimulatedSlowSpellsAreToldApart(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const level = " on all hosts, with no more requests than before."
	for _, tt := range []struct {
		name, diagnosis, text, note string
		begin, end                  func(*timedSite)
	}{
		{"a lock", "shared", level, "", func(s *timedSite) { s.delayAll(2 * time.Second) }, nil},
		{"a backup", "shared", level, "Meanwhile, backup.service took the CPUs of db1.", func(s *timedSite) {
			s.database.sampler.use.Store(&node.HostUse{Cores: 2, CPU: 1, Unit: "backup.service"})
			s.delayAll(time.Second)
		}, func(s *timedSite) { s.database.sampler.use.Store(&node.HostUse{Cores: 2}) }},
		{"a crowd", "overload", ", as requests rose from 3.", "", func(s *timedSite) { s.rate.Store(110 * 60) }, func(s *timedSite) { s.rate.Store(200) }},
		{"one member", "host", ", but only on www2.", "", func(s *timedSite) { s.delays[1].Store(int64(time.Second)) }, nil},
		{"a release", "release", " after the deployment of v2.", "", func(s *timedSite) {
			s.beforeInstall = func(h *simHost, _ release) { s.delays[slices.Index(s.members, h)].Store(int64(600 * time.Millisecond)) }
			s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Version: "v2"})...))
		}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, func(c *simCluster) {
				s := c.startTimedSite(3, 200)
				s.database.sampler.use.Store(&node.HostUse{Cores: 2})
				time.Sleep(4 * time.Minute)
				began := time.Now()
				tt.begin(s)
				time.Sleep(100 * time.Second)
				v := s.members[0].agent.View()
				live := describeVerdict(v.Verdict) + fmt.Sprint(v.Outlook)
				advisesServers := strings.Contains(live, "add a") || strings.Contains(live, "add servers")
				if !strings.Contains(live, "["+tt.diagnosis+"]") || advisesServers != (tt.diagnosis == "overload") {
					t.Errorf("during the spell, the status says %s", live)
				}
				ended := time.Now()
				s.delayAll(0)
				if tt.end != nil {
					tt.end(s)
				}
				time.Sleep(3 * time.Minute)
				s.restartAll()
				for _, h := range []*simHost{s.members[0], s.database} {
					spells := s.listSpells(h)
					if len(spells) != 1 || !strings.Contains(spells[0].Text, tt.text) || spells[0].Note != tt.note {
						t.Fatalf("the history on %v has the spells %+v", h, spells)
					}
					if e := spells[0]; e.At.Sub(began).Abs() > 45*time.Second || e.Until.Sub(ended).Abs() > 45*time.Second {
						t.Errorf("on %v, the spell from %v to %v is %+v", h, began, ended, e)
					}
				}
			})
		})
	}
}

//ci:slow
func TestSimulatedLongSlowSpellSendsOneMessage(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		hosts           int
		visitsPerMinute int64
		lasts           time.Duration
	}{{1, 1, 2 * time.Hour}, {2, 60, 20 * time.Minute}} {
		t.Run(fmt.Sprint(tt.hosts, " hosts"), func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, func(c *simCluster) {
				s := c.startTimedSite(tt.hosts, tt.visitsPerMinute)
				monitor := s.newVisitor(9)
				s.repeat(2*time.Second, func() { monitor.get(s.members[0], "/health") })
				s.wantMessages(20 * time.Minute / time.Duration(tt.hosts*tt.hosts))
				s.delayAll(3 * time.Second)
				s.wantMessages(4*time.Minute + 30*time.Second)
				s.wantMessages(4*time.Minute, "is slow")
				s.restartAll()
				s.wantMessages(tt.lasts)
				if v := s.members[0].agent.View().Verdict; v.Level != finding.LevelLook || !strings.Contains(v.Text, "slow") {
					t.Errorf("after %v, the status is %+v", tt.lasts, v)
				}
				s.delayAll(0)
				s.wantMessages(7*time.Minute, "has recovered")
				if spells := s.listSpells(s.members[0]); len(spells) != 1 || spells[0].Until.Sub(spells[0].At) < tt.lasts {
					t.Errorf("the history has the spells %+v", spells)
				}
			})
		})
	}
}

// A call that took 0.5 s now takes 4 s. That is slowness only if somebody waits for it.
//
//ci:slow
func TestSimulatedSlownessMeansThatVisitorsWait(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		name, path string
		clients    byte
		pause      time.Duration
		joins      bool // a further client makes one call every ten seconds
		spells     int
		messages   []string
	}{
		{"a chat", "/poll", 5, 50 * time.Millisecond, true, 0, nil},
		{"an assistant", "/events", 5, 3 * time.Second, false, 0, nil},
		{"a large account", "/orders", 1, 3 * time.Second, false, 1, nil},
		{"a quiet API", "/orders", 3, 15 * time.Second, false, 1, []string{"is slow"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, func(c *simCluster) {
				s, slowAt := &timedSite{notifiedSite: c.startNotifiedSite(2, false)}, time.Now().Add(3*time.Minute)
				for _, h := range s.members {
					h.app.handler.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if r.URL.Path == "/events" {
							w.Header().Set("Content-Type", "text/event-stream")
							w.(http.Flusher).Flush()
						}
						if r.Method == http.MethodPost && pace.Sleep(c.ctx, 500*time.Millisecond) && time.Now().After(slowAt) {
							pace.Sleep(c.ctx, 3500*time.Millisecond)
						}
						fmt.Fprint(w, "data: answer\n\n")
					})))
				}
				call := func(v *simClient, pause time.Duration) {
					s.repeat(pause, func() { v.send(http.MethodPost, fmt.Sprint("http://", s.members[0].addr, tt.path)) })
				}
				for i := range tt.clients {
					call(s.newVisitor(20+i), tt.pause)
				}
				if tt.joins {
					call(s.newVisitor(19), 10*time.Second)
				}
				s.wantMessages(11*time.Minute, tt.messages...)
				for _, h := range s.members {
					if spells := s.listSpells(h); len(spells) != tt.spells {
						t.Errorf("%v has the spells %+v", h, spells)
					}
				}
			})
		})
	}
}

//ci:slow
func TestSimulatedSlowSpellOfASecondSendsNoMessage(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(1, 30)
		s.startVisits(func() time.Duration { return 200 * time.Millisecond }, func() string { return "/cached" })
		time.Sleep(3 * time.Minute)
		s.delayAll(time.Second)
		s.wantMessages(10 * time.Minute)
		if spells := s.listSpells(s.members[0]); len(spells) != 1 {
			t.Errorf("beside a cached page, the history has the spells %+v", spells)
		}
	})
}

//ci:slow
func TestSimulatedSlowCheckoutIsASpell(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(2, 240)
		s.startVisits(func() time.Duration { return time.Second }, func() string { return "/checkout" })
		s.wantMessages(3 * time.Minute)
		s.checkoutDelay.Store(int64(3 * time.Second))
		s.wantMessages(time.Minute)
		if v := s.members[0].agent.View().Verdict; v.Level != finding.LevelLook {
			t.Errorf("the status is %+v", v)
		}
		s.wantMessages(6*time.Minute, "is slow")
		s.restartAll()
		s.wantMessages(3 * time.Minute)
		s.checkoutDelay.Store(0)
		s.wantMessages(3*time.Minute, "has recovered")
		if spells := s.listSpells(s.database); len(spells) != 1 || !strings.HasPrefix(spells[0].Text, "Some pages") {
			t.Errorf("the history has the spells %+v", spells)
		}
	})
}

//ci:slow
func TestSimulatedExportsAndCacheMissesAreNoSlowness(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(1, 2)
		s.startVisits(func() time.Duration { return 5 * time.Second }, func() string { return "/mostly-cached" })
		time.Sleep(10 * time.Minute)
		exports := 0
		s.startVisits(func() time.Duration { return 3 * time.Second }, func() string {
			exports++
			return fmt.Sprint("/export/", strings.Repeat("x", exports%7), exports%3)
		})
		s.wantMessages(20 * time.Minute)
		if spells := s.listSpells(s.members[0]); len(spells) > 0 {
			t.Errorf("the history has the spells %+v", spells)
		}
	})
}

//ci:slow
func TestSimulatedHistoryKnowsWhetherAHostMayBeLost(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for visitsPerSecond, want := range map[int64]string{3: "yes", 32: "no"} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, func(c *simCluster) {
				s := c.startTimedSite(2, 60*visitsPerSecond)
				for _, h := range s.members {
					if want == "no" { // the hosts are never full, so only the operator knows their limit
						h.reload(strings.Replace(h.settings, "[[serve]]\n", "[[serve]]\ncapacity = 4\n", 1))
					}
				}
				time.Sleep(11 * time.Minute)
				peaks := s.readTimeline(s.database).Peaks
				if len(peaks) != 1 || peaks[0].Survives != want {
					t.Fatalf("the peaks are %+v", peaks)
				}
				_, err := s.members[1].client().Command(s.ctx, control.Command{Do: "drain"})
				s.must(err)
				time.Sleep(time.Minute)
				spells := slices.DeleteFunc(s.readTimeline(s.database).Entries, func(e status.Entry) bool { return !e.IsTrouble() })
				if (len(spells) == 0) != (want == "yes") {
					t.Errorf("without a host, the spells are %+v", spells)
				}
			})
		})
	}
}

func TestSimulatedPowerCutCostsTheHistoryAMinute(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(1, 60)
		time.Sleep(5 * time.Minute)
		h, before, cutAt := s.members[0], s.readTimeline(s.members[0]).Sites[0].Pages, time.Now()
		h.crash()
		time.Sleep(30 * time.Minute)
		h.reboot()
		time.Sleep(15 * time.Second)
		after := s.readTimeline(h)
		i := slices.IndexFunc(after.Entries, func(e status.Entry) bool { return e.Kind == status.EntryGap })
		if i < 0 || after.Entries[i].At.Sub(cutAt).Abs() > time.Minute || after.Sites[0].Pages < before-70 {
			t.Errorf("%d pages were counted before the cut at %v; now there are %+v and %+v", before, cutAt, after.Sites, after.Entries)
		}
	})
}
