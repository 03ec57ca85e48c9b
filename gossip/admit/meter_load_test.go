package admit

import (
	"math"
	"testing"
	"time"

	"backhand/gossip/node"
)

// failRequest records a request that fails immediately.
func failRequest(m *Meter, now time.Time) {
	r := m.begin(now)
	r.End(now, node.Failed, 0, false)
}

func TestErrorsCountAsLoadOnlyAtAnOutlier(t *testing.T) {
	for _, tc := range []struct {
		name            string
		errors          int
		usual, at, want float64
	}{
		{"occasional errors", 2, 0, 0, 0},
		{"a series", 3, 0, 0, 3},
		{"a long series is capped", 100, 0, 0, 9},
		{"old errors expire", 100, 0, 6, 0},
		{"the farm fails too", 100, 0.9, 0, 0},
	} {
		m := NewMeter(4, at(0))
		m.health.SetBaseline(node.StatusMix{Failed: tc.usual})
		for range tc.errors {
			failRequest(m, at(0))
		}
		if got := m.Load(at(tc.at)).InFlight; got != tc.want {
			t.Errorf("%s: load %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestErrorsAreNotInTheAverage(t *testing.T) {
	m := NewMeter(4, at(0))
	for range 100 {
		failRequest(m, at(0))
	}
	if s := readMeter(m, at(2)); s.Average != 0 || s.InFlight != 0 || s.Errors != 50 || s.Mu != 0 {
		t.Errorf("got Average %v, InFlight %d, Errors %v, Mu %v; want 0, 0, 50, 0", s.Average, s.InFlight, s.Errors, s.Mu)
	}
}

func TestOnlyFailuresCountAsLoadAfterEnd(t *testing.T) {
	m := NewMeter(4, at(0))
	for _, result := range []node.Result{node.Completed, node.GaveUp} {
		r := m.begin(at(0))
		r.End(at(1), result, time.Second, true)
	}
	m.Refuse()
	if got := m.Load(at(1)).InFlight; got != 0 {
		t.Errorf("got %v in flight, want 0", got)
	}
}

func TestLoadMatchesBeat(t *testing.T) {
	m := NewMeter(4, at(0))
	m.SetPrior(20)
	end := recordRounds(m, 2, 0, 0.1, 50)
	m.begin(at(end))
	failRequest(m, at(end))
	now := at(end + 0.3)
	got := m.Load(now)
	if s := readMeter(m, now); got.InFlight != 1 || got.InFlight != float64(s.InFlight) || got.Slots != s.Slots || got.Mu != s.Mu {
		t.Errorf("got load %+v, want 1 in flight and the same values as the beat %+v", got, s)
	}
}

func TestBeginWithinALimit(t *testing.T) {
	for _, row := range []struct {
		name     string
		inFlight int
		failed   int
		limit    float64
		want     bool
	}{
		{"idle origin with limit 0", 0, 0, 0, true},
		{"at the limit", 3, 0, 3, true},
		{"above a fractional limit", 3, 0, 2.5, false},
		{"one more than the limit", 4, 0, 3, false},
		{"errors do not count", 1, 3, 3, true},
		{"negative limit", 0, 0, -1, false},
		{"no limit", 1000, 0, math.Inf(1), true},
	} {
		t.Run(row.name, func(t *testing.T) {
			m := NewMeter(4, at(0))
			for range row.inFlight {
				m.begin(at(0))
			}
			for range row.failed {
				failRequest(m, at(0))
			}
			before := row.inFlight + row.failed
			r, ok := m.beginWithin(at(0), row.limit)
			want := before
			if row.want {
				want++
			}
			if got := m.Load(at(0)).InFlight; ok != row.want || got != float64(want) {
				t.Fatalf("got admitted %v with %v in flight, want %v and %d", ok, got, row.want, want)
			}
			r.End(at(1), node.GaveUp, time.Second, false)
			s := readMeter(m, at(1))
			if s.InFlight != row.inFlight || s.Refusals != 0 || s.Arrivals != float64(want) {
				t.Errorf("after End: got %d in flight, %v refusals, %v arrivals; want %d, 0, %d", s.InFlight, s.Refusals, s.Arrivals, row.inFlight, want)
			}
		})
	}
}

func TestPriorOfMu(t *testing.T) {
	for _, row := range []struct {
		name   string
		prior  float64
		events func(m *Meter)
		low    float64
		high   float64
	}{
		{"no prior and no samples", 0, func(*Meter) {}, 0, 0},
		{"prior only", 20, func(*Meter) {}, 20, 20},
		{"one long request is outweighed by the prior", 20, func(m *Meter) {
			r := m.begin(at(0))
			r.End(at(0.8), node.Completed, 800*time.Millisecond, false) // 3 completions in 0.9 s, minus the decay
		}, 3.3, 4},
		{"many samples outweigh the prior", 20, func(m *Meter) { recordRounds(m, 4, 0, 0.5, 100) }, 2, 2.5},
		{"samples decay while idle", 20, func(m *Meter) {
			recordRounds(m, 4, 0, 0.5, 100)
			m.Load(at(1e5))
		}, 19.99, 20},
		{"a stalled origin gets slower with each second", 20, func(m *Meter) {
			for range 4 {
				m.begin(at(0))
			}
			m.Load(at(10)) // about 12 slot-seconds of decayed work outweigh the prior
		}, 0.16, 0.19},
		{"prior is reset", 0, func(m *Meter) {
			m.SetPrior(20)
			m.SetPrior(0)
		}, 0, 0},
		{"negative prior", -1, func(*Meter) {}, 0, 0},
		{"NaN prior", math.NaN(), func(*Meter) {}, 0, 0},
		{"infinite prior", math.Inf(1), func(*Meter) {}, 0, 0},
		{"subnormal prior", math.SmallestNonzeroFloat64, func(*Meter) {}, 0, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			m := NewMeter(4, at(0))
			m.SetPrior(row.prior)
			row.events(m)
			s := node.Service{}
			m.Read(&s, m.createdAt.Add(m.updatedAt))
			if !(s.Mu >= row.low && s.Mu <= row.high) {
				t.Errorf("Mu is %v, want %v to %v", s.Mu, row.low, row.high)
			}
		})
	}
}

func TestErrorsOfPinnedRequestsDoNotMakeAnOutlier(t *testing.T) {
	for _, pinned := range []bool{false, true} {
		m := NewMeter(4, at(0))
		for range 20 {
			var r Metered
			m.Admit(&r, at(0), Job{Limit: 1, Pinned: pinned})
			r.End(at(0), node.Failed, 0, false)
		}
		if got := readMeter(m, at(1)).Outlier; got == pinned {
			t.Errorf("pinned %v: Outlier is %v, want %v", pinned, got, !pinned)
		}
	}
}

func TestLocalLoadIsExact(t *testing.T) {
	now, live := time.Now(), new(node.Live)
	m := NewMeter(4, now)
	m.SetFarm(&node.Farm{Self: &node.Member{Node: new(node.Node), Live: live}})
	check := func(when string, want float64) {
		t.Helper()
		if at, busy, _, _, _ := live.EstimateLoad(3); busy != want || at < node.Nanos(now.Add(time.Hour)) {
			t.Errorf("%s: got load %v at %v, want %v that does not age", when, busy, at, want)
		}
	}
	hop := m.begin(now)
	check("during a peer's request", 1)
	live.Heard(m.WorkLoad(now), now)
	hop.Rest(now)
	check("while it waits", 0)
	hop.Work(now)
	check("when it continues", 1)
	hop.End(now, node.Completed, 0, true)
	check("after it", 0)
	live.Start()
	check("with an assigned request", 1)
	m.begin(now)
	check("with an own request", 1)
}
