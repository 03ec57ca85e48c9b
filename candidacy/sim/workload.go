package sim

import (
	"math"
	"math/rand/v2"
	"time"
)

// serviceTimeFunc returns the next request's service time, in seconds.
type serviceTimeFunc func() float64

// newGenerator returns a generator with the given mean, which a recorded trace ignores.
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

// mean returns the mean service time, in seconds.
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

// newBoundedPareto returns the distribution with the given mean, shape and coefficient of
// variation. The variation grows with the ratio of the bounds, which is found by bisection.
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

// maxParetoRatio limits the ratio of the upper to the lower bound.
const maxParetoRatio = 1e12

// maxCV returns the largest coefficient of variation possible with shape alpha.
func maxCV(alpha float64) float64 { return boundedPareto{1, maxParetoRatio, alpha}.cv() }

// moment returns the k-th raw moment.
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

// quantile returns the q-quantile.
func (p boundedPareto) quantile(q float64) float64 {
	c := 1 - math.Pow(p.low/p.high, p.alpha)
	return p.low * math.Pow(1-q*c, -1/p.alpha)
}

// arrivalProcess generates each request's arrival time, service time and front.
type arrivalProcess struct {
	rates           []float64 // requests per second in each step
	stepLength      int64     // 0 for a constant rate
	trace           []Arrival
	traceIndex      int
	rng             *rand.Rand
	nextServiceTime serviceTimeFunc
	frontCDF        []float64 // cumulative traffic shares; nil if uniform
	numFronts       int
}

// nextArrival returns the arrival time and service time of the first request after now.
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

// nextPoissonTime returns the next arrival of a Poisson process with a piecewise constant rate. It
// integrates the rate until it reaches an exponentially distributed threshold.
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

// pickFront returns the index of the front that receives the next request.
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

// zipfCDF returns cumulative traffic shares, where front r's share is proportional to 1/r^s.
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
