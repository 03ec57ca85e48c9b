package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byCost() Spec {
	return Spec{
		Name: "byCost", Usage: "byCost",
		Doc: "Sorts by a cost that combines memory use and current load, lowest first. The cost " +
			"is `n^memory + n^(load / mark)`. It rises steeply as either resource runs out.\n\n" +
			"- `n` is the number of eligible members in the farm, at least 2.\n" +
			"- `memory` is the fraction of memory in use, or 1 if the node does not report it.\n" +
			"- `load` is the 1-minute load average plus active requests, scaled to the CPU speed " +
			"of the fastest host.\n" +
			"- `mark` is the highest scaled load average in the cluster, rounded up to a power of two. " +
			"After a peak, it decays with a half-life of ten minutes. For active requests, it is " +
			"at most twice the member's capacity.\n\n" +
			"Static servers follow the nodes and keep their order. Failing members come last.",
		Source: sourceWhitePaper + "; Amir, Awerbuch, Borgstrom: A Cost-Benefit Framework, 1998", Example: "byCost",
		Make: makeByCost,
	}
}

func makeByCost(*Args) Step {
	sorter := &loadSorter{
		load: func(s scoring, m *node.Member) float64 {
			c := newCostModel(s.farm)
			return c.cost(m, s.requestLoad(m))
		},
		note: func(s scoring, m *node.Member) string {
			if m.Node == nil {
				return "cost unknown"
			}
			c, l := newCostModel(s.farm), s.requestLoad(m)
			return fmt.Sprintf("cost %.3g: n %.0f, memory %.0f%%, load %.2f%s, speed %.0f%%, mark %.0f",
				c.cost(m, l), c.numMembers, 100*memoryInUse(m), m.Node.Stats.Load1, l.note(), 100/c.slowness(m), c.highWaterLoad)
		},
	}
	return sorter.step()
}

// maxLoadExponent is where the cost starts to grow linearly. Otherwise a burst of requests would
// make all costs infinite, and so equal.
const maxLoadExponent = 32

// costModel holds the farm-wide parameters of byCost.
type costModel struct {
	numMembers    float64
	highWaterLoad float64 // load that counts as full
	maxSpeed      float64 // 0 if unknown
}

// newCostModel assumes at least two members, because with one all costs would be equal.
func newCostModel(farm *node.Farm) costModel {
	return costModel{numMembers: float64(max(2, len(farm.Candidates))), highWaterLoad: max(1, farm.HighWater), maxSpeed: farm.Fastest}
}

func (c *costModel) cost(m *node.Member, l requestLoad) float64 {
	if m.Node == nil {
		return math.Inf(1)
	}
	// Any host of the cluster can raise the mark, which must not hide this member's queue.
	active := l.active * max(1, c.highWaterLoad/(overloadFactor*m.Capacity()))
	exponent := (m.Node.Stats.Load1 + active + l.predicted) * c.slowness(m) / c.highWaterLoad
	loadCost := math.Pow(c.numMembers, min(exponent, maxLoadExponent)) * max(1, exponent/maxLoadExponent)
	return math.Pow(c.numMembers, memoryInUse(m)) + loadCost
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
