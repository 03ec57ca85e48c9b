//go:build long

package workloads

import (
	"fmt"
	"testing"

	"backhand/proxy/internal/proxytest"
)

// inLongSuite returns the given workload names in the long suite, and "" otherwise.
func inLongSuite(names string) string {
	if !proxytest.IsLongSuite() {
		return ""
	}
	return " " + names
}

// simulateSeeds runs the workload with n consecutive seeds. The result has the total number of
// requests, and the averages of mean latency, p99 latency, failure rate and local share.
func (w workload) simulateSeeds(t *testing.T, first uint64, n int) (all workloadResult) {
	for i := range n {
		r := w.simulate(t, first+uint64(i))
		all.requests += r.requests
		all.mean += r.mean / float64(n)
		all.local += r.local / float64(n)
		all.p99 += r.p99 / float64(n)
		all.failed += r.failed / float64(n)
	}
	return all
}

// policyComparison holds the results of one workload under the default balancing chain (got) and
// under two least-connections baselines, which break ties in turn or at random.
type policyComparison struct{ got, inTurn, atRandom workloadResult }

// compareWithLeastConn runs the workload with least-connections balancing, and compares the result
// with got. The parameters first and n must select the same seeds that produced got.
func (w workload) compareWithLeastConn(t *testing.T, got workloadResult, first uint64, n int) policyComparison {
	w.leastConn = true
	base := w.simulateSeeds(t, first, n)
	c := policyComparison{got, base, base}
	// Run the second baseline only if the default chain is clearly worse or better than the first
	// baseline. Otherwise it cannot be worse or better than both.
	if worse, better := c.judgeResults(); worse || better {
		w.randomTies = true
		c.atRandom = w.simulateSeeds(t, first, n)
	}
	return c
}

// confirmingSeeds is the number of seeds with which confirmLoss repeats a comparison.
const confirmingSeeds = 3

// confirmLoss repeats the comparison with three other seeds, and reports whether the default chain
// is still worse than least connections.
func (w workload) confirmLoss(t *testing.T) (c policyComparison, confirmed bool) {
	first, n := *workloadSeed+1, confirmingSeeds
	c = w.compareWithLeastConn(t, w.simulateSeeds(t, first, n), first, n)
	worse, _ := c.judgeResults()
	return c, worse
}

// judgeResults reports whether the default chain is worse or better than both baselines, by more
// than the usual noise. At most one result is true.
func (c policyComparison) judgeResults() (worse, better bool) {
	compare := func(got, a, b, factor, margin float64) {
		worse = worse || got > max(a, b)*factor+margin
		better = better || got*factor+margin < min(a, b)
	}
	threeRequests := 3 * 100 / float64(c.got.requests)
	compare(c.got.failed, c.inTurn.failed, c.atRandom.failed, 1.2, max(0.5, threeRequests))
	if worse || better {
		return worse, better // latencies are not comparable if the failure rates differ
	}
	compare(c.got.mean, c.inTurn.mean, c.atRandom.mean, 1.1, 2)
	if c.got.requests >= 500 {
		compare(c.got.p99, c.inTurn.p99, c.atRandom.p99, 1.3, 10)
	}
	return worse, better && !worse
}

// averageBaselines returns the average of the two least-connections results.
func (c policyComparison) averageBaselines() workloadResult {
	a, b := c.inTurn, c.atRandom
	return workloadResult{mean: (a.mean + b.mean) / 2, p99: (a.p99 + b.p99) / 2, failed: (a.failed + b.failed) / 2}
}

// isFarWorse reports whether the default chain is far worse than the least-connections baselines.
func (c policyComparison) isFarWorse() bool {
	base := c.averageBaselines()
	return c.got.mean > 1.5*base.mean || c.got.failed > 1.5*base.failed+5
}

func (c policyComparison) String() string {
	base := c.averageBaselines()
	return fmt.Sprintf("mean %.0f ms (least connections %.0f), p99 %.0f ms (%.0f), failed %.1f%% (%.1f%%)",
		c.got.mean, base.mean, c.got.p99, base.p99, c.got.failed, base.failed)
}

//ci:slow
func TestWorkloadVerdicts(t *testing.T) {
	result := func(requests int, mean, p99, failed float64) workloadResult {
		return workloadResult{requests: requests, mean: mean, p99: p99, failed: failed}
	}
	for _, tt := range []struct {
		name                 string
		got                  workloadResult
		worse, better, gross bool
	}{
		{"within the noise", result(1000, 122, 430, 2.8), false, false, false},
		{"higher mean", result(1000, 124, 300, 1), true, false, false},
		{"much higher mean", result(1000, 160, 300, 1), true, false, true},
		{"lower mean", result(1000, 88, 300, 1), false, true, false},
		{"lower mean and higher p99", result(1000, 88, 440, 1), true, false, false},
		{"p99 of few requests", result(499, 100, 900, 1), false, false, false},
		{"more failures", result(1000, 50, 100, 3), true, false, false},
		{"many more failures", result(1000, 50, 100, 8), true, false, true},
		{"failures of few requests", result(100, 100, 300, 5), false, false, false},
		{"fewer failures and higher mean", result(1000, 150, 300, 0), false, true, false},
	} {
		c := policyComparison{tt.got, result(1000, 100, 300, 1), result(1000, 110, 330, 2)}
		if worse, better := c.judgeResults(); worse != tt.worse || better != tt.better || c.isFarWorse() != tt.gross {
			t.Errorf("%s: worse, better, gross = %v, %v, %v; want %v, %v, %v",
				tt.name, worse, better, c.isFarWorse(), tt.worse, tt.better, tt.gross)
		}
	}
}
