package kinds

import (
	"math"
	"time"
)

// Times holds the sums of some requests. They are compared by the logarithms of their times, which a
// few long ones do not dominate.
type Times struct {
	Count, Seconds float64
	Logs, Squares  float64 // of the logarithms
}

// logOf returns the logarithm of a time. It adds a millisecond, because less is mostly noise.
func logOf(d time.Duration) float64 { return math.Log((d + time.Millisecond).Seconds()) }

// NewTimes returns the sums of count requests that each took d.
func NewTimes(count float64, d time.Duration) Times {
	log := logOf(d)
	return Times{count, count * d.Seconds(), count * log, count * log * log}
}

// Add adds o to t.
func (t *Times) Add(o Times) {
	*t = Times{t.Count + o.Count, t.Seconds + o.Seconds, t.Logs + o.Logs, t.Squares + o.Squares}
}

func (t Times) scaled(f float64) Times {
	return Times{f * t.Count, f * t.Seconds, f * t.Logs, f * t.Squares}
}

// Mean returns the mean time in seconds. Like the methods below, it needs a Count.
func (t Times) Mean() float64 { return t.Seconds / t.Count }

// LogMean returns the mean of the logarithms.
func (t Times) LogMean() float64 { return t.Logs / t.Count }

// Variance returns the variance of the logarithms.
func (t Times) Variance() float64 { return max(t.Squares/t.Count-t.LogMean()*t.LogMean(), 0) }

// Slowed returns the sums if each request had taken so many times as long.
func (t Times) Slowed(factor float64) Times {
	log := math.Log(factor)
	return Times{t.Count, factor * t.Seconds, t.Logs + log*t.Count, t.Squares + 2*log*t.Logs + log*log*t.Count}
}

// RelativeTo returns t in units of the reference's typical time, so that kinds can be added.
func (t Times) RelativeTo(reference Times) Times { return t.Slowed(math.Exp(-reference.LogMean())) }

// Margin returns the amount by which chance hardly ever makes the LogMeans of t and o differ: three
// standard errors. A few requests may be alike by chance, so both get the larger variance.
func (t Times) Margin(o Times) float64 {
	const minDeviation = 0.15
	return 3 * math.Sqrt(max(t.Variance(), o.Variance(), minDeviation*minDeviation)*(1/t.Count+1/o.Count))
}

// Requests are slower than others if they take slowFactor times as long and minDelay more.
const (
	slowFactor = 1.5
	minDelay   = 20 * time.Millisecond
	// That is clear if minClearFactor remains beyond the Margin, and each side has MinCount requests.
	minClearFactor = 1.25
	MinCount       = 5
)

// SeemsSlower reports whether the requests of t are slower than those of o, perhaps by chance.
func (t Times) SeemsSlower(o Times) bool {
	return math.Exp(t.LogMean()-o.LogMean()) >= slowFactor && t.Mean() >= o.Mean()+minDelay.Seconds()
}

// IsClearlySlower is like SeemsSlower, but rules out chance.
func (t Times) IsClearlySlower(o Times) bool {
	return min(t.Count, o.Count) >= MinCount && t.SeemsSlower(o) && t.LeastFactor(o) >= minClearFactor
}

// LeastFactor returns how many times as long as those of o the requests of t take at least.
func (t Times) LeastFactor(o Times) float64 { return math.Exp(t.LogMean() - o.LogMean() - t.Margin(o)) }
