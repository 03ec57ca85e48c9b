package health

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
)

// pacedFarm simulates the members of a farm that is down, with rise = 2 and an interval of 5 s.
type pacedFarm struct {
	mu      sync.Mutex
	working []bool
	passes  []int // consecutive
	checks  []int
}

func startPacedFarm(t *testing.T, size int) *pacedFarm {
	f := &pacedFarm{working: make([]bool, size), passes: make([]int, size), checks: make([]int, size)}
	pacer := newCheckPacer(func() bool { _, up := f.count(); return up == 0 })
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	for i := range size {
		wg.Go(func() {
			pacer.run(ctx, config.Check{Interval: 5 * time.Second, Rise: 2}, false, func() (down bool) {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.checks[i]++
				f.passes[i]++
				if !f.working[i] {
					f.passes[i] = 0
				}
				return f.passes[i] < 2
			})
		})
	}
	return f
}

func (f *pacedFarm) count() (checks, up int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, n := range f.passes {
		checks += f.checks[i]
		if n >= 2 {
			up++
		}
	}
	return checks, up
}

func (f *pacedFarm) checksDuring(d time.Duration) int {
	before, _ := f.count()
	time.Sleep(d)
	after, _ := f.count()
	return after - before
}

func (f *pacedFarm) repair(from, to int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := from; i < to; i++ {
		f.working[i] = true
	}
}

func TestLargeFarmIsCheckedCheaplyAndRecoversQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startPacedFarm(t, 200)
		time.Sleep(2 * time.Second)
		if n := f.checksDuring(10 * time.Second); n > 400+maxFastChecks*51 {
			t.Errorf("%d checks in 10 s exceed the limit", n)
		}
		f.repair(0, 200)
		time.Sleep(time.Second)
		if _, up := f.count(); up != 200 {
			t.Errorf("%d members are up after 1 s, want 200", up)
		}
		if n := f.checksDuring(10 * time.Second); n != 400 {
			t.Errorf("%d checks in 10 s after the recovery, want 400", n)
		}
	})
}

func TestAnyMemberOfSmallFarmRecoversQuickly(t *testing.T) {
	for i := range maxFastChecks {
		synctest.Test(t, func(t *testing.T) {
			f := startPacedFarm(t, maxFastChecks)
			time.Sleep(2 * time.Second)
			f.repair(i, i+1)
			time.Sleep(401 * time.Millisecond)
			if _, up := f.count(); up != 1 {
				t.Errorf("member %d is not up after two fast checks", i)
			}
			time.Sleep(time.Second)
			if n := f.checksDuring(10 * time.Second); n != 2*maxFastChecks {
				t.Errorf("%d checks in 10 s with one member up, want %d", n, 2*maxFastChecks)
			}
		})
	}
}
