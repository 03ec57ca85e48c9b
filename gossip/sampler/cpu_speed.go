package sampler

import (
	"math"
	"runtime"
	"time"
)

// Speed returns how fast one CPU of this host is: millions of steps a second of a short floating-point loop, the best of
// several slices of the time d. What counts is the time in which the CPU was ours, not that on the clock: a host that was busy at its
// first start would be slow for good. It takes d of it; 100 ms are plenty. The unit is arbitrary, only ratios between hosts mean
// something.
//
// It is mod_backhand's arriba: measured once, at the first start, and kept. It reads the real clock and does not end in a
// synctest bubble, where time stands still meanwhile.
func Speed(d time.Duration) float64 {
	runtime.LockOSThread() // whose time is read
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
			break // the others have the CPU; one slice is less exact, and not wrong
		}
	}
	return best
}

// maxWallTimeFactor is how many times longer than asked for it may take on a busy host, whose start waits for it.
const maxWallTimeFactor = 10

// measureSpeed measures one slice, by the time that ran tells.
func measureSpeed(d time.Duration, cpuTime func() time.Duration) float64 {
	const batch = 4096 // some µs, so that looking at the clock costs little
	x, steps := 1.0, 0
	for start := cpuTime(); ; {
		x = runBenchmarkLoop(x, batch)
		steps += batch
		took := cpuTime() - start
		if took < d || took <= 0 {
			continue
		}
		if math.IsNaN(x) { // never; but with x unused the compiler might drop the work
			return 0
		}
		return float64(steps) / 1e6 / took.Seconds()
	}
}

// runBenchmarkLoop does n steps, each of which needs the one before: a multiplication, a division and an addition. x
// comes to the square root of 3: a round number might be divided faster.
func runBenchmarkLoop(x float64, n int) float64 {
	for range n {
		x = 0.7*x + 0.9/x
	}
	return x
}
