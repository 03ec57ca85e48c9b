// Package trace generates the workload of a measurement: each request's due time, front and work,
// and when members slow down or fail. A [Spec] always yields the same trace. Its random streams are
// independent, so changing the number of fronts, for example, changes neither arrivals nor work.
package trace

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Spec describes the trace to generate.
type Spec struct {
	Seed    uint64
	Fronts  int // 1 to 99
	Members int // 1 to 99
	Slots   int // concurrent requests per member

	Slow   int     // number of permanently slow members
	SlowBy float64 // their slowdown factor

	// Antagonist emulates a noisy neighbor, which halves each member's speed for 30 s of every five
	// minutes. The periods are staggered, so about the same number of members is always affected.
	Antagonist bool

	MeanWork  time.Duration // per request
	Variation float64       // coefficient of variation of the work (bounded Pareto, alpha 1.5)
	Load      float64       // request rate as a fraction of total capacity
	Duration  time.Duration // length of the trace

	FailAt           time.Duration   // when one member starts returning 500; 0 for never
	Slowdowns        []time.Duration // times when another member drops to a tenth of its speed
	SlowdownDuration time.Duration
}

// Request is one request of a trace.
type Request struct {
	At    time.Duration // due time
	Work  time.Duration // service time at full speed
	Front int           // zero-based index
}

// Event sets a member's speed and failure state.
type Event struct {
	At       time.Duration
	Member   int     // zero-based index
	Slowness float64 // factor applied to work from now on
	Fails    bool    // the member returns 500 after a millisecond
}

// Trace is a generated workload.
type Trace struct {
	Requests []Request // sorted by time
	Events   []Event   // sorted by time; those at time 0 set the initial state
}

const (
	exponent           = 1.5
	antagonistFactor   = 2
	antagonistDuration = 30 * time.Second
	antagonistPeriod   = 10 * antagonistDuration
	slowdownFactor     = 10
)

// Validate returns an error if the spec is invalid.
func (s Spec) Validate() error {
	switch {
	case s.Fronts < 1 || s.Fronts > 99, s.Members < 1 || s.Members > 99:
		return fmt.Errorf("%d fronts, %d members: want 1 to 99", s.Fronts, s.Members)
	case s.Slots < 1, s.Slow < 0 || s.Slow > s.Members, s.Slow > 0 && s.SlowBy < 1:
		return fmt.Errorf("%d slots, %d of %d members slower by %v: want a slot, a valid member count and a factor of at least 1", s.Slots, s.Slow, s.Members, s.SlowBy)
	case s.MeanWork <= 0, s.Variation < .1 || s.Variation > 10:
		return fmt.Errorf("mean work %v, variation %v: want more than 0, and 0.1 to 10", s.MeanWork, s.Variation)
	case s.Load <= 0 || s.Load > 2, s.Duration <= 0, s.Rate()*s.Duration.Seconds() > 5e6:
		return fmt.Errorf("a load of %v for %v: want more than 0, at most 2, and at most five million requests", s.Load, s.Duration)
	case len(s.Slowdowns) > s.Members:
		return fmt.Errorf("%d slowdowns for %d members: want at most one per member", len(s.Slowdowns), s.Members)
	}
	return nil
}

// Rate returns the requests per second: Load times the total capacity. The capacity allows for slow
// members and the antagonist, but not for Slowdowns or failures.
func (s Spec) Rate() float64 {
	one := float64(s.Slots) / s.MeanWork.Seconds()
	all := one * float64(s.Members-s.Slow)
	if s.Slow > 0 {
		all += one * float64(s.Slow) / s.SlowBy
	}
	if s.Antagonist {
		share := antagonistDuration.Seconds() / antagonistPeriod.Seconds()
		all *= 1 - share*(1-1./antagonistFactor)
	}
	return s.Load * all
}

// newRand returns an independent random stream for one purpose.
func (s Spec) newRand(purpose uint64) *rand.Rand { return rand.New(rand.NewPCG(s.Seed, purpose)) }

const (
	streamArrivals = iota + 1
	streamWork
	streamFronts
	streamSlow
	streamAntagonist
	streamFaults
)

// Generate generates the trace.
func (s Spec) Generate() (Trace, error) {
	if err := s.Validate(); err != nil {
		return Trace{}, err
	}
	return Trace{Requests: s.requests(), Events: s.events()}, nil
}

func (s Spec) requests() []Request {
	arrivals := s.newRand(streamArrivals)
	works := s.newRand(streamWork)
	fronts := s.newRand(streamFronts)
	dist := newPareto(exponent, s.MeanWork.Seconds(), s.Variation)
	gap := 1 / s.Rate()
	var list []Request
	for at := arrivals.ExpFloat64() * gap; at < s.Duration.Seconds(); at += arrivals.ExpFloat64() * gap {
		list = append(list, Request{seconds(at), seconds(dist.quantile(works.Float64())), fronts.IntN(s.Fronts)})
	}
	return list
}

func seconds(s float64) time.Duration { return time.Duration(math.Round(s * 1e9)) }

// Span is a period during which a member is slowed down.
type Span struct {
	From, For time.Duration
	By        float64 // slowdown factor
}

// AntagonistSpans returns the antagonist's periods for all members, clipped to the trace.
func (s Spec) AntagonistSpans() (list []Span) {
	for _, v := range s.antagonistMemberSpans() {
		from, to := max(v.from, 0), min(v.to, s.Duration)
		list = append(list, Span{from, to - from, v.factor})
	}
	return list
}

// memberSpan is a period during which a given member is slow or failing.
type memberSpan struct {
	member   int
	from, to time.Duration
	factor   float64
	fails    bool
}

// events converts the spans to state changes.
func (s Spec) events() (list []Event) {
	spans := slices.Concat(s.slowSpans(), s.antagonistMemberSpans(), s.faultSpans())
	for m := range s.Members {
		var times []time.Duration
		for _, p := range spans {
			if p.member == m {
				times = append(times, max(p.from, 0), p.to)
			}
		}
		slices.Sort(times)
		last := Event{Member: m, Slowness: 1}
		for _, at := range slices.Compact(append([]time.Duration{0}, times...)) {
			e := Event{At: at, Member: m, Slowness: 1}
			for _, p := range spans {
				if p.member == m && p.from <= at && at < p.to {
					e.Slowness *= p.factor
					e.Fails = e.Fails || p.fails
				}
			}
			if at < s.Duration && (at == 0 || e.Slowness != last.Slowness || e.Fails != last.Fails) {
				list = append(list, e)
				last = e
			}
		}
	}
	slices.SortStableFunc(list, func(a, b Event) int { return int(a.At - b.At) })
	return list
}

// slowSpans picks the permanently slow members at random.
func (s Spec) slowSpans() (list []memberSpan) {
	for _, m := range s.newRand(streamSlow).Perm(s.Members)[:s.Slow] {
		list = append(list, memberSpan{member: m, to: s.Duration, factor: s.SlowBy})
	}
	return list
}

// antagonistMemberSpans slows each member once per period, in random order.
func (s Spec) antagonistMemberSpans() (list []memberSpan) {
	if !s.Antagonist {
		return nil
	}
	r := s.newRand(streamAntagonist)
	order, shift := r.Perm(s.Members), time.Duration(r.Int64N(int64(antagonistPeriod)))
	for i, m := range order {
		first := shift + antagonistPeriod*time.Duration(i)/time.Duration(s.Members) - 2*antagonistPeriod
		for at := first; at < s.Duration; at += antagonistPeriod {
			if at+antagonistDuration > 0 {
				list = append(list, memberSpan{member: m, from: at, to: at + antagonistDuration, factor: antagonistFactor})
			}
		}
	}
	return list
}

// faultSpans assigns the slowdowns and the failure, preferring members that are not already slow.
func (s Spec) faultSpans() (list []memberSpan) {
	var slow []int
	for _, p := range s.slowSpans() {
		slow = append(slow, p.member)
	}
	order := s.newRand(streamFaults).Perm(s.Members)
	slices.SortStableFunc(order, func(a, b int) int {
		switch x, y := slices.Contains(slow, a), slices.Contains(slow, b); {
		case x == y:
			return 0
		case x:
			return 1
		}
		return -1
	})
	for i, at := range s.Slowdowns {
		list = append(list, memberSpan{member: order[i], from: at, to: at + s.SlowdownDuration, factor: slowdownFactor})
	}
	if s.FailAt > 0 {
		list = append(list, memberSpan{member: order[0], from: s.FailAt, to: s.Duration, factor: 1, fails: true})
	}
	return list
}
