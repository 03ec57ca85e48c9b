package origin

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// An arrival describes a job: when it arrives, how long its work takes, and when it should end.
type arrival struct{ at, work, end time.Duration }

const s = time.Second

func TestWorkQueue(t *testing.T) {
	for _, row := range []struct {
		name  string
		slots int
		works []arrival
		by    map[time.Duration]float64 // slowness by the time at which it takes effect
	}{
		{"single job", 1, []arrival{{0, 3 * s, 3 * s}}, nil},
		{"one job runs per slot", 2, []arrival{{0, 3 * s, 3 * s}, {s, 3 * s, 4 * s}}, nil},
		{"a queued job starts when the first slot is free", 2, []arrival{{0, 3 * s, 3 * s}, {0, 5 * s, 5 * s}, {s, s, 4 * s}}, nil},
		{"first come, first served", 1, []arrival{{0, 3 * s, 3 * s}, {s, 5 * s, 8 * s}, {2 * s, s, 9 * s}}, nil},
		{"a slow member takes longer", 1, []arrival{{0, 3 * s, 9 * s}}, map[time.Duration]float64{0: 3}},
		{"a slowdown affects the remaining work", 1, []arrival{{0, 3 * s, 7 * s}}, map[time.Duration]float64{s: 3}},
		{"speed recovers after a slowdown", 1, []arrival{{0, 3 * s, 5 * s}}, map[time.Duration]float64{s: 3, 4 * s: 1}},
		{"a slowdown affects queued jobs", 1, []arrival{{0, 2 * s, 3 * s}, {0, s, 5 * s}}, map[time.Duration]float64{s: 2}},
		{"a job starts at once after an idle period", 1, []arrival{{0, s, s}, {10 * s, s, 11 * s}}, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				st, began := NewWorkQueue(row.slots), time.Now()
				got := make([]time.Duration, len(row.works))
				var wait sync.WaitGroup
				for at, by := range row.by {
					wait.Go(func() {
						time.Sleep(at)
						st.SetSlowness(by)
					})
				}
				for i, a := range row.works {
					wait.Go(func() {
						time.Sleep(a.at + time.Duration(i)*time.Microsecond) // keep the order of the table
						st.Do(a.work)
						got[i] = time.Since(began).Round(time.Millisecond)
					})
				}
				wait.Wait()
				for i, a := range row.works {
					if got[i] != a.end {
						t.Errorf("job %d ended after %v, want %v", i, got[i], a.end)
					}
				}
				if n := st.Load(); n != 0 {
					t.Errorf("Load() = %d, want 0", n)
				}
			})
		})
	}
}

// A timer that fires late must not delay the waiting jobs. Each job counts as started at the time
// when the previous job should have ended.
func TestLateTimersDoNotReduceCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, now := NewWorkQueue(1), time.Now()
		st.running = []*job{{1, now, make(chan struct{})}}
		st.waiting = []*job{{2, time.Time{}, make(chan struct{})}, {4, time.Time{}, make(chan struct{})}}
		jobs := slices.Concat(st.running, st.waiting)
		st.advance(now.Add(3500 * time.Millisecond)) // the timers of the first two have not fired
		if len(st.running) != 1 || st.running[0] != jobs[2] || !jobs[2].runningSince.Equal(now.Add(3*s)) {
			t.Errorf("running: %+v, want the third, from 3 s on", st.running)
		}
		for i, j := range jobs[:2] {
			select {
			case <-j.done:
			default:
				t.Errorf("job %d has not ended", i)
			}
		}
		st.timer.Stop()
	})
}
