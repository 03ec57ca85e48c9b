package sim

import (
	"math"

	"backhand/gossip/node"
)

// orca is weighted round robin by requests a second for each unit of utilisation, as members report it.
type orca struct {
	*rivalEnv
	fronts []orcaFront
}

// orcaFront holds a schedule by earliest deadline first: each member is due again after one by its weight.
type orcaFront struct {
	rate        []float64 // requests a second, by member, averaged; 0: not known
	utilization []float64 // utilisation, averaged
	weight      []float64 // rate by busy
	deadline    []float64
	virtualTime float64
}

func newORCA(k *rivalEnv) algorithm {
	p := &orca{rivalEnv: k}
	for range k.sim.fronts {
		n := len(k.sim.members)
		o := orcaFront{rate: make([]float64, n), utilization: make([]float64, n), weight: make([]float64, n), deadline: make([]float64, n)}
		for i := range o.deadline {
			o.deadline[i] = k.rand.Float64() // so that fronts do not begin alike
		}
		p.fronts = append(p.fronts, o)
	}
	return p
}

const (
	// minUtilization keeps an idle member from getting everything.
	minUtilization = 0.01
	// orcaDecaySeconds is over how many seconds reports are averaged.
	orcaDecaySeconds = 1.0
)

func (p *orca) onBeat(f *front, n *node.Node) {
	o, i, s := &p.fronts[f.index], indexOfNode(n), &n.Services[0]
	alpha := 1 - math.Exp(-n.Interval.Seconds()/orcaDecaySeconds)
	if o.rate[i] == 0 {
		alpha = 1
	}
	o.rate[i] += alpha * (s.Completions - o.rate[i])
	o.utilization[i] += alpha * (1 - n.Stats.CPUIdle - o.utilization[i])
	o.weight[i] = o.rate[i] / max(o.utilization[i], minUtilization)
}

func (p *orca) pick(f *front, _ *request, in []int32) int32 {
	o := &p.fronts[f.index]
	// One of which nothing is known has the mean weight of the others.
	sum, known := 0.0, 0.0
	for _, i := range in {
		if o.weight[i] > 0 {
			sum, known = sum+o.weight[i], known+1
		}
	}
	meanWeight := 1.0
	if known > 0 {
		meanWeight = sum / known
	}
	best := in[0]
	for _, i := range in {
		if o.deadline[i] < o.deadline[best] {
			best = i
		}
	}
	o.virtualTime = max(o.virtualTime, o.deadline[best])
	w := o.weight[best]
	if w == 0 {
		w = meanWeight
	}
	o.deadline[best] = o.virtualTime + meanWeight/w
	return best
}
