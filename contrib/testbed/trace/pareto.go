package trace

import "math"

// pareto is a bounded Pareto distribution: many short jobs, and a few hundreds of times longer.
type pareto struct{ alpha, low, high float64 }

// newPareto returns the distribution with the given exponent, mean and coefficient of variation.
// The variation must be below that of the unbounded distribution, which is infinite for alpha 1.5.
func newPareto(alpha, mean, variation float64) pareto {
	// The variation depends only on the ratio of the bounds and grows with it, so bisect.
	low, high := math.Log(1.0001), math.Log(1e12)
	for range 200 {
		mid := (low + high) / 2
		p := pareto{alpha, 1, math.Exp(mid)}
		if first := p.moment(1); p.moment(2)/(first*first)-1 < variation*variation {
			low = mid
		} else {
			high = mid
		}
	}
	p := pareto{alpha, 1, math.Exp(low)}
	p.low = mean / p.moment(1)
	p.high = p.low * math.Exp(low)
	return p
}

// moment returns the k-th raw moment.
func (p pareto) moment(k float64) float64 {
	share := 1 - math.Pow(p.low/p.high, p.alpha)
	c := p.alpha * math.Pow(p.low, p.alpha) / share
	if k == p.alpha {
		return c * math.Log(p.high/p.low)
	}
	return c / (k - p.alpha) * (math.Pow(p.high, k-p.alpha) - math.Pow(p.low, k-p.alpha))
}

// quantile is the inverse CDF, for u in [0,1).
func (p pareto) quantile(u float64) float64 {
	share := 1 - math.Pow(p.low/p.high, p.alpha)
	return p.low * math.Pow(1-u*share, -1/p.alpha)
}
