package sim

import (
	"context"
	"math"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// plainScenario returns a scenario with equal members and no network delay, whose result is known
// from queueing theory.
func plainScenario(members, slots int, load float64, rival string) *Scenario {
	return &Scenario{
		Seeds: []uint64{1}, WarmUp: 5 * time.Second, Measure: 40 * time.Second,
		Members:  Members{Count: members, Slots: slots},
		Work:     Work{Kind: Exponential, Mean: []time.Duration{50 * time.Millisecond}},
		Arrivals: Arrivals{Load: []float64{load}},
		Fronts:   Fronts{Count: []int{1}, Tries: 3},
		Gossip:   Gossip{Interval: []time.Duration{time.Second}},
		Policies: []Policy{{Name: rival, Rival: rival}},
	}
}

func runScenario(t *testing.T, s *Scenario) *Report {
	t.Helper()
	rep, err := Run(context.Background(), s, Options{Workers: 2})
	if err != nil {
		t.Fatal(err)
	}
	return rep
}

// meanSojournTime returns the mean time in an M/M/c system divided by the mean service time. It
// uses the Erlang C formula.
func meanSojournTime(c int, load float64) float64 {
	a := load * float64(c)
	blocked := 1.0
	for k := 1; k <= c; k++ {
		blocked = a * blocked / (float64(k) + a*blocked)
	}
	wait := blocked / (1 - load*(1-blocked))
	return 1 + wait/(float64(c)*(1-load))
}

func TestMatchesQueueingTheory(t *testing.T) {
	lab.Long(t)
	four, twenty := meanSojournTime(4, 0.85), meanSojournTime(20, 0.8)
	for _, c := range []struct {
		name  string
		s     *Scenario
		fifo  bool
		work  WorkKind
		want  float64 // ms
		p99   float64 // ms; 0 if there is no formula
		about float64
	}{
		{"random over M/M/1, shared", plainScenario(300, 1, 0.7, "random"), false, Exponential, 50 / 0.3, 0, 0.05},
		// In an M/M/1 queue with FIFO order, the response time is exponentially distributed, which
		// gives the expected percentile.
		{"random over M/M/1, first in, first out", plainScenario(300, 1, 0.7, "random"), true, Exponential, 50 / 0.3, 50 / 0.3 * math.Log(100), 0.05},
		{"random over M/M/4, shared", plainScenario(100, 4, 0.85, "random"), false, Exponential, 50 * four, 0, 0.05},
		{"random over M/M/4, first in, first out", plainScenario(100, 4, 0.85, "random"), true, Exponential, 50 * four, 0, 0.05},
		// With processor sharing, the mean does not depend on the distribution of service times.
		// With FIFO it does (Pollaczek-Khinchine formula).
		{"random over M/D/1, shared", plainScenario(300, 1, 0.7, "random"), false, Constant, 50 / 0.3, 0, 0.05},
		{"random over M/D/1, first in, first out", plainScenario(300, 1, 0.7, "random"), true, Constant, 50 * (1 + 0.7/0.6), 0, 0.05},
		// One member with 20 slots is an M/M/20 queue.
		{"one queue for all slots", plainScenario(1, 20, 0.8, "jsq"), true, Exponential, 50 * twenty, 0, 0.05},
		// The expected time is from Mitzenmacher's "power of two choices" model. At 90% load, it is
		// the service time multiplied by the sum of 0.9^(2^i - 2) over all i.
		{"two choices with exact queue lengths", plainScenario(400, 1, 0.9, "two-choices"), true, Exponential, 50 * twoChoicesTime(0.9), 0, 0.05},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.s.Members.FIFO, c.s.Work.Kind = c.fifo, c.work
			row := runScenario(t, c.s).Rows[0]
			if off := math.Abs(row.Mean/c.want - 1); off > c.about {
				t.Errorf("got mean %.1f ms over %d requests, want %.1f", row.Mean, row.Requests, c.want)
			}
			if c.p99 > 0 && math.Abs(row.P99/c.p99-1) > c.about {
				t.Errorf("got p99 %.1f ms, want %.1f", row.P99, c.p99)
			}
		})
	}
}

func twoChoicesTime(load float64) (sum float64) {
	for i := 1.0; i < 10; i++ {
		sum += math.Pow(load, math.Pow(2, i)-2)
	}
	return sum
}

// Policies that use load information beat random choice, and none beats the omniscient policy.
func TestOrderOfPolicies(t *testing.T) {
	lab.Long(t)
	s := plainScenario(40, 4, 0.85, "omniscient")
	s.Seeds, s.Measure = []uint64{3}, 20*time.Second
	s.Delay, s.Gossip.Jitter = 500*time.Microsecond, 0.1
	s.Fronts.Count = []int{8}
	s.Policies = append(s.Policies,
		Policy{Name: "auto", Chain: []string{"auto"}}, Policy{Name: "c3", Rival: "c3"},
		Policy{Name: "two-choices", Rival: "two-choices"}, Policy{Name: "random", Rival: "random"},
		Policy{Name: "herd", Chain: []string{"byAge 6", "byRandom", "byLogWindow", "byStat in_flight"}})
	means := map[string]float64{}
	for _, r := range runScenario(t, s).Rows {
		means[r.Policy] = r.Mean
	}
	for _, c := range []struct {
		better, worse string
		by            float64 // minimum ratio of the means
	}{
		{"omniscient", "auto", 1.001},
		{"auto", "two-choices", 1.15},
		{"c3", "two-choices", 1.1},
		{"two-choices", "random", 1.2},
		{"random", "herd", 2},
	} {
		if means[c.worse] < c.by*means[c.better] {
			t.Errorf("%s has mean %.1f ms and %s has %.1f, want a ratio of at least %v",
				c.worse, means[c.worse], c.better, means[c.better], c.by)
		}
	}
	if means["auto"] > 1.06*means["omniscient"] {
		t.Errorf("auto: got mean %.1f ms, want within 6%% of omniscient (%.1f ms)", means["auto"], means["omniscient"])
	}
}
