package sim

import (
	"cmp"
	"math"
	"time"
)

// Scenario describes what to simulate. [Parse] reads one from a file.
//
// Fronts.Count, Arrivals.Load, Work.Mean and Gossip.Interval can have several values. Each
// combination is a case, and each case is simulated once per policy and seed.
type Scenario struct {
	Title   string
	Seeds   []uint64
	WarmUp  time.Duration // simulated time before measurement starts
	Measure time.Duration // requests that arrive in this period are measured

	Members    Members
	Antagonist Antagonist
	Work       Work
	Arrivals   Arrivals
	Fronts     Fronts
	Gossip     Gossip
	Delay      time.Duration // one-way network delay
	Failures   []Failure
	Policies   []Policy

	Warnings []string // settings that are valid but probably unintended, one line each
}

// Members describes the backend servers.
type Members struct {
	Count   int
	Slots   int    // concurrent requests that each serves at full speed
	FIFO    bool   // queue excess requests instead of sharing the slots
	Workers int    // worker limit reported for byBusyChildren and heartbeat; 0 for none
	Slow    []Slow // the others have speed 1

	cpus     int     // the agent's first guess of the capacity; 0 means Slots
	capacity float64 // serve.capacity; 0 if the agent learns it
}

// numCPUs returns the number of CPUs that each host reports.
func (m *Members) numCPUs() int { return cmp.Or(m.cpus, m.Slots) }

// Slow is a group of members that take Factor times as long as the others.
type Slow struct {
	Count  int
	Factor float64
}

// Antagonist is a noisy neighbor: a process that slows each member at independent random times.
type Antagonist struct {
	Share  float64       // fraction of the time that it runs
	Length time.Duration // duration of each run
	Factor float64       // slowdown while it runs
}

// Work is the distribution of service times on an idle member of speed 1.
type Work struct {
	Kind  WorkKind
	Mean  []time.Duration
	Alpha float64   // Pareto: the shape
	CV    float64   // Pareto: the coefficient of variation, which determines the upper bound
	Trace []float64 // Recorded: service times in seconds, used cyclically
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

// Arrivals describes when requests arrive: as a Poisson process, unless Trace is set.
type Arrivals struct {
	Load  []float64     // fraction of capacity, allowing for Slow and Antagonist but not failures
	Rates []float64     // requests per second in each Step, repeated; overrides Load
	Step  time.Duration // duration of each entry in Rates
	Trace []Arrival     // sorted by time; overrides Load and Rates
}

// Arrival is a request of a recorded trace.
type Arrival struct {
	At   time.Duration // since the start
	Work float64       // service time in seconds; if 0, drawn from Scenario.Work
}

// Fronts describes the nodes that receive the client requests.
type Fronts struct {
	Count   []int
	Zipf    float64       // front r gets traffic in proportion to 1/r^Zipf; 0 is uniform
	Refresh time.Duration // minimum snapshot interval; 0: like the agent's, longer in large runs
	Tries   int           // limit on failed attempts, and on refusals, per request
	// AreMembers makes every member a front. Count is then the number of members, and a request
	// that is served locally has no network delay.
	AreMembers bool
}

// Gossip describes how nodes send beats.
type Gossip struct {
	Interval []time.Duration
	Jitter   float64 // fraction of the interval by which a beat may be early or late
	Loss     float64 // fraction of beats that each node misses
}

// Failure is a fault injected into some members.
type Failure struct {
	Kind    FailureKind
	At      time.Duration // since the start
	For     time.Duration // duration; 0 means until the end
	Members int           // number of members, chosen at random
	Factor  float64       // Slowed: the slowdown
}

// FailureKind is a kind of failure.
type FailureKind uint8

// The kinds of failure. A dead member sends no beats.
const (
	Refuses FailureKind = iota // dead: new connections are refused and open ones are reset
	Silent                     // dead: all packets are dropped
	Slowed
	Errors // every request gets an error response after a millisecond
)

// Policy is the balancing policy of the fronts: a chain or a rival.
type Policy struct {
	Name  string
	Chain []string
	Rival string // instead of Chain; [Rivals] lists them
}

// Case is one combination of the parameters that a scenario varies.
type Case struct {
	Fronts   int
	Load     float64       // 0 if arrivals were recorded
	Mean     time.Duration // mean service time
	Interval time.Duration // beat interval
}

// cases returns all combinations, in the order of the scenario file.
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

// arrivalRate returns the mean number of requests per second in the case.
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

// capacity returns how many requests per second all members together can serve.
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

// K returns the requests per member per beat interval. In simulations, sorting by metrics from
// beats is better than random choice only while K is below about five.
func (s *Scenario) K(c Case) float64 {
	return s.arrivalRate(c) / float64(s.Members.Count) * c.Interval.Seconds()
}

// duration returns the minimum simulated time of each case.
func (s *Scenario) duration() time.Duration { return s.WarmUp + s.Measure }

// An agent builds a snapshot at most every 50 ms and spends at most a tenth of a core on it. Here
// one core builds the snapshots of all fronts, so the interval grows with their number and size, up
// to half a beat interval, which is the average age of a beat anyway.
const (
	minRefreshInterval      = 50 * time.Millisecond
	refreshScalingThreshold = 4000 // fronts times nodes above which the interval grows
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
