package candidacy_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// These tests check the list of guarantees in contrib/docs/reference/balancing.md, in its order.

//ci:slow
func TestGuaranteeEqualMembersGetLeastConnections(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		if shares := f.balanceRounds(20, f.respondNormally); slices.Min(shares) != slices.Max(shares) {
			t.Errorf("idle members got the shares %.2f", shares)
		}
		for limit := range 50 {
			if active, i := f.drawActive(2+limit), f.chooseMember("/"); active[i] > slices.Min(active) {
				t.Fatalf("chose member %d with the active requests %v", i, active)
			}
		}
	})
}

//ci:slow
func TestGuaranteeQuickResponsesAttractNoTraffic(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		quick, factor := 1+f.rng.IntN(f.size/2), drawOne(f.rng, 0.01, 0.2, 0.5, 0.8)
		if 2*quick == f.size {
			factor = 0.01
		}
		if shares := f.balanceRounds(60, f.respondOddly(quick, f.replyAfter(factor))); slices.Max(shares[:quick]) > 1.02 {
			t.Errorf("%d members are quick, and the shares are %.2f", quick, shares)
		}
		for limit := range 50 {
			if active, i := f.drawActive(2+limit), f.chooseMember("/"); i < quick && active[i] > slices.Min(active[quick:]) {
				t.Fatalf("chose the quick member %d with the active requests %v", i, active)
			}
		}
	})
}

//ci:slow
func TestGuaranteeEachComparisonPenalizesAtMostHalf(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		replies, capacity := make([]reply, f.size), f.Members[0].Capacity()
		for i := range replies {
			replies[i] = f.replyAfter(drawOne(f.rng, 0.01, 0.5, 1, 3, 20))
			replies[i].status = drawOne(f.rng, 200, 200, 200, 302, 404, 500)
		}
		for range 60 {
			f.balanceRounds(1, func(i int) reply { return replies[i] })
			counts := map[string]int{}
			for i, m := range f.Members {
				p, fails := homePenalty(m), replies[i].status == 500
				for name, applies := range map[string]bool{
					"slow": p.Slowness > 0, "quick": p.Quick, "smaller": m.Capacity() < capacity,
					"failing": p.Failing && fails, "rejecting": p.Failing && !fails,
				} {
					if applies {
						counts[name]++
					}
					if 2*counts[name] > f.size || counts["failing"]+counts["rejecting"] == f.size {
						t.Fatalf("the replies %v caused the penalties %v", replies, counts)
					}
				}
			}
		}
	})
}

//ci:slow
func TestGuaranteeSpeedPenaltiesAreBounded(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		factor, capacity := drawOne(f.rng, 0.01, 2, 5, 1000), f.Members[0].Capacity()
		minShare := 0.1
		if f.size == 2 {
			minShare = 1
		} else if factor < 1 {
			minShare = 0.5
		}
		respond := f.respondOddly(1, f.replyAfter(factor))
		for i := range 160 * f.size {
			f.sendRequest(i%f.size, "/", respond(i%f.size))
		}
		if share := f.balanceRounds(100, respond)[0]; share < minShare-0.02 {
			t.Errorf("at %v times the usual time, the share is %.2f, want %v", factor, share, minShare)
		}
		f.sendRequest(0, "/", respond(0)) // so that it is not the member's turn
		for i := 1; i < f.size; i++ {
			f.setActive(i, int(2*capacity)-1)
		}
		if f.chooseMember("/") != 0 {
			t.Error("the member stays idle while the others reach twice their capacity")
		}
	})
}

//ci:slow
func TestGuaranteePenaltiesEndWithTheirCause(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		odd := drawOne(f.rng, f.replyAfter(0.01), f.replyAfter(8), reply{status: 404}, reply{status: 500})
		capacity := f.Members[0].Capacity()
		f.balanceRounds(20+f.rng.IntN(80), f.respondOddly(1+f.rng.IntN(f.size), odd))
		f.balanceRounds(400, f.respondNormally)
		for i, share := range f.balanceRounds(10, f.respondNormally) {
			if m := f.Members[i]; share < 0.99 || isDemoted(m) || m.Capacity() != capacity {
				t.Errorf("after %v, member %d has the share %.2f and the capacity %v of %v; demoted: %v",
					odd, i, share, m.Capacity(), capacity, isDemoted(m))
			}
		}
	})
}

//ci:slow
func TestGuaranteeBrokenMinorityIsDemoted(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		broken, status := 1+f.rng.IntN(f.size/2), drawOne(f.rng, 302, 401, 403, 404, 500)
		want, respond := broken, f.respondOddly(broken, reply{status: status})
		if 2*broken == f.size && status <= 401 {
			want = 0
		}
		f.balanceRounds(100, respond)
		for i, share := range f.balanceRounds(100, respond) {
			if demoted := isDemoted(f.Members[i]); demoted != (i < want) || demoted != (share < 0.3) {
				t.Errorf("%d of %d return %d: member %d has the share %.2f; demoted: %v",
					broken, f.size, status, i, share, demoted)
			}
		}
	})
}

//ci:slow
func TestGuaranteeRejectionsNeedMembersThatSucceed(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		dead, status := 1+f.rng.IntN(f.size-1), drawOne(f.rng, 302, 404)
		for range 60 {
			f.balanceRounds(1, func(i int) reply {
				if i < dead {
					return reply{status: 502}
				}
				return reply{status: status}
			})
			if slices.ContainsFunc(f.Members[dead:], isDemoted) {
				t.Fatalf("%d of %d members are dead, and another is demoted for %d", dead, f.size, status)
			}
		}
	})
}

//ci:slow
func TestGuaranteeScannersDemoteNoMember(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		f.balanceRounds(10, f.respondNormally)
		status, pattern := drawOne(f.rng, 301, 401, 403, 404), drawOne(f.rng, "/%d", "/%d/", "/%d.php")
		for range 12 {
			f.drawActive(4) // the scanner's requests follow each other to the least busy member
			share := drawOne(f.rng, 0, 0.1, 0.5, 0.9, 1)
			for range 1 + f.rng.IntN(100) {
				path, r := fmt.Sprintf(pattern, f.rng.IntN(1000)), f.replyAfter(1)
				if f.rng.Float64() < share {
					r = reply{status: status}
				}
				f.sendRequest(f.chooseMember(path), path, r)
				if f.countMembers(isDemoted) > 0 {
					t.Fatalf("one of %d members is demoted while a share of %v gets %d at %s", f.size, share, status, pattern)
				}
			}
		}
	})
}

//ci:slow
func TestGuaranteeStickyRequestsDoNotCountAgainstAMember(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		r := f.replyAfter(drawOne(f.rng, 0.01, 20))
		r.status, r.pinned = drawOne(f.rng, 200, 302, 404, 500), true
		for range 20 {
			f.balanceRounds(1, f.respondNormally)
			for range f.rng.IntN(20) {
				f.sendRequest(0, "/", r)
			}
			if m := f.Members[0]; homePenalty(m) != (node.Penalty{}) || m.Capacity() != f.Members[1].Capacity() {
				t.Fatalf("%v caused %+v and the capacity %v", r, homePenalty(m), m.Capacity())
			}
		}
	})
}

//ci:slow
func TestGuaranteeGuessedCapacityYieldsToMeasurements(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		large, factor := min(len(f.parts.Nodes), 1+f.rng.IntN(f.size-1)), drawOne(f.rng, 2., 4, 16)
		for _, n := range f.parts.Nodes[:large] {
			n.Services[0].Slots *= factor
		}
		f.takeSnapshot()
		f.balanceRounds(100, f.respondOddly(large, f.replyAfter(drawOne(f.rng, 1.5, 2, 4))))
		for _, m := range f.Members[large:] {
			if got := f.Members[0].Capacity(); got > m.Capacity() {
				t.Errorf("a slow member with more CPUs has the capacity %v, and %s has %v", got, m.Name, m.Capacity())
			}
		}
	})
}

//ci:slow
func TestGuaranteeSessionsIgnoreUntestedCapacity(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		for _, n := range f.parts.Nodes {
			n.Services[0].Slots = drawOne(f.rng, 2., 4, 16, 64)
		}
		f.takeSnapshot()
		f.chain = candidacytest.Chain(candidacy.Builtin(), "bySession", "auto")
		if shares := f.balanceRounds(20, f.respondNormally); slices.Min(shares) != slices.Max(shares) {
			t.Errorf("idle members got the shares %.2f of new sessions", shares)
		}
	})
}

//ci:slow
func TestGuaranteeWeightsDivideTheRequests(t *testing.T) {
	forGeneratedFarms(t, func(t *testing.T, f *generatedFarm) {
		const rounds = 200
		weight := drawOne(f.rng, 0.1, 0.5, 3)
		if len(f.parts.Nodes) > 0 {
			f.parts.Nodes[0].Services[0].Weight = weight
		} else {
			f.parts.Physicals[0].Weight = weight
		}
		f.takeSnapshot()
		load := drawOne(f.rng, 0., 1, 10)
		for i, m := range f.Members {
			f.setActive(i, int(load*m.Weight()))
		}
		got := f.balanceRounds(rounds, f.respondOddly(1, f.replyAfter(drawOne(f.rng, 0.5, 1, 2))))[0]
		want := weight * float64(f.size) / (weight + float64(f.size-1))
		low, high := want-4*math.Sqrt(want/rounds), want+4*math.Sqrt(want/rounds)

		// The active requests never end here, so a full member may pass on every turn.
		isFull := func(m *node.Member) bool {
			workers := m.Capacity()
			if m.Physical != nil {
				workers = m.Physical.Capacity
			}
			return workers > 0 && math.Floor(load*m.Weight()) >= workers
		}
		if full := f.countMembers(isFull); isFull(f.Members[0]) && full < f.size {
			low = 0
		} else if !isFull(f.Members[0]) && full > 0 {
			high = math.Inf(1)
		}
		if got < low || got > high {
			t.Errorf("the weight %v gives the share %.2f at the load %v, want %.2f to %.2f", weight, got, load, low, high)
		}
	})
}
