package sim

import (
	"math"
	"math/rand/v2"
	"time"
)

// serviceTimeFunc returns the works of one request after the other, in seconds.
type serviceTimeFunc func() float64

// newGenerator returns works with that mean. A recorded trace has its own.
func (w *Work) newGenerator(mean time.Duration, rng *rand.Rand) serviceTimeFunc {
	m := mean.Seconds()
	switch w.Kind {
	case Constant:
		return func() float64 { return m }
	case Pareto:
		p := newBoundedPareto(m, w.Alpha, w.CV)
		return func() float64 { return p.quantile(rng.Float64()) }
	case Recorded:
		i := -1
		return func() float64 {
			i = (i + 1) % len(w.Trace)
			return w.Trace[i]
		}
	}
	return func() float64 { return m * rng.ExpFloat64() }
}

// mean returns the mean work, in seconds.
func (w *Work) mean(set time.Duration) float64 {
	if w.Kind != Recorded {
		return set.Seconds()
	}
	sum := 0.0
	for _, v := range w.Trace {
		sum += v
	}
	return sum / float64(len(w.Trace))
}

// boundedPareto is a Pareto distribution between low and high.
type boundedPareto struct{ low, high, alpha float64 }

// newBoundedPareto returns the one with that mean, shape and coefficient of variation. The wider the bounds, the greater
// is the variation, so that their ratio is found by halving.
func newBoundedPareto(mean, alpha, cv float64) boundedPareto {
	low, high := 1.0, maxParetoRatio
	for range 200 {
		mid := math.Sqrt(low * high)
		if p := (boundedPareto{1, mid, alpha}); p.cv() < cv {
			low = mid
		} else {
			high = mid
		}
	}
	p := boundedPareto{1, low, alpha}
	scale := mean / p.moment(1)
	return boundedPareto{scale, scale * low, alpha}
}

// maxParetoRatio is the widest that the bounds may be apart.
const maxParetoRatio = 1e12

// maxCV returns the greatest coefficient of variation that can be had with that shape.
func maxCV(alpha float64) float64 { return boundedPareto{1, maxParetoRatio, alpha}.cv() }

// moment returns the mean of the k-th power.
func (p boundedPareto) moment(k float64) float64 {
	a, r := p.alpha, p.high/p.low
	if r <= 1 {
		return math.Pow(p.low, k)
	}
	norm := a * math.Pow(p.low, k) / (1 - math.Pow(r, -a))
	if math.Abs(k-a) < 1e-9 {
		return norm * math.Log(r)
	}
	return norm * (math.Pow(r, k-a) - 1) / (k - a)
}

func (p boundedPareto) cv() float64 {
	m := p.moment(1)
	return math.Sqrt(max(0, p.moment(2)/(m*m)-1))
}

// quantile returns the value below which that share of all lie.
func (p boundedPareto) quantile(q float64) float64 {
	c := 1 - math.Pow(p.low/p.high, p.alpha)
	return p.low * math.Pow(1-q*c, -1/p.alpha)
}

// arrivalProcess says when requests come, with which work, and to which front.
type arrivalProcess struct {
	rates           []float64 // requests a second in each step
	stepLength      int64     // 0: one rate for ever
	trace           []Arrival
	traceIndex      int // of trace
	rng             *rand.Rand
	nextServiceTime serviceTimeFunc
	frontCDF        []float64 // sums of the fronts' parts, the last 1; nil: all alike
	numFronts       int
}

// nextArrival returns when the next request after the time now comes, and its work.
func (c *arrivalProcess) nextArrival(now int64) (at int64, work float64) {
	if c.trace != nil {
		if c.traceIndex == len(c.trace) {
			return never, 0
		}
		a := c.trace[c.traceIndex]
		c.traceIndex++
		if a.Work > 0 {
			return int64(a.At), a.Work
		}
		return int64(a.At), c.nextServiceTime()
	}
	return c.nextPoissonTime(now), c.nextServiceTime()
}

// nextPoissonTime returns the next time of a process with a rate that changes from step to step: as much of the rate must pass as
// chance wants.
func (c *arrivalProcess) nextPoissonTime(now int64) int64 {
	remaining := c.rng.ExpFloat64()
	if c.stepLength == 0 {
		return now + int64(remaining/c.rates[0]*1e9)
	}
	for range 1 << 20 {
		i := now / c.stepLength
		rate := c.rates[i%int64(len(c.rates))]
		end := (i + 1) * c.stepLength
		if expected := float64(end-now) / 1e9 * rate; expected < remaining {
			remaining -= expected
			now = end
			continue
		}
		return now + int64(remaining/rate*1e9)
	}
	return never
}

// pickFront returns who gets the next request.
func (c *arrivalProcess) pickFront() int32 {
	if c.frontCDF == nil {
		return int32(c.rng.IntN(c.numFronts))
	}
	v := c.rng.Float64()
	low, high := 0, len(c.frontCDF)-1
	for low < high {
		mid := (low + high) / 2
		if c.frontCDF[mid] < v {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return int32(low)
}

// zipfCDF returns the sums of the fronts' parts, the r-th front having one in proportion to 1/r^s.
func zipfCDF(fronts int, s float64) []float64 {
	if s == 0 {
		return nil
	}
	sums := make([]float64, fronts)
	all := 0.0
	for i := range sums {
		all += math.Pow(float64(i+1), -s)
		sums[i] = all
	}
	for i := range sums {
		sums[i] /= all
	}
	return sums
}
