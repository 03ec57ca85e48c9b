package sampler

import (
	"math"
	"runtime"
	"time"
)

// Speed benchmarks one CPU for d of CPU time; 100 ms is plenty. It returns the best of several runs
// of a floating-point loop, in millions of iterations per second. Only ratios between hosts are
// meaningful. Using CPU time keeps a host that is busy at startup from being rated slow forever.
//
// This is mod_backhand's arriba, which is measured at the first start and persisted. Speed needs
// the real clock and does not return in a synctest bubble, where time does not advance.
func Speed(d time.Duration) float64 {
	runtime.LockOSThread() // CPU time is measured per thread
	defer runtime.UnlockOSThread()
	began := time.Now()
	cpuTime := func() time.Duration {
		if t, ok := threadCPUTime(); ok {
			return t
		}
		return time.Since(began)
	}
	const slices = 10
	best := 0.0
	for range slices {
		best = max(best, measureSpeed(d/slices, cpuTime))
		if time.Since(began) > maxWallTimeFactor*d {
			break // the host is busy; fewer runs are less precise but still valid
		}
	}
	return best
}

// maxWallTimeFactor limits Speed, which delays startup, to this multiple of d on a busy host.
const maxWallTimeFactor = 10

// measureSpeed runs the benchmark for d, as measured by cpuTime.
func measureSpeed(d time.Duration, cpuTime func() time.Duration) float64 {
	const batch = 4096 // a few µs of work, to amortize reading the clock
	x, steps := 1.0, 0
	for start := cpuTime(); ; {
		x = runBenchmarkLoop(x, batch)
		steps += batch
		took := cpuTime() - start
		if took < d || took <= 0 {
			continue
		}
		if math.IsNaN(x) { // never true, but using x stops the compiler from removing the loop
			return 0
		}
		return float64(steps) / 1e6 / took.Seconds()
	}
}

// runBenchmarkLoop runs n dependent steps of multiplication, division and addition. x converges to
// the square root of 3, because dividing by a round number might be faster.
func runBenchmarkLoop(x float64, n int) float64 {
	for range n {
		x = 0.7*x + 0.9/x
	}
	return x
}
