package sim

import (
	"cmp"
	"math"
	"time"
)

// Scenario says what is simulated. [Parse] reads one from a file.
//
// Fronts.Count, Arrivals.Load, Work.Mean and Gossip.Interval may have several values: each combination of them is one
// case, and each policy plays each case once with each seed.
type Scenario struct {
	Title   string
	Seeds   []uint64
	WarmUp  time.Duration // simulated before anything is measured
	Measure time.Duration // requests that arrive in that time count

	Members    Members
	Antagonist Antagonist
	Work       Work
	Arrivals   Arrivals
	Fronts     Fronts
	Gossip     Gossip
	Delay      time.Duration // of the network, one way
	Failures   []Failure
	Policies   []Policy

	Warnings []string // what the file says and most likely does not mean, a line each
}

// Members are who serves the farm.
type Members struct {
	Count   int
	Slots   int    // requests that each runs at full speed at once
	FIFO    bool   // each slot works for one request, others wait; else all share the slots
	Workers int    // processes of the origin, as announced for byBusyChildren and heartbeat; 0: not announced
	Slow    []Slow // the others have speed 1
}

// Slow is a number of members that need Factor times as long as others.
type Slow struct {
	Count  int
	Factor float64
}

// Antagonist is something else on a member's host that slows it now and then, each member on its own.
type Antagonist struct {
	Share  float64       // of the time in which it runs; 0: never
	Length time.Duration // of each of its runs
	Factor float64       // how many times as long requests take while it runs
}

// Work is the distribution of what a request costs, in time on an idle member of speed 1.
type Work struct {
	Kind  WorkKind
	Mean  []time.Duration
	Alpha float64   // Pareto: the shape
	CV    float64   // Pareto: standard deviation divided by the mean, which the upper bound follows from
	Trace []float64 // Recorded: works in seconds, taken in turn
}

// WorkKind is a kind of distribution.
type WorkKind uint8

// The distributions.
const (
	Exponential WorkKind = iota
	Pareto               // bounded
	Constant
	Recorded
)

// Arrivals is when requests come: as a Poisson process, unless Trace is set.
type Arrivals struct {
	Load  []float64     // share of what all members could serve, slow ones and antagonists counted, failures not
	Rates []float64     // requests a second in each Step, one after the other and then again; if set, instead of Load
	Step  time.Duration // of Rates
	Trace []Arrival     // if set, instead of both: in the order of time
}

// Arrival is a request of a recorded trace.
type Arrival struct {
	At   time.Duration // since the start
	Work float64       // in seconds; 0: drawn from Work
}

// Fronts are the nodes that clients send requests to.
type Fronts struct {
	Count   []int
	Zipf    float64       // the r-th front gets requests in proportion to 1/r^Zipf; 0: all alike
	Refresh time.Duration // how often a front's snapshot is made at most; 0: as an agent does, less often if many are played
	Tries   int           // members that a request is offered to at most, and that may refuse it
	// AreMembers says that every node is both: Count is that of the members, and a request that its front keeps has no
	// delay.
	AreMembers bool
}

// Gossip is how nodes announce themselves.
type Gossip struct {
	Interval []time.Duration
	Jitter   float64 // share of the interval by which a beat may be early or late
	Loss     float64 // share of the beats that each node misses
}

// Failure is something that goes wrong with some members.
type Failure struct {
	Kind    FailureKind
	At      time.Duration // since the start
	For     time.Duration // 0: to the end
	Members int           // how many, chosen by chance
	Factor  float64       // Slowed: how many times as long requests take
}

// FailureKind is a kind of failure.
type FailureKind uint8

// The failures. A dead member sends no beats.
const (
	Refuses FailureKind = iota // dead: connections are refused, those that are open are reset
	Silent                     // dead: nothing comes back, not even a refusal
	Slowed
	Errors // answers each request with an error, in a millisecond
)

// Policy is how fronts choose: by a chain, or by a rival.
type Policy struct {
	Name  string
	Chain []string
	Rival string // instead of Chain; [Rivals] lists them
}

// Case is one combination of what a scenario varies.
type Case struct {
	Fronts   int
	Load     float64       // 0 if arrivals were recorded
	Mean     time.Duration // of the work
	Interval time.Duration // of the beats
}

// cases returns all combinations, in the order of the file.
func (s *Scenario) cases() []Case {
	loads := s.Arrivals.Load
	if len(s.Arrivals.Rates) > 0 || s.Arrivals.Trace != nil {
		loads = []float64{0}
	}
	fronts := s.Fronts.Count
	if s.Fronts.AreMembers {
		fronts = []int{s.Members.Count}
	}
	means := s.Work.Mean
	if s.Work.Kind == Recorded {
		means = []time.Duration{time.Duration(s.Work.mean(0) * float64(time.Second))}
	}
	var out []Case
	for _, mean := range means {
		for _, interval := range s.Gossip.Interval {
			for _, load := range loads {
				for _, f := range fronts {
					out = append(out, Case{Fronts: f, Load: load, Mean: mean, Interval: interval})
				}
			}
		}
	}
	return out
}

// arrivalRate returns how many requests a second come in the case, on average.
func (s *Scenario) arrivalRate(c Case) float64 {
	switch a := &s.Arrivals; {
	case a.Trace != nil:
		last := a.Trace[len(a.Trace)-1].At
		return float64(len(a.Trace)) / cmp.Or(last.Seconds(), 1)
	case len(a.Rates) > 0:
		sum := 0.0
		for _, r := range a.Rates {
			sum += r
		}
		return sum / float64(len(a.Rates))
	}
	return c.Load * s.capacity(c)
}

// capacity returns how many requests a second all members could serve.
func (s *Scenario) capacity(c Case) float64 {
	speeds := float64(s.Members.Count)
	for _, slow := range s.Members.Slow {
		speeds -= float64(slow.Count) * (1 - 1/slow.Factor)
	}
	if a := &s.Antagonist; a.Share > 0 {
		speeds *= 1 - a.Share*(1-1/a.Factor)
	}
	return speeds * float64(s.Members.Slots) / s.Work.mean(c.Mean)
}

// K returns how many requests a member gets in one interval: a chain that sorts by what beats say is better than chance
// only while that is below about five (reference: balancing, table 3).
func (s *Scenario) K(c Case) float64 {
	return s.arrivalRate(c) / float64(s.Members.Count) * c.Interval.Seconds()
}

// duration returns for how long cases are simulated at least.
func (s *Scenario) duration() time.Duration { return s.WarmUp + s.Measure }

// How often a front's snapshot is made. An agent makes one at most every 50 ms, and never spends more than a tenth of a
// core on it. Here one core makes those of all fronts, so that they are made less often the more there are and the larger
// they are; half of the interval is always soon enough, since that is how old beats are anyway.
const (
	minRefreshInterval      = 50 * time.Millisecond
	refreshScalingThreshold = 4000 // fronts times nodes up to which refreshMost is kept
)

func (s *Scenario) refreshInterval(c Case) time.Duration {
	if s.Fronts.Refresh > 0 {
		return s.Fronts.Refresh
	}
	nodes := s.Members.Count
	if !s.Fronts.AreMembers {
		nodes += c.Fronts
	}
	scaled := time.Duration(math.Round(float64(minRefreshInterval) * float64(c.Fronts*nodes) / refreshScalingThreshold))
	return min(max(scaled, minRefreshInterval), max(c.Interval/2, minRefreshInterval))
}
