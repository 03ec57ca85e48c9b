package trace

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

func defaultSpec() Spec {
	return Spec{
		Seed: 7, Fronts: 4, Members: 24, Slots: 4, Slow: 5, SlowBy: 3, Antagonist: true,
		MeanWork: 50 * time.Millisecond, Variation: 2.3, Load: .85, Duration: 300 * time.Second,
	}
}

func generateTrace(t *testing.T, s Spec) Trace {
	t.Helper()
	tr, err := s.Generate()
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

func checkNear(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if math.Abs(got/want-1) > tolerance {
		t.Errorf("%s is %v, want %v within %v %%", what, got, want, 100*tolerance)
	}
}

func TestParetoMeanAndVariation(t *testing.T) {
	for _, variation := range []float64{.5, 1, 2.3, 5} {
		p := newPareto(exponent, .05, variation)
		checkNear(t, "the mean", p.moment(1), .05, 1e-6)
		checkNear(t, "the variation", math.Sqrt(p.moment(2)/(.05*.05)-1), variation, 1e-6)
		checkNear(t, "the minimum", p.quantile(0), p.low, 1e-9)
		checkNear(t, "the maximum", p.quantile(math.Nextafter(1, 0)), p.high, 1e-6)
	}
	// The quantile function and the mean must describe the same Pareto distribution, so the average
	// of evenly spaced quantiles must equal the mean.
	p, sum := newPareto(exponent, .05, 2.3), 0.
	const steps = 1_000_000
	for i := range steps {
		sum += p.quantile((float64(i) + .5) / steps)
	}
	checkNear(t, "the mean of the values", sum/steps, .05, 1e-3)
	checkNear(t, "the minimum work", p.low, .01766, 1e-3)
}

// The default spec, which has 24 members, must produce about 1,335 requests per second.
func TestRate(t *testing.T) { checkNear(t, "the rate", defaultSpec().Rate(), 1335, .001) }

func TestTraceMatchesSpec(t *testing.T) {
	s := defaultSpec()
	tr := generateTrace(t, s)
	checkNear(t, "the number of requests", float64(len(tr.Requests)), s.Rate()*s.Duration.Seconds(), .01)
	var works, squares float64
	fronts := make([]int, s.Fronts)
	for i, q := range tr.Requests {
		if (i > 0 && q.At < tr.Requests[i-1].At) || q.At >= s.Duration {
			t.Fatalf("request %d is due at %v", i, q.At)
		}
		w := q.Work.Seconds()
		works, squares = works+w, squares+w*w
		fronts[q.Front]++
	}
	n := float64(len(tr.Requests))
	checkNear(t, "the mean work", works/n, .05, .03)
	checkNear(t, "the variation of the work", math.Sqrt(squares/n/(works/n)/(works/n)-1), 2.3, .1)
	for i, f := range fronts {
		checkNear(t, "the share of front "+string(rune('0'+i)), float64(f)/n, .25, .02)
	}
}

func TestRandomStreamsAreIndependent(t *testing.T) {
	same := func(a, b Request) bool { return a.At == b.At && a.Work == b.Work }
	s := defaultSpec()
	s.Duration = 20 * time.Second
	first := generateTrace(t, s)
	if again := generateTrace(t, s); !slices.Equal(first.Requests, again.Requests) || !slices.Equal(first.Events, again.Events) {
		t.Error("the same spec produced a different trace")
	}
	s.Fronts = 24
	if other := generateTrace(t, s); !slices.EqualFunc(first.Requests, other.Requests, same) || !slices.Equal(first.Events, other.Events) {
		t.Error("changing the number of fronts changed the requests or events")
	}
	s.Seed++
	if other := generateTrace(t, s); slices.EqualFunc(first.Requests, other.Requests, same) {
		t.Error("a different seed produced the same requests")
	}
}

// statesAt replays the events up to the given time. It returns the slowdown factor of each
// member and the number of members that are failing.
func statesAt(events []Event, members int, at time.Duration) (by []float64, failing int) {
	by = make([]float64, members)
	fails := make([]bool, members)
	for _, e := range events {
		if e.At <= at {
			by[e.Member], fails[e.Member] = e.Slowness, e.Fails
		}
	}
	for _, f := range fails {
		if f {
			failing++
		}
	}
	return by, failing
}

func TestSlowdownDurations(t *testing.T) {
	s := defaultSpec()
	tr := generateTrace(t, s)
	if !slices.IsSortedFunc(tr.Events, func(a, b Event) int { return int(a.At - b.At) }) {
		t.Error("the events are not sorted by time")
	}
	visited, steps := 0, 0
	for at := time.Duration(0); at < s.Duration; at += time.Second {
		by, _ := statesAt(tr.Events, s.Members, at)
		slow, now := 0, 0
		for _, v := range by {
			switch v {
			case 1:
			case 2:
				now++
			case 3:
				slow++
			case 6:
				slow, now = slow+1, now+1
			default:
				t.Fatalf("at %v: unexpected slowness %v", at, v)
			}
		}
		if slow != 5 || now < 2 || now > 3 {
			t.Fatalf("at %v: %d members are slow and %d have an antagonist, want 5 and 2 or 3", at, slow, now)
		}
		visited, steps = visited+now, steps+1
	}
	checkNear(t, "the antagonist's share", float64(visited)/float64(steps)/24, .1, .01)
}

func TestFaultsSpareSlowMembers(t *testing.T) {
	s := defaultSpec()
	s.Antagonist, s.FailAt = false, 5*time.Second
	s.Slowdowns, s.SlowdownDuration = []time.Duration{20 * time.Second, 45 * time.Second}, 10*time.Second
	tr := generateTrace(t, s)
	for _, row := range []struct {
		at      time.Duration
		slowed  int
		failing int
	}{{0, 0, 0}, {6 * time.Second, 0, 1}, {20 * time.Second, 1, 1}, {29 * time.Second, 1, 1}, {30 * time.Second, 0, 1}, {50 * time.Second, 1, 1}} {
		by, failing := statesAt(tr.Events, s.Members, row.at)
		slowed := 0
		for _, v := range by {
			if v == 10 {
				slowed++
			}
		}
		if slowed != row.slowed || failing != row.failing {
			t.Errorf("at %v: %d members are slowed and %d fail, want %d and %d", row.at, slowed, failing, row.slowed, row.failing)
		}
	}
}

func TestValidate(t *testing.T) {
	for _, row := range []struct {
		name string
		edit func(*Spec)
		want string
	}{
		{"no front", func(s *Spec) { s.Fronts = 0 }, "0 fronts"},
		{"no slot", func(s *Spec) { s.Slots = 0 }, "0 slots"},
		{"more slow members than members", func(s *Spec) { s.Slow = 25 }, "25 of 24"},
		{"no work", func(s *Spec) { s.MeanWork = 0 }, "mean work 0s"},
		{"no load", func(s *Spec) { s.Load = 0 }, "a load of 0"},
		{"too long", func(s *Spec) { s.Duration = 100 * time.Hour }, "five million"},
		{"more slowdowns than members", func(s *Spec) { s.Slowdowns = make([]time.Duration, 25) }, "25 slowdowns"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := defaultSpec()
			row.edit(&s)
			if _, err := s.Generate(); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("%v, want %q", err, row.want)
			}
		})
	}
}
