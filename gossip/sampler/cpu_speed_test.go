package sampler

import (
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestSpeed(t *testing.T) {
	for _, d := range []time.Duration{0, 10 * time.Millisecond} {
		if got := Speed(d); !(got > 0) || math.IsInf(got, 0) {
			t.Errorf("Speed(%v) = %v, want a number above 0", d, got)
		}
	}
}

// The CPU speed benchmark must measure the same speed on a busy host, even though it takes more
// wall time there.
func TestSpeedUsesThreadCPUTime(t *testing.T) {
	if _, ok := threadCPUTime(); !ok {
		t.Skip("thread CPU time is not available on this system")
	}
	alone := Speed(50 * time.Millisecond)
	var done atomic.Bool
	var wg sync.WaitGroup
	for range 8 * runtime.NumCPU() {
		wg.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			for x := 1.0; !done.Load(); {
				x = runBenchmarkLoop(x, 1000)
			}
		})
	}
	busy := Speed(50 * time.Millisecond)
	done.Store(true)
	wg.Wait()
	if busy < alone/3 { // the bound is loose because busy hyperthreads slow each other down
		t.Errorf("got speed %.1f on a busy host and %.1f on an idle one, want at least a third", busy, alone)
	}
}

func TestBenchmarkLoopConvergesToSqrt3(t *testing.T) {
	if got := runBenchmarkLoop(1, 1000); math.Abs(got-math.Sqrt(3)) > 1e-9 {
		t.Errorf("got %v, want the square root of 3", got)
	}
}
