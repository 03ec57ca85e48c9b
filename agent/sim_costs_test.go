//go:build long

package agent

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

func (s *timedSite) readTop(h *simHost, q control.TopQuery) control.TopReport {
	r, err := h.client().Top(s.ctx, q)
	s.must(err)
	return r
}

func findKind(c status.Costs, name string) (k status.KindCost) {
	if i := slices.IndexFunc(c.Kinds, func(k status.KindCost) bool { return k.Name == name }); i >= 0 {
		k = c.Kinds[i]
	}
	return k
}

// releaseWithDelay deploys a release on all hosts that adds a delay to each page.
func (s *timedSite) releaseWithDelay(version string, delay time.Duration) []*simDeploy {
	s.beforeInstall = func(h *simHost, _ release) { s.delays[slices.Index(s.members, h)].Store(int64(delay)) }
	return s.deployAll(goodRelease, control.Deployment{Version: version, AwaitVerdict: true, InPlace: len(s.members) == 1})
}

//ci:slow
func TestSimulatedCostsOfKinds(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(3, 240) // a quarter of them are for /
		s.startVisits(func() time.Duration { return 10 * time.Second }, func() string { return fmt.Sprint("/export/?token=secret", rand.N(1000)) })
		operator := s.newVisitor(2)
		s.repeat(2*time.Second, func() { operator.get(s.members[0], "/hidden") })
		s.delays[1].Store(int64(200 * time.Millisecond))
		time.Sleep(12 * time.Minute)

		// The database's host sees no request itself.
		costs := s.readTop(s.database, control.TopQuery{}).Costs
		exports, home := findKind(costs, "/export/?token="), findKind(costs, "/")
		if math.Abs(exports.Share-0.4) > 0.1 || math.Abs(exports.Mean-6) > 0.1 || home.SlowHost != "www2" || findKind(costs, "/hidden").Pages == 0 {
			t.Errorf("top has %+v", costs)
		}
		s.restartAll()
		time.Sleep(20 * time.Minute)
		costs = s.readTimeline(s.database).Costs
		if pages := findKind(costs, "/").Pages; pages < 1700 || pages > 2100 || strings.Contains(fmt.Sprint(costs), "hidden") {
			t.Errorf("after a restart, the history has %+v", costs)
		}
	})
}

//ci:slow
func TestSimulatedOpenRequestsAndCrawler(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(2, 60)
		time.Sleep(time.Minute)
		for i, h := range s.members {
			v := s.newVisitor(byte(2 + i))
			s.tasks.Go(func() { v.get(h, "/export/?token=secret") })
			time.Sleep(2 * time.Second)
		}
		r, err := s.database.client().Open(s.ctx, control.OpenQuery{Limit: 2})
		s.must(err)
		if all := r.Requests; len(all) != 2 || all[0].Front != "www1" || all[1].Front != "www2" || all[0].URL != "www.example/export/?token=" {
			t.Errorf("the open requests are %+v", r)
		}
		if clients := s.readTop(s.database, control.TopQuery{ByUserAgent: true}).Clients; len(clients) != 1 || clients[0].Requests < 40 {
			t.Errorf("eight addresses with one user agent are %+v", clients)
		}
	})
}

//ci:slow
func TestSimulatedSpellNamesTheKindThatGrew(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startTimedSite(1, 240)
		s.startVisits(func() time.Duration { return time.Second }, func() string { return "/checkout" })
		time.Sleep(3 * time.Minute)
		s.checkoutDelay.Store(int64(1500 * time.Millisecond))
		time.Sleep(3 * time.Minute)
		if spells := s.listSpells(s.members[0]); len(spells) != 1 || !strings.Contains(spells[0].Text, "; /checkout grew from ") {
			t.Errorf("the history has the spells %+v", spells)
		}
	})
}

//ci:slow
func TestSimulatedReleasesAreComparedByTime(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for hosts := 1; hosts <= 3; hosts++ {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, func(c *simCluster) {
				s := c.startTimedSite(hosts, int64(90*hosts))
				for _, release := range []struct {
					version, want string
					delay         time.Duration
				}{{"v2", "is good", 0}, {"v3", "is good", 20 * time.Millisecond}, {"v4", "is slow: /", 400 * time.Millisecond}} {
					time.Sleep(3 * time.Minute)
					all := s.releaseWithDelay(release.version, release.delay)
					s.must(s.wait(all...))
					for _, d := range all {
						if !strings.Contains(d.output.String(), "the release "+release.want) {
							t.Errorf("%s on %v: %s", release.version, d.host, &d.output)
						}
					}
				}
				time.Sleep(2 * time.Minute)
				timeline := s.readTimeline(s.members[0])
				home := findKind(timeline.Costs, "/")
				if timeline.Costs.Version != "v4" || math.Abs(home.Mean-0.55) > 0.05 || math.Abs(home.MeanBefore-0.17) > 0.03 {
					t.Errorf("the costs are %+v", timeline.Costs)
				}
				if !slices.ContainsFunc(timeline.Entries, func(e status.Entry) bool { return e.Version == "v4" && strings.Contains(e.Note, "slow") }) {
					t.Errorf("the entries are %+v", timeline.Entries)
				}
			})
		})
	}
}

//ci:slow
func TestSimulatedReleaseThatTheHostsCannotCarryIsBad(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	// Without a capacity, the others may relieve the first host before its workers show.
	for setting, maxRuns := range map[string]int{"capacity = 4\n": 1, "": 2} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startTimedSite(3, 20*60) // they keep 3 of 12 workers busy
			for _, h := range s.members {
				h.reload(strings.Replace(h.settings, "[[serve]]\n", "[[serve]]\n"+setting, 1))
			}
			time.Sleep(3 * time.Minute)
			all := s.releaseWithDelay("v2", time.Second)
			err := s.wait(all...)
			ran := slices.DeleteFunc(slices.Clone(all), func(d *simDeploy) bool { return !d.ran.Load() })
			if !strings.Contains(fmt.Sprint(err), "the present visitors would need about") || len(ran) > maxRuns {
				t.Fatalf("with %q: got %v on %d hosts, after %s", setting, err, len(ran), &all[0].output)
			}
			s.must(s.wait(s.releaseWithDelay("v1", 0)...))
		})
	}
}
