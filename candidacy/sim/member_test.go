package sim

import (
	"math"
	"testing"
	"time"
)

// startSimulation parses a scenario and sets up the first of the simulation runs that it defines.
// The caller advances the simulation by calling its step method.
func startSimulation(t *testing.T, text string) *simulation {
	s := parseScenario(t, text)
	task := s.tasks()[0]
	sim := newSimulation(s, task.simCase, task.seed)
	sim.chooser = task.policy.newChooser(sim, newRandStream(task.seed, policyStream))
	sim.nextArrival, sim.nextWork = sim.arrivals.nextArrival(0)
	return sim
}

func TestMembersLearnCapacityFromCPUs(t *testing.T) {
	for _, c := range []struct {
		settings    string
		first, last float64
	}{
		{"members.cpus = 16\n[[policy]]\nchain = ['auto']", 16, 4},
		{"[[policy]]\nchain = ['auto']", 4, 4},
		{"members.capacity = 16\n[[policy]]\nchain = ['auto']", 16, 16},
		{"members.cpus = 16\n[[policy]]\nrival = 'leastconn'", 4, 4},
	} {
		sim := startSimulation(t, `
members.count = 2
members.slots = 4
work.kind = "constant"
work.mean = "50ms"
arrivals.load = 0.85
`+c.settings)
		capacity := func() float64 { return sim.members[0].meter.WorkLoad(sim.time()).Slots }
		first := capacity()
		for sim.now < int64(2*time.Minute) && sim.step() {
		}
		if last := capacity(); first != c.first || math.Abs(last-c.last) > c.last/2 {
			t.Errorf("%q: the capacity went from %v to %v, want from %v to about %v",
				c.settings, first, last, c.first, c.last)
		}
	}
}

// The simulator must queue requests at an overloaded member only when it simulates backhand, since
// the other simulated fronts have no overload protection. When the member crashes, the
// queued requests must end too.
func TestOverloadProtectionQueuesRequests(t *testing.T) {
	for policy, wantQueue := range map[string]bool{"chain = ['auto']": true, "rival = 'jsq'": false} {
		sim := startSimulation(t, `
members = { count = 1, slots = 4 }
work = { kind = "constant", mean = "50ms" }
arrivals.load = 0.5
failure = [{ kind = "refuses", at = "29s" }]
[[policy]]
`+policy)
		sim.arrivals.rates, sim.arrivals.stepLength = []float64{40, 40, 160}, int64(10*time.Second)
		m := sim.members[0]
		countQueued := func() int {
			return int(m.meter.WorkLoad(sim.time()).InFlight) - m.origin.inFlight()
		}
		for sim.now < int64(28*time.Second) && sim.step() {
		}
		if n := countQueued(); (n > 10) != wantQueue {
			t.Errorf("%s: %d requests are queued", policy, n)
		}
		for sim.now < int64(30*time.Second) && sim.step() {
		}
		if n := countQueued(); n != 0 || m.origin.inFlight() != 0 {
			t.Errorf("%s: after the crash, %d requests are queued and %d run", policy, n, m.origin.inFlight())
		}
	}
}
