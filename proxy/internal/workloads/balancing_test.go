//go:build long

package workloads

import (
	"cmp"
	"flag"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
	"backhand/proxy/internal/proxytest"
)

var workloadSeed = flag.Uint64("workload.seed", 1, "seed of the requests in TestWorkload*")

// forWorkloads runs each workload in the space-separated list names, with three fronts by default,
// and passes the result to check. The suffix "/agentless" on a name selects members without agents,
// and "/older" selects agents that report no load details.
//
// Goroutine scheduling changes the results a little, so the tests' bounds are looser than typical
// results.
func forWorkloads(t *testing.T, names string, check func(*testing.T, workload, workloadResult)) {
	for name := range strings.FieldsSeq(names) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base, variant, _ := strings.Cut(name, "/")
			w, ok := workloads[base]
			if !ok {
				w = mixedWorkloads[base]
			}
			w.fronts, w.agentless = cmp.Or(w.fronts, 3), variant == "agentless"
			if variant == "older" {
				w.released = 2
			}
			got := w.simulate(t, *workloadSeed)
			t.Log(got)
			check(t, w, got)
		})
	}
}

// inFullSuite returns the given workload names, with a leading space, if BACKHAND_TEST=all is set.
// Otherwise it returns "".
func inFullSuite(names string) string {
	if !proxytest.IsFullSuite() {
		return ""
	}
	return " " + names
}

// checkMean runs the baseline workload, and checks that the mean latency in got is at most maxRatio
// times the baseline's.
func checkMean(t *testing.T, got workloadResult, baseline workload, maxRatio float64) {
	t.Helper()
	base := baseline.simulate(t, *workloadSeed)
	t.Logf("ratio %.2f", got.mean/base.mean)
	if got.mean > maxRatio*base.mean || got.failed > base.failed {
		t.Errorf("want at most %v times the baseline: %v", maxRatio, base)
	}
}

//ci:slow
func TestWorkloadsAgainstLeastConnections(t *testing.T) {
	lab.Long(t)
	for maxRatio, names := range map[float64]string{
		0.5:  "chatty-polls",
		1:    "quiet two-slow unequal-hosts mostly-waiting",
		1.15: "broken-url mixed llm polls/older",
	} {
		forWorkloads(t, names, func(t *testing.T, w workload, got workloadResult) {
			w.leastConn = true
			checkMean(t, got, w, maxRatio)
		})
	}
}

// With these seeds, the member that joins late closes its gates before it knows the polls or the
// pages. It needs pages to open them again. The calls that return at once show how long that takes.
//
//ci:slow
func TestWorkloadOfNewPollsPassesTheGates(t *testing.T) {
	lab.Long(t)
	w := workloads["chatty-polls"]
	w.fronts, w.flows = 3, slices.Clone(w.flows)
	w.flows[0].unmeasured, w.flows[2].unmeasured = true, false
	for _, seed := range []uint64{3, 8, 10} {
		got := w.simulate(t, seed)
		t.Log(got)
		if got.failed > 0 || got.p99 > 12_000 {
			t.Errorf("seed %d: calls have waited at a gate", seed)
		}
	}
}

// An outage of the whole farm must leave no member looking busier or less healthy than the others.
//
//ci:slow
func TestWorkloadsAfterAnOutage(t *testing.T) {
	for _, name := range []string{"all-recover", "all-blink"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := workloads[name]
			w.from, w.to = 7, 10
			got := w.simulate(t, *workloadSeed)
			t.Log(got)
			if got.failed > 0 || 2*slices.Min(got.served) < slices.Max(got.served) {
				t.Error("a member did not get its share back")
			}
		})
	}
}

//ci:slow
func TestWorkloadsWithLearnedCapacity(t *testing.T) {
	lab.Long(t)
	forWorkloads(t, "unequal-workers unequal-cpus cold-start", func(t *testing.T, w workload, got workloadResult) {
		w.capacity = true
		checkMean(t, got, w, 1.15)
	})
}

//ci:slow
func TestWorkloadsWithIdleStreams(t *testing.T) {
	lab.Long(t)
	names := "events polls events/agentless polls/agentless downloads"
	forWorkloads(t, names, func(t *testing.T, _ workload, got workloadResult) {
		if got.mean > 120 || got.failed > 0 {
			t.Error("streams delay pages of 100 ms")
		}
	})
	forWorkloads(t, "websockets websockets/agentless", func(t *testing.T, _ workload, got workloadResult) {
		if 100*slices.Max(got.streams) > 115*slices.Min(got.streams) {
			t.Error("streams are uneven")
		}
	})
}

//ci:slow
func TestWorkloadsWithOneBadMember(t *testing.T) {
	names := "404 500 302/agentless" + inFullSuite("302/older hung quiet-404")
	forWorkloads(t, names, func(t *testing.T, _ workload, got workloadResult) {
		if got.failed > 3 {
			t.Error("more than 3% failed")
		}
	})
}

//ci:slow
func TestWorkloadsUseEveryHealthyMember(t *testing.T) {
	names := "light light-cold errors-end slowness-ends errors-end/agentless" + inFullSuite("scanner")
	forWorkloads(t, names, func(t *testing.T, _ workload, got workloadResult) {
		if 4*slices.Min(got.served) < slices.Max(got.served) {
			t.Error("a member is left out")
		}
	})
}

//ci:slow
func TestWorkloadsRecoverFromOverload(t *testing.T) {
	forWorkloads(t, "thrash burst"+inFullSuite("overload"), func(t *testing.T, w workload, got workloadResult) {
		if calm := w.flows[1].to; got.failed > 25 || got.lastFailure > calm+5 || got.maxQueue == 0 {
			t.Error("the overload was not contained")
		}
	})
}

//ci:slow
func TestWorkloadsLiftAUselessLimit(t *testing.T) {
	lab.Long(t)
	forWorkloads(t, "slower-and-busier", func(t *testing.T, _ workload, got workloadResult) {
		if got.failed > 2 || got.mean > 1700 {
			t.Error("the limit stayed on servers that answer any number of requests in 1.2 s")
		}
	})
}

//ci:slow
func TestWorkloadsUnharmedByOverloadProtection(t *testing.T) {
	lab.Long(t)
	names := "slow-database traffic-rise slow-uploads burst-of-posts rise-of-searches rare-reports"
	forWorkloads(t, names+inFullSuite("poll-flood"), func(t *testing.T, w workload, got workloadResult) {
		w.unprotected = true
		if got.maxQueue > 0 || got.failed > 0 {
			checkMean(t, got, w, 1.15)
		}
	})
	// These workloads are close to overload, where the mean latency varies too much to compare
	// runs. Check only failures and the 99th percentile.
	forWorkloads(t, "self-calls"+inFullSuite("self-calls-nat"), func(t *testing.T, _ workload, got workloadResult) {
		if got.failed > 0 || got.p99 > 5000 {
			t.Error("inner requests waited behind their callers")
		}
	})
}
