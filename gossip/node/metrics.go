package node

import (
	"math"
	"strings"
	"time"
)

// Figure is a named per-member metric that chains can use. The names are part of the configuration
// format, so a released name must keep its meaning.
type Figure struct {
	Name string // lower case, parts joined by _
	Unit string // "s", "ms", "bytes", "requests/s", ...; "" for a plain number
	Doc  string // short description
	Own  bool   // measured by this agent, so other agents see a different value

	// Read returns the metric's current value for m, or NaN if it is unknown.
	Read func(m *Member, now time.Time) float64
}

// Figures returns all built-in metrics in display order.
func Figures() []Figure {
	return append(append(hostMetrics(), serviceMetrics()...), localMetrics()...)
}

// PushedPrefix marks a metric name as a pushed statistic. Statistics can have any name, so without
// the prefix a misspelled built-in metric would be taken for one.
const PushedPrefix = "stat."

// FigureNamed looks up a metric: one of Figures, or PushedPrefix followed by a valid statistic
// name, whether or not it is being pushed. This is the only place that resolves metric names.
func FigureNamed(name string) (Figure, bool) {
	if pushed, ok := strings.CutPrefix(name, PushedPrefix); ok {
		return pushedMetric(pushed), ValidStatName(pushed)
	}
	for _, f := range Figures() {
		if f.Name == name {
			return f, true
		}
	}
	return Figure{}, false
}

// pushedMetric returns the metric for a pushed statistic. All agents see the same value.
func pushedMetric(name string) Figure {
	const doc = "statistic pushed by a program"
	return Figure{Name: PushedPrefix + name, Doc: doc, Read: func(m *Member, _ time.Time) float64 {
		if v, ok := m.Pushed(name); ok {
			return v
		}
		return math.NaN()
	}}
}

// hostMetrics describe the member's whole host. They are unknown for physicals.
func hostMetrics() []Figure {
	return []Figure{
		hostMetric("load1", "", "1-minute load average", func(n *Node) float64 { return n.Stats.Load1 }),
		hostMetric("cpu_idle", "share", "idle CPU share in the last beat interval, 0 to 1",
			func(n *Node) float64 { return n.Stats.CPUIdle }),
		hostMetric("pressure", "share",
			"share of the last 10 s in which a task waited for a CPU, 0 to 1; "+
				"0 if Linux does not report it",
			func(n *Node) float64 { return n.Stats.Pressure }),
		hostMetric("cpus", "", "number of usable CPUs",
			func(n *Node) float64 { return float64(n.Stats.CPUs) }),
		hostMetric("speed", "", "relative speed of one CPU",
			func(n *Node) float64 { return nanIfZero(n.Stats.Speed) }),
		hostMetric("mem_total", "bytes", "total memory",
			func(n *Node) float64 { return nanIfZero(float64(n.Stats.MemTotal)) }),
		hostMetric("mem_available", "bytes", "memory available without swapping", func(n *Node) float64 {
			if n.Stats.MemTotal == 0 {
				return math.NaN()
			}
			return float64(n.Stats.MemAvailable)
		}),
		hostMetric("mem_used", "share", "share of memory in use, 0 to 1",
			func(n *Node) float64 { return n.Stats.MemUsed() }),
		hostMetric("dispatched", "requests/s", "requests that the node balanced to a member",
			func(n *Node) float64 { return n.Stats.Dispatched }),
		{
			Name: "age", Unit: "s", Doc: "age of the measurements in the last beat",
			Read: func(m *Member, now time.Time) float64 {
				if m.Node == nil {
					return math.NaN()
				}
				return m.Age(now).Seconds()
			},
		},
	}
}

// serviceMetrics describe the member's origin. Rates and averages cover the last beat interval.
func serviceMetrics() []Figure {
	return []Figure{
		{
			Name: "slots",
			Doc: "requests that can run concurrently at full speed, announced or configured; " +
				"1 if unknown",
			Read: func(m *Member, _ time.Time) float64 { return m.Slots() },
		},
		{
			Name: "weight",
			Doc: "configured multiplier of the member's share of requests; " +
				"included in a physical's slots",
			Read: func(m *Member, _ time.Time) float64 { return m.Weight() },
		},
		{
			Name: "mu", Unit: "requests/s", Doc: "completion rate of one busy slot",
			Read: func(m *Member, _ time.Time) float64 { return nanIfZero(m.Mu()) },
		},
		serviceMetric("in_flight", "requests",
			"requests in flight at the origin when the beat was sent",
			func(s *Service) float64 { return float64(s.InFlight) }),
		serviceMetric("average", "requests", "average requests in flight at the origin",
			func(s *Service) float64 { return s.Average }),
		serviceMetric("arrivals", "requests/s", "requests received",
			func(s *Service) float64 { return s.Arrivals }),
		serviceMetric("completions", "requests/s", "requests completed successfully",
			func(s *Service) float64 { return s.Completions }),
		serviceMetric("errors", "requests/s", "requests that failed",
			func(s *Service) float64 { return s.Errors }),
		serviceMetric("refusals", "requests/s", "requests rejected without being sent to the origin",
			func(s *Service) float64 { return s.Refusals }),
		serviceMetric("workers", "", "maximum number of the origin's processes or threads",
			func(s *Service) float64 { return nanIfZero(float64(s.Workers)) }),
		serviceMetric("busy", "", "number of busy workers", func(s *Service) float64 {
			if s.Workers == 0 {
				return math.NaN()
			}
			return float64(s.Busy)
		}),
		serviceMetric("served", "requests", "requests forwarded by other nodes since the agent started",
			func(s *Service) float64 { return float64(s.Served) }),
		serviceMetric("serve_ms", "ms", "average duration of requests forwarded by other nodes",
			func(s *Service) float64 { return millisOrNaN(s.ServeTime) }),
	}
}

// localMetrics are this agent's own per-request observations, which are fresher than beats.
func localMetrics() []Figure {
	return []Figure{
		localMetric("outstanding", "requests", "requests in flight from this agent to the member",
			func(l *Live) float64 { return float64(l.Outstanding()) }),
		localMetric("heard", "requests",
			"requests in flight at the member, from its last response to this agent",
			func(l *Live) float64 {
				if h := l.LastHeard(); h.At != 0 {
					return h.InFlight
				}
				return math.NaN()
			}),
		localMetric("latency_ms", "ms", "recent time to the member's response headers",
			func(l *Live) float64 {
				return millisOrNaN(l.Latency())
			}),
		localMetric("failed", "requests",
			"requests that failed at the member since this agent discovered it",
			func(l *Live) float64 { return float64(l.Failed()) }),
		{
			Name: "since", Unit: "s",
			Doc: "how long the member has been eligible, as seen by this agent", Own: true,
			Read: func(m *Member, now time.Time) float64 {
				if s := m.Live.Since(); !s.IsZero() {
					return max(0, now.Sub(s).Seconds())
				}
				return math.NaN()
			},
		},
	}
}

func hostMetric(name, unit, doc string, read func(*Node) float64) Figure {
	return Figure{Name: name, Unit: unit, Doc: doc, Read: func(m *Member, _ time.Time) float64 {
		if m.Node == nil {
			return math.NaN()
		}
		return read(m.Node)
	}}
}

func serviceMetric(name, unit, doc string, read func(*Service) float64) Figure {
	return Figure{Name: name, Unit: unit, Doc: doc, Read: func(m *Member, _ time.Time) float64 {
		if m.Service == nil {
			return math.NaN()
		}
		return read(m.Service)
	}}
}

func localMetric(name, unit, doc string, read func(*Live) float64) Figure {
	return Figure{Name: name, Unit: unit, Doc: doc, Own: true, Read: func(m *Member, _ time.Time) float64 { return read(m.Live) }}
}

// nanIfZero converts zero, which means unknown in a beat, to NaN.
func nanIfZero(v float64) float64 {
	if v == 0 {
		return math.NaN()
	}
	return v
}

func millisOrNaN(d time.Duration) float64 { return nanIfZero(float64(d) / float64(time.Millisecond)) }
