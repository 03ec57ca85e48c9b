package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byCost() Spec {
	return Spec{
		Name: "byCost", Usage: "byCost",
		Doc: "Sorts by a cost that combines memory use and load average, lowest first. The cost " +
			"is `n^memory + n^(load / mark)`. It rises steeply as either resource runs out.\n\n" +
			"- `n` is the number of eligible members in the farm, at least 2.\n" +
			"- `memory` is the fraction of memory in use, or 1 if the node does not report it.\n" +
			"- `load` is the 1-minute load average, scaled to the CPU speed of the fastest " +
			"host.\n" +
			"- `mark` is the highest such load in the cluster, rounded up to a power of two. " +
			"After a peak, it decays with a half-life of ten minutes.\n\n" +
			"Static servers come last and keep their order.",
		Source: sourceWhitePaper + "; Amir, Awerbuch, Borgstrom: A Cost-Benefit Framework, 1998", Example: "byCost",
		Make: makeByCost,
	}
}

func makeByCost(*Args) Step {
	return Step{
		Sorts: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			c := newCostModel(req.Farm)
			return sortBy(in, c.cost)
		},
		First: func(req *Request, in []*node.Member) []*node.Member {
			c := newCostModel(req.Farm)
			return moveMinToFront(in, c.cost)
		},
		Note: func(req *Request, m *node.Member) string {
			if m.Node == nil {
				return "cost unknown"
			}
			c := newCostModel(req.Farm)
			return fmt.Sprintf("cost %.3g: n %.0f, memory %.0f%%, load %.2f%s, speed %.0f%%, mark %.0f",
				c.cost(m), c.numMembers, 100*memoryInUse(m), m.Node.Stats.Load1, predictionNote(m), 100/c.slowness(m), c.highWaterLoad)
		},
	}
}

// costModel holds the farm-wide parameters of byCost.
type costModel struct {
	numMembers    float64
	highWaterLoad float64 // load that counts as full
	maxSpeed      float64 // 0 if unknown
}

// newCostModel assumes at least two members, because with one all costs would be equal.
func newCostModel(farm *node.Farm) costModel {
	if farm == nil {
		return costModel{numMembers: 2, highWaterLoad: 1}
	}
	return costModel{numMembers: float64(max(2, len(farm.Candidates))), highWaterLoad: max(1, farm.HighWater), maxSpeed: farm.Fastest}
}

func (c *costModel) cost(m *node.Member) float64 {
	if m.Node == nil {
		return math.Inf(1)
	}
	load := (m.Node.Stats.Load1 + predictedRequests(m)) * c.slowness(m)
	return math.Pow(c.numMembers, memoryInUse(m)) + math.Pow(c.numMembers, load/c.highWaterLoad)
}

// slowness returns the factor that scales the member's load to the speed of the fastest host.
func (c *costModel) slowness(m *node.Member) float64 {
	if m.Node.Stats.Speed <= 0 || c.maxSpeed <= 0 {
		return 1
	}
	return max(1, c.maxSpeed/m.Node.Stats.Speed)
}

// memoryInUse returns the fraction of the member's memory that is in use, or 1 if unknown.
func memoryInUse(m *node.Member) float64 {
	if used := m.Node.Stats.MemUsed(); used >= 0 {
		return used
	}
	return 1
}
