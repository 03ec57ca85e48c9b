package admit

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/gossip/node"
)

func TestWaitingRequestIsInFlightButNotWork(t *testing.T) {
	for _, row := range []struct {
		name     string
		events   func(m *Meter)
		wantMu   float64 // expected service rate, ignoring decay
		inFlight int
		average  float64
	}{
		{"works for a second", func(m *Meter) {
			r := m.begin(at(0))
			r.End(at(1), node.Completed, time.Second, false)
		}, 1, 0, 1},
		{"waits for the client in the second half", func(m *Meter) {
			r := m.begin(at(0))
			r.Rest(at(0.5))
			r.End(at(1), node.Completed, time.Second, false)
		}, 2, 0, 0.5},
		{"waits in the middle", func(m *Meter) {
			r := m.begin(at(0))
			r.Rest(at(0.25))
			r.Work(at(0.75))
			r.End(at(1), node.Completed, time.Second, false)
		}, 2, 0, 0.5},
		{"repeated calls are ignored", func(m *Meter) {
			r := m.begin(at(0))
			r.Work(at(0.1))
			r.Rest(at(0.25))
			r.Rest(at(0.5))
			r.Work(at(0.75))
			r.Work(at(0.8))
			r.End(at(1), node.Completed, time.Second, false)
			r.End(at(1), node.Completed, time.Second, false)
			r.Rest(at(1))
		}, 2, 0, 0.5},
		{"another request waits forever", func(m *Meter) {
			slow := m.begin(at(0))
			slow.Rest(at(0))
			r := m.begin(at(0))
			r.End(at(1), node.Completed, time.Second, false)
		}, 1, 1, 1},
		{"zero Metered value", func(m *Meter) {
			var r Metered
			r.Rest(at(0))
			r.Work(at(0))
			r.End(at(1), node.Completed, time.Second, true)
		}, 0, 0, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			m := NewMeter(4, at(0))
			row.events(m)
			s := readMeter(m, at(1))
			// Allow a 40% error in the service rate, because the meter's averages may decay twice
			// before the request ends.
			if math.Abs(s.Mu-row.wantMu) > 0.4*row.wantMu || s.InFlight != row.inFlight || !near(s.Average, row.average) {
				t.Errorf("Mu %v, %d in flight, %v on average; want %v, %d, %v",
					s.Mu, s.InFlight, s.Average, row.wantMu, row.inFlight, row.average)
			}
		})
	}
}

func TestSlowReadersDoNotSlowTheOrigin(t *testing.T) {
	m := NewMeter(1, at(0))
	readers := make([]Metered, 10)
	end := 0.0
	for i := range 3000 { // each request works for 0.1 s in turn and then waits 0.9 s for its client
		r := &readers[i%len(readers)]
		r.End(at(end), node.Completed, time.Second, false)
		*r = m.begin(at(end))
		end += 0.1
		r.Rest(at(end))
	}
	if s := readMeter(m, at(end)); s.InFlight != 10 || s.Mu < 9.5 || s.Mu > 10.5 {
		t.Errorf("got Mu %v with %d in flight, want 10 and 10", s.Mu, s.InFlight)
	}
}

// For any sequence of calls, the meter's counts match a simple model.
func TestMeteredNeverMiscounts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m, now := NewMeter(2, at(0)), at(0)
		requests := make([]Metered, 4)
		working, resting := map[int]bool{}, map[int]bool{}
		rt.Repeat(map[string]func(*rapid.T){
			"time": func(rt *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(-5, 2000).Draw(rt, "ms")) * time.Millisecond)
			},
			"begin": func(rt *rapid.T) {
				i := rapid.IntRange(0, 3).Draw(rt, "request")
				if !working[i] && !resting[i] {
					requests[i], working[i] = m.begin(now), true
				}
			},
			"rest": func(rt *rapid.T) {
				i := rapid.IntRange(0, 3).Draw(rt, "request")
				requests[i].Rest(now)
				if working[i] {
					delete(working, i)
					resting[i] = true
				}
			},
			"work": func(rt *rapid.T) {
				i := rapid.IntRange(0, 3).Draw(rt, "request")
				requests[i].Work(now)
				if resting[i] {
					delete(resting, i)
					working[i] = true
				}
			},
			"end": func(rt *rapid.T) {
				i := rapid.IntRange(0, 3).Draw(rt, "request")
				requests[i].End(now, node.GaveUp, 0, false)
				delete(working, i)
				delete(resting, i)
			},
			"": func(rt *rapid.T) {
				if m.inFlight != len(working)+len(resting) || m.waiting != len(resting) {
					rt.Fatalf("got %d in flight, %d waiting; want %d, %d",
						m.inFlight, m.waiting, len(working)+len(resting), len(resting))
				}
				if got := m.Load(now); got.InFlight != float64(len(working)) || got.Mu < 0 || math.IsNaN(got.Mu) {
					rt.Fatalf("load %+v does not match the model", got)
				}
			},
		})
	})
}
