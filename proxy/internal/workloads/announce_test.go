//go:build long && !race

package workloads

import (
	"slices"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

//ci:slow
func TestWorkloadsWithAnnouncingMembers(t *testing.T) {
	lab.Long(t)
	const load, work = 0.85, 0.4
	w, capacity := workload{fronts: 4, from: 10, to: 40, announce: true}, 0.0
	for i, cpus := range slices.Repeat([]int{2, 4, 4, 8}, 6) {
		s := serverSpec{cpus: cpus, workers: cpus, slowness: 1}
		if i%5 == 0 {
			s.slowness = 3
		}
		w.servers, capacity = append(w.servers, s), capacity+float64(cpus)/s.slowness
	}
	w.flows = []flow{sitePages(load*capacity/work, work)}
	got := w.simulate(t, *workloadSeed)
	t.Log(got)
	w.announce = false
	checkMean(t, got, w, 1.15)
}

// If agents only announce their members and do not proxy, a member's capacity is guessed from its
// CPU count. Even with a wrong guess, the mean latency must stay close to that of least-connections
// balancing.
//
//ci:slow
func TestWorkloadsWithAWrongGuessOfCapacity(t *testing.T) {
	lab.Long(t)
	w := workloads["unequal-cpus"]
	w.fronts, w.announce = 3, true
	got := w.simulate(t, *workloadSeed)
	t.Log(got)
	w.announce, w.leastConn = false, true
	checkMean(t, got, w, 1.15)
}
