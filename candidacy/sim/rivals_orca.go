package sim

import (
	"math"

	"backhand/gossip/node"
)

// orca is round robin weighted by each member's reported request rate divided by its utilization.
type orca struct {
	*rivalEnv
	fronts []orcaFront
}

// orcaFront is an earliest-deadline-first schedule. Each member's period is 1/weight.
type orcaFront struct {
	rate        []float64 // moving average of requests per second, by member; 0 if unknown
	utilization []float64 // moving average
	weight      []float64 // rate / utilization
	deadline    []float64
	virtualTime float64
}

func newORCA(k *rivalEnv) algorithm {
	p := &orca{rivalEnv: k}
	for range k.sim.fronts {
		n := len(k.sim.members)
		o := orcaFront{rate: make([]float64, n), utilization: make([]float64, n), weight: make([]float64, n), deadline: make([]float64, n)}
		for i := range o.deadline {
			o.deadline[i] = k.rand.Float64() // desynchronize the fronts
		}
		p.fronts = append(p.fronts, o)
	}
	return p
}

const (
	// minUtilization keeps an idle member from getting all requests.
	minUtilization = 0.01
	// orcaDecaySeconds is the time constant of the moving averages.
	orcaDecaySeconds = 1.0
)

func (p *orca) onBeat(f *front, n *node.Node) {
	o := &p.fronts[f.index]
	i := indexOfNode(n)
	s := &n.Services[0]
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
	// A member without reports gets the mean weight of the others.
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
