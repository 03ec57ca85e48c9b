package admit

import (
	"math"
	"sync"
	"testing"
	"time"

	"backhand/gossip/node"
)

// The at helper returns the time that is the given number of seconds after the start of the test.
func at(seconds float64) time.Time {
	return start().Add(time.Duration(seconds * float64(time.Second)))
}

func near(got, want float64) bool { return math.Abs(got-want) <= 1e-6*max(1, math.Abs(want)) }

// readMeter returns the meter's values at time now.
func readMeter(m *Meter, now time.Time) node.Service {
	var s node.Service
	m.Read(&s, now)
	return s
}

func TestMeterCountsOnePeriod(t *testing.T) {
	m := NewMeter(4, at(0))
	first := m.begin(at(0))
	m.begin(at(1))
	first.End(at(2), node.Completed, 2*time.Second, false)
	second := m.begin(at(2))
	second.End(at(3), node.Failed, time.Second, false)
	third := m.begin(at(3))
	third.End(at(4), node.GaveUp, time.Second, false)
	m.Refuse()
	s := readMeter(m, at(4))
	if s.Slots != 4 || s.InFlight != 1 {
		t.Errorf("%v slots, %d in flight; want 4 and 1", s.Slots, s.InFlight)
	}
	if !near(s.Arrivals, 1) || !near(s.Completions, 0.25) || !near(s.Errors, 0.25) || !near(s.Refusals, 0.25) {
		t.Errorf("per second: got %v arrivals, %v completions, %v errors, %v refusals; want 1, 0.25, 0.25, 0.25", s.Arrivals, s.Completions, s.Errors, s.Refusals)
	}
	if want := (1 + 2 + 2 + 2) / 4.; !near(s.Average, want) {
		t.Errorf("%v in flight on average, want %v", s.Average, want)
	}
}

func TestMeterResetsEachPeriod(t *testing.T) {
	m := NewMeter(1, at(0))
	r := m.begin(at(0))
	r.End(at(1), node.Completed, time.Second, false)
	m.Refuse()
	readMeter(m, at(1))
	s := readMeter(m, at(2))
	if s.Arrivals != 0 || s.Completions != 0 || s.Refusals != 0 || s.Average != 0 {
		t.Errorf("idle period: got %+v, want zero rates", s)
	}
}

func TestMeterKeepsCountsOfEmptyPeriod(t *testing.T) {
	m := NewMeter(1, at(0))
	m.begin(at(0))
	if s := readMeter(m, at(0)); s.Arrivals != 0 || s.InFlight != 1 {
		t.Errorf("empty period: got %v arrivals per second, %d in flight; want 0, 1", s.Arrivals, s.InFlight)
	}
	if s := readMeter(m, at(-5)); s.Arrivals != 0 {
		t.Errorf("clock went backwards: got %v arrivals per second, want 0", s.Arrivals)
	}
	if s := readMeter(m, at(2)); !near(s.Arrivals, 0.5) || !near(s.Average, 1) {
		t.Errorf("got %v arrivals per second, average %v; want 0.5, 1 (counting from before the first Read)", s.Arrivals, s.Average)
	}
}

// recordRounds records several consecutive rounds of n concurrent requests, and returns the time
// at which the last round ends. The remaining arguments are the start time, the duration of one
// round (both in seconds), and the number of rounds.
func recordRounds(m *Meter, n int, from, each float64, times int) float64 {
	requests := make([]Metered, n)
	for i := range times {
		for r := range requests {
			requests[r] = m.begin(at(from + float64(i)*each))
		}
		for r := range requests {
			requests[r].End(at(from+float64(i+1)*each), node.Completed, 0, false)
		}
	}
	return from + float64(times)*each
}

func TestMuIsTheRateOfOneBusySlot(t *testing.T) {
	for _, row := range []struct {
		name  string
		slots float64
		n     int
		each  float64
		want  float64
	}{
		{"one slot, always busy", 1, 1, 0.1, 10},
		{"four slots, all busy", 4, 4, 0.1, 10},
		{"four slots, one busy", 4, 1, 0.1, 10},
		{"two requests share one slot at half speed", 1, 2, 0.2, 10},
	} {
		t.Run(row.name, func(t *testing.T) {
			m := NewMeter(row.slots, at(0))
			if s := readMeter(m, at(0)); s.Mu != 0 {
				t.Errorf("Mu is %v before any request, want 0", s.Mu)
			}
			end := recordRounds(m, row.n, 0, row.each, 300)
			// Allow a 5% error in the service rate, because the meter counts a request only when it
			// ends.
			if s := readMeter(m, at(end)); math.Abs(s.Mu-row.want) > 0.05*row.want {
				t.Errorf("Mu is %v, want %v", s.Mu, row.want)
			}
		})
	}
}

func TestMuDecaysWithinSeconds(t *testing.T) {
	m := NewMeter(1, at(0))
	end := recordRounds(m, 1, 0, 0.1, 300)  // 10 per second
	end = recordRounds(m, 1, end, 0.5, 120) // a minute at 2 per second
	if s := readMeter(m, at(end)); math.Abs(s.Mu-2) > 0.2 {
		t.Errorf("Mu is %v a minute after the origin became slow, want 2", s.Mu)
	}
}

func TestMuDecaysEquallyForShortRequests(t *testing.T) {
	m := NewMeter(1, at(0))
	end := recordRounds(m, 1, 0, 0.0001, 300_000) // 30 s at 10,000 per second
	end = recordRounds(m, 1, end, 0.0002, 15_000) // 3 s (muDecay) at 5,000 per second
	want := 5000 + 5000/math.E
	if s := readMeter(m, at(end)); math.Abs(s.Mu-want) > 0.005*want {
		t.Errorf("Mu is %v, want %v", s.Mu, want)
	}
}

func TestMuOutlastsAnIdleDay(t *testing.T) {
	m := NewMeter(2, at(0))
	end := recordRounds(m, 1, 0, 0.02, 500)
	want := readMeter(m, at(end)).Mu
	for i := range 24 * 60 * 60 {
		end += 1
		if s := readMeter(m, at(end)); !near(s.Mu, want) {
			t.Fatalf("Mu is %v after %d idle seconds, was %v", s.Mu, i+1, want)
		}
	}
	if s := readMeter(m, at(end+1e6)); !near(s.Mu, want) {
		t.Errorf("Mu is %v after one long silence, was %v", s.Mu, want)
	}
	end = recordRounds(m, 1, end+1e6, 0.1, 3)
	if s := readMeter(m, at(end)); math.Abs(s.Mu-10) > 1 {
		t.Errorf("Mu is %v after three new requests, want 10", s.Mu)
	}
}

func TestServeTimeCoversOnlyHops(t *testing.T) {
	m := NewMeter(1, at(0))
	own := m.begin(at(0))
	own.End(at(0), node.Completed, time.Hour, false)
	if s := readMeter(m, at(1)); s.Served != 0 || s.ServeTime != 0 {
		t.Errorf("after a direct client request: got Served %d, ServeTime %v; want 0, 0", s.Served, s.ServeTime)
	}
	for i := range 1000 {
		took := 100 * time.Millisecond
		if i == 0 {
			took = time.Second
		}
		r := m.begin(at(1))
		r.End(at(1), node.Completed, took, true)
		if s := readMeter(m, at(1)); i == 0 && s.ServeTime != time.Second {
			t.Errorf("after the first request: got ServeTime %v, want 1s", s.ServeTime)
		}
	}
	s := readMeter(m, at(2))
	if s.Served != 1000 || s.ServeTime < 99*time.Millisecond || s.ServeTime > 101*time.Millisecond {
		t.Errorf("got Served %d, ServeTime %v; want 1000, about 100ms", s.Served, s.ServeTime)
	}
}

func TestMeterConcurrentUse(t *testing.T) {
	m := NewMeter(4, at(0))
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range 100 {
				now := at(float64(i) / 100)
				r := m.begin(now)
				m.Refuse()
				r.Rest(now)
				m.Load(now)
				if i%2 == 0 {
					r.Work(now)
				}
				r.End(now, node.Completed, time.Millisecond, true)
			}
		})
	}
	wg.Wait()
	if s := readMeter(m, at(2)); s.InFlight != 0 || s.Served != 800 || !near(s.Arrivals, 400) {
		t.Errorf("got %d in flight, %d served, %v arrivals per second; want 0, 800, 400", s.InFlight, s.Served, s.Arrivals)
	}
}

func TestMeterSetSlots(t *testing.T) {
	m := NewMeter(1, at(0))
	r := m.begin(at(0))
	for range 3 {
		m.begin(at(0))
	}
	m.Configure(MeterOptions{Slots: 2}, at(2)) // one slot was busy for two seconds; from now on two are
	r.End(at(3), node.Completed, time.Second, false)
	s := readMeter(m, at(3))
	if s.Slots != 2 || s.InFlight != 3 {
		t.Errorf("%v slots, %d in flight; want 2 and 3", s.Slots, s.InFlight)
	}
	// The workers were busy for four seconds in total and completed one request, so the service
	// rate Mu is 1/4 per second. The estimate may be higher, because the meter gives older work
	// less weight.
	if s.Mu < 1/4. || s.Mu > 1/2. {
		t.Errorf("Mu is %v, want 1/4 to 1/2", s.Mu)
	}
}

func (m *Meter) beginWithin(now time.Time, limit float64) (r Metered, ok bool) {
	ok = m.Admit(&r, now, Job{Limit: limit})
	return
}

func (m *Meter) begin(now time.Time) (r Metered) {
	m.Admit(&r, now, Job{Limit: math.Inf(1)})
	return
}

func start() time.Time { return time.Date(2026, time.November, 21, 12, 0, 0, 0, time.UTC) }
