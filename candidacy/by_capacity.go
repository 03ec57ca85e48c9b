package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byCapacity() Spec {
	return Spec{
		Name: "byCapacity", Usage: "byCapacity",
		Doc: "Shuffles the candidates, weighted by throughput (weighted random). A member's " +
			"chance of coming first is proportional to its capacity, times its weight, times its " +
			"speed.\n\n" +
			"Capacity is the number of requests that it serves at once at full speed (its " +
			"slots). Speed is the requests per second that one busy slot completes. Nodes report " +
			"these values in their beats; for static servers, set `capacity` and `weight`. An " +
			"unknown speed counts as the farm's median.",
		Source: sourceBackhand + "; weighted sampling: Efraimidis and Spirakis, 2006", Example: "byCapacity",
		Make: makeByCapacity,
	}
}

func makeByCapacity(*Args) Step {
	return Step{
		balances: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			return sortBy(in, func(m *node.Member) float64 { return weightedRandomKey(req, maxThroughput(req.Farm, m)) })
		},
		First: func(req *Request, in []*node.Member) []*node.Member {
			return moveMinToFront(in, func(m *node.Member) float64 { return weightedRandomKey(req, maxThroughput(req.Farm, m)) })
		},
		Note: func(req *Request, m *node.Member) string {
			return fmt.Sprintf("%.3g/s: %s", maxThroughput(req.Farm, m), capacityNote(req.Farm, m))
		},
	}
}

// maxThroughput returns the member's requests per second with all slots busy, times its weight.
func maxThroughput(farm *node.Farm, m *node.Member) float64 {
	if m.Physical != nil {
		return m.Slots() * slotRate(farm, m) // Slots includes the weight
	}
	return m.Slots() * m.Weight() * slotRate(farm, m)
}

// slotRate returns the requests per second of one busy slot, or 1 if unknown for the whole farm.
func slotRate(farm *node.Farm, m *node.Member) float64 {
	switch {
	case m.Mu() > 0:
		return m.Mu()
	case farm != nil && farm.Mu > 0:
		return farm.Mu
	}
	return 1
}

func capacityNote(farm *node.Farm, m *node.Member) string {
	return fmt.Sprintf("%.3g slots, %.3g/s each", m.Slots(), slotRate(farm, m))
}

// weightedRandomKey returns a sort key whose chance of being the lowest is proportional to weight.
// Zero weights sort last. It always consumes exactly one random number.
func weightedRandomKey(req *Request, weight float64) float64 {
	e := req.Rand.ExpFloat64()
	if weight > 0 {
		return e / weight
	}
	return math.Inf(1)
}
