package candidacy_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// saturatePair keeps 48 requests in flight at two identical members that have learned the given
// capacities. Together they finish one request per millisecond, from a shared queue or from one
// queue each. It returns each member's share and mean response time in ms, after a warm-up.
func saturatePair(slots [2]float64, sharedQueue bool) (shares, means [2]float64) {
	const clients, warmUp, measured = 48, 3000, 3000
	f := &generatedFarm{
		rng: candidacytest.Rand(1), chain: candidacytest.Chain(candidacy.Builtin(), "auto"),
		parts: node.Parts{Taken: candidacytest.Now(), Live: node.NewLiveSet()},
	}
	for i, n := range slots {
		service := node.Service{
			Farm: "web", Ready: true, Slots: n,
			Learned: true,
		}
		f.parts.Nodes = append(f.parts.Nodes, &node.Node{
			ID: node.ID{byte(i + 1)}, Name: fmt.Sprint("m", i), State: node.Up,
			Heard: f.parts.Taken, Interval: time.Hour, Services: []node.Service{service},
		})
	}
	type request struct{ member, sentAt int }
	var queue []request
	var counts [2]float64
	class := node.ClassOf("GET", "", "/")
	for ms := range warmUp + measured {
		if ms%100 == 0 {
			f.takeSnapshot()
		}
		for len(queue) < clients {
			member := f.chooseMember("/")
			f.Members[member].Live.StartClass(class)
			queue = append(queue, request{member, ms})
		}
		f.parts.Taken = f.parts.Taken.Add(time.Millisecond)
		next := slices.IndexFunc(queue, func(r request) bool { return sharedQueue || r.member == ms%2 })
		if next < 0 {
			continue
		}
		member, took := queue[next].member, ms+1-queue[next].sentAt
		queue = slices.Delete(queue, next, next+1)
		live := f.Members[member].Live
		live.Record(f.parts.Taken, node.Sample{Class: class, Took: time.Duration(took) * time.Millisecond})
		live.End()
		if ms >= warmUp {
			counts[member]++
			means[member] += (float64(took) - means[member]) / counts[member]
		}
	}
	return [2]float64{counts[0] / measured, counts[1] / measured}, means
}

// Identical members can learn different capacities. The difference may last only while it delays
// no request, as when both wait for the same CPU or database.
func TestSaturatedMembersRespondEquallyFast(t *testing.T) {
	for _, row := range []struct {
		slots       [2]float64
		sharedQueue bool
		share       float64 // of the first member
	}{
		{[2]float64{6, 6}, true, 0.5},
		{[2]float64{9, 6}, true, 0.5},
		{[2]float64{8, 5}, true, 0.62},
		{[2]float64{7, 3}, true, 0.7},
		{[2]float64{8, 5}, false, 0.5},
		{[2]float64{7, 3}, false, 0.5},
	} {
		shares, means := saturatePair(row.slots, row.sharedQueue)
		if math.Abs(shares[0]-row.share) > 0.02 || math.Abs(means[0]-48) > 2 || math.Abs(means[1]-48) > 2 {
			t.Errorf("%+v: got shares %.2f and times %.1f, want 48 ms at both", row, shares, means)
		}
	}
}
