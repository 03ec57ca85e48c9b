package sim

import (
	"fmt"
	"testing"
	"time"
)

func classicPolicy(sorter string) Policy {
	return Policy{Name: sorter, Chain: []string{"removeSelf", "byAge", "byRandom", "byLogWindow", sorter}}
}

func TestClassicChainIsCloseToLeastConnections(t *testing.T) {
	bounds := map[string]float64{
		"byLoad": 1.1, "byCPU": 1.25, "byBusyChildren": 1.25, "byCost": 1.25,
	}
	for _, members := range []int{2, 3, 4, 10, 30} {
		for _, fronts := range []int{1, 3} {
			t.Run(fmt.Sprintf("%d members, %d fronts", members, fronts), func(t *testing.T) {
				s := plainScenario(members, 4, 0.7, "leastconn")
				s.Fronts.Count, s.Work.Mean = []int{fronts}, []time.Duration{100 * time.Millisecond}
				s.Delay, s.Gossip.Jitter = 500*time.Microsecond, 0.1
				s.WarmUp, s.Measure = 10*time.Second, 400*time.Second/time.Duration(members)
				s.Policies = append(s.Policies, classicPolicy("byLoad"), classicPolicy("byCPU"),
					classicPolicy("byBusyChildren"), classicPolicy("byCost"))
				means := map[string]float64{}
				for _, r := range runScenario(t, s).Rows {
					means[r.Policy] = r.Mean
				}
				for name, bound := range bounds {
					if ratio := means[name] / means["leastconn"]; !(ratio > 0 && ratio <= bound) {
						t.Errorf("%s: mean latency is %.2f times leastconn's, want at most %v", name, ratio, bound)
					}
				}
			})
		}
	}
}

func TestClassicChainAvoidsFailingMembersUntilTheyRecover(t *testing.T) {
	for _, c := range []struct {
		members, failing int
		maxErrors        float64
	}{
		{2, 1, 0.03},
		{4, 1, 0.03},
		{3, 2, 0.4}, // a third of the windows contain only failing members
	} {
		t.Run(fmt.Sprintf("%d of %d", c.failing, c.members), func(t *testing.T) {
			s := plainScenario(c.members, 4, 0.3, "")
			s.Policies = []Policy{
				classicPolicy("byLoad"), classicPolicy("byCPU"),
				classicPolicy("byBusyChildren"), classicPolicy("byCost"),
			}
			s.Measure = 20 * time.Second
			s.Failures = []Failure{{Kind: Errors, At: time.Second, For: 24 * time.Second, Members: c.failing}}
			for _, r := range runScenario(t, s).Rows {
				if r.Errors == 0 || r.Errors > c.maxErrors {
					t.Errorf("%s: error rate is %.3f, want above 0 and at most %v", r.Policy, r.Errors, c.maxErrors)
				}
			}
			// After the recovery, the load rises to 80%, which needs every member.
			capacity := float64(4*c.members) / s.Work.Mean[0].Seconds()
			s.Arrivals.Rates, s.Arrivals.Step = []float64{0.3 * capacity, 0.8 * capacity}, 30*time.Second
			s.WarmUp, s.Policies = 30*time.Second, s.Policies[:1]
			if r := runScenario(t, s).Rows[0]; r.Mean > 100 {
				t.Errorf("mean latency after the recovery is %.0f ms, want at most twice the service time", r.Mean)
			}
		})
	}
}
