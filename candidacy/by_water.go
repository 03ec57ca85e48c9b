package candidacy

import (
	"fmt"

	"backhand/gossip/node"
)

// maxHorizonBeats limits byWater's argument H.
const maxHorizonBeats = 1000

func byWater() Spec {
	return Spec{
		Name: "byWater", Usage: "byWater [H]",
		Doc: "Shuffles the candidates, weighted by spare capacity (water filling). A member's " +
			"chance of coming first is proportional to how far it is below the load level that " +
			"the farm will reach in H beats (default 1). The weight is `max(0, c*mu*(L + " +
			"Lambda*H*T) - n)`.\n\n" +
			"- `c` is the member's capacity and `n` is its in-flight requests.\n" +
			"- `mu` is its speed, as in `byCapacity`.\n" +
			"- `L` is the level: the farm's in-flight requests divided by its maximum " +
			"throughput.\n" +
			"- `Lambda` is the farm's arrival rate divided by its maximum throughput.\n" +
			"- `T` is the beat interval.\n\n" +
			"The values come from beats and include the traffic of all fronts. The " +
			"random choice keeps them from herding. For a static server, `n` counts only this " +
			"host's requests. If no member is below the level, byWater behaves like byCapacity.",
		Source:  sourceBackhand + "; Dahlin: Interpreting Stale Load Information, 2000; weighted sampling: Efraimidis and Spirakis, 2006",
		Example: "byWater 1",
		Make:    makeByWater,
	}
}

func makeByWater(a *Args) Step {
	w := waterFilling{horizonBeats: a.Float("H", 1, 0)}
	if w.horizonBeats > maxHorizonBeats {
		a.Fail("H is %v, want at most %d beats", w.horizonBeats, maxHorizonBeats)
	}
	return Step{
		balances: true,
		Digest:   w.targetLevel,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			if !w.anyBelowLevel(req, in) {
				return sortBy(in, func(m *node.Member) float64 { return weightedRandomKey(req, maxThroughput(req.Farm, m)) })
			}
			return sortBy(in, func(m *node.Member) float64 { return weightedRandomKey(req, w.spareCapacity(req, m)) })
		},
		First: func(req *Request, in []*node.Member) []*node.Member {
			if !w.anyBelowLevel(req, in) {
				return moveMinToFront(in, func(m *node.Member) float64 { return weightedRandomKey(req, maxThroughput(req.Farm, m)) })
			}
			return moveMinToFront(in, func(m *node.Member) float64 { return weightedRandomKey(req, w.spareCapacity(req, m)) })
		},
		Note: func(req *Request, m *node.Member) string {
			return fmt.Sprintf("spare %.3g: %s, level %.3gs, %.3g in flight",
				max(0, w.spareCapacity(req, m)), capacityNote(req.Farm, m), req.digest, w.inFlight(req, m))
		},
	}
}

// waterFilling is the configuration of a byWater step.
type waterFilling struct{ horizonBeats float64 }

// targetLevel returns L + Lambda*H*T: the seconds needed for the backlog expected at the horizon.
func (w waterFilling) targetLevel(farm *node.Farm, in []*node.Member) float64 {
	requests, throughput := 0.0, 0.0
	for _, m := range in {
		if s := m.Service; s != nil {
			requests += float64(s.Active()) + w.horizonBeats*m.Node.Interval.Seconds()*s.Arrivals
			throughput += maxThroughput(farm, m)
		}
	}
	if throughput <= 0 {
		return 0
	}
	return requests / throughput
}

// spareCapacity returns by how many requests the member is below the target level.
func (w waterFilling) spareCapacity(req *Request, m *node.Member) float64 {
	return maxThroughput(req.Farm, m)*req.digest - w.inFlight(req, m)
}

// inFlight returns the member's known in-flight requests, plus the load that byError adds.
func (w waterFilling) inFlight(req *Request, m *node.Member) float64 {
	if m.Service == nil {
		return req.Under(m)
	}
	return float64(m.Service.Active()) + req.errorLoad(m)
}

func (w waterFilling) anyBelowLevel(req *Request, in []*node.Member) bool {
	for _, m := range in {
		if w.spareCapacity(req, m) > 0 {
			return true
		}
	}
	return false
}
