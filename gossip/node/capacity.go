package node

import (
	"math"
	"slices"
	"time"
)

// An origin with capacity c serves up to c requests at full speed. Beyond that, response time grows
// in proportion to concurrency, whether the excess waits for a worker or shares the CPUs. The
// capacity is learned by finding that bend in the response times.

// concurrencyLevels are the concurrency buckets, and the capacities that can be learned.
var concurrencyLevels = [...]float64{
	1, 2, 3, 4, 5, 6, 7, 8, 10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80, 96, 128, 160, 200, 256,
	320, 400, 512, 640, 800, 1024, 1536, 2048, 4096,
}

func concurrencyBucket(concurrency float64) int {
	i, _ := slices.BinarySearch(concurrencyLevels[:], concurrency)
	return min(i, len(concurrencyLevels)-1)
}

const (
	refitInterval = 200 * time.Millisecond
	// The weight of all samples is halved after halfLifeSamples, but at most once per minHalfLife.
	halfLifeSamples = 600
	minHalfLife     = 5 * time.Second
	// fitSignificance is how much better, in variances, a capacity must fit to rule out another.
	fitSignificance = 9
	// minSlope is the least growth of response time with concurrency that counts as saturation.
	minSlope = 0.7
	// samplesPerSlot is how many new samples it takes to raise the capacity by one.
	samplesPerSlot = 5
	// minLevelSamples is how many samples make a concurrency level count as tried.
	minLevelSamples = 4
)

// capacityFit collects slowdowns, which are logarithms of relative response times, by concurrency.
type capacityFit struct {
	buckets                        [len(concurrencyLevels)]struct{ weight, sum float64 }
	sumSquares, weightSinceHalving float64
	weightSinceRise                float64 // weight of the samples since the capacity last rose
	// drift is how far the classes' typical times have moved, as they do after a cold start. It is
	// added to new slowdowns, so that they remain comparable with the old ones.
	drift              float64
	fittedAt, halvedAt time.Duration
}

func (f *capacityFit) add(now time.Duration, concurrency, slowdown, weight float64) {
	f.weightSinceRise += weight
	b := &f.buckets[concurrencyBucket(concurrency)]
	b.weight += weight
	b.sum += weight * slowdown
	f.sumSquares += weight * slowdown * slowdown
	if f.weightSinceHalving += weight; f.weightSinceHalving < halfLifeSamples || now-f.halvedAt < minHalfLife {
		return
	}
	for i := range f.buckets {
		f.buckets[i].weight /= 2
		f.buckets[i].sum /= 2
	}
	f.sumSquares, f.weightSinceHalving, f.halvedAt = f.sumSquares/2, 0, now
}

// residual returns the squared error of the best curve that is flat up to capacity and rises after.
func (f *capacityFit) residual(capacity float64) float64 {
	var n, x, y, xx, xy float64
	for i, b := range &f.buckets {
		n, y = n+b.weight, y+b.sum
		if b.weight > 0 && concurrencyLevels[i] > capacity {
			excess := math.Log(concurrencyLevels[i] / capacity)
			x, xx, xy = x+b.weight*excess, xx+b.weight*excess*excess, xy+b.sum*excess
		}
	}
	xx, xy = xx-x*x/n, xy-x*y/n
	slope := max(xy/(xx+1e-9), minSlope)
	return f.sumSquares - y*y/n - 2*slope*xy + slope*slope*xx
}

// refit returns the new capacity. It rises only as fast as samples arrive, because the backlog
// after a pause or a cold start looks like parallelism.
func (f *capacityFit) refit(now time.Duration, current float64) float64 {
	if now-f.fittedAt < refitInterval {
		return current
	}
	f.fittedAt = now
	next := min(f.estimate(current), 2*current, max(math.Floor(current+f.weightSinceRise/samplesPerSlot), current))
	if next > current {
		f.weightSinceRise = 0
	}
	return next
}

// estimate returns the current capacity unless the samples rule it out, or it has been reached and
// nothing higher has been tried.
func (f *capacityFit) estimate(current float64) float64 {
	tried, samples := -1, 0.0
	for i := len(concurrencyLevels) - 1; i >= 0; i-- {
		if samples += f.buckets[i].weight; tried < 0 && samples >= minLevelSamples {
			tried = i
		}
	}
	if samples < 3*minLevelSamples {
		return current
	}
	untried := min(tried+1, len(concurrencyLevels)-1)
	best, minResidual := current, math.Inf(1)
	for _, c := range concurrencyLevels[:untried+1] {
		if r := f.residual(c); r <= minResidual {
			best, minResidual = c, r
		}
	}
	const minVariance = 0.02 // keeps small effects at a very regular origin insignificant
	variance := max(minResidual/samples, minVariance)
	switch {
	case f.residual(current) > minResidual+fitSignificance*variance:
		return best
	case (current < concurrencyLevels[tried] || current == concurrencyLevels[tried] && f.buckets[tried].weight >= 30) && f.residual(concurrencyLevels[untried]) <= minResidual+variance:
		return concurrencyLevels[untried]
	}
	return current
}

// turnover checks that the active requests are work. By Little's law, about as many requests end
// during a request as were active when it began. If far fewer do, most of the active requests are
// long polls that have not been recognised, and limiting their number would not help.
type turnover struct {
	ended                 uint64  // requests ended since the start
	meanActive, meanEnded float64 // recent means of the two numbers
}

func (t *turnover) add(level float64, endedBefore uint64) {
	const memory = 8 // samples
	t.meanActive += (level - t.meanActive) / memory
	t.meanEnded += (min(float64(t.ended-endedBefore), 8*level) - t.meanEnded) / memory
}

func (t *turnover) isLow() bool { return t.meanActive > 2.5*t.meanEnded+3 }

// classStates holds the typical service time of each Job.Class, so that a change in the mix of
// requests is not taken for a slowdown. Classes may share an entry.
type classStates [128]classState

type classState struct {
	samples, logTime, seconds float64
	weight                    float64 // of all its samples in the capacityFit

	missSeconds float64 // recent mean time without cache hits, at a normal concurrency
	inFlight    int     // without the streams
	// Its responses during the backlog that began at backlogSince, and the sum of their slowdowns.
	backlogSince                    time.Duration
	backlogSamples, backlogSlowdown float64
}

// isCacheHit reports whether a response was so much quicker than usual that it took no worker.
func (c *classState) isCacheHit(seconds float64) bool { return seconds < c.missSeconds/20 }

// addCalmSample updates missSeconds with a response at a normal concurrency.
func (c *classState) addCalmSample(seconds float64) {
	switch {
	case seconds > 10*c.missSeconds && c.samples < 30: // the earlier ones were the hits
		c.samples, c.missSeconds = 0, seconds
	case c.isCacheHit(seconds):
		c.missSeconds *= 0.998 // the class may have become quick for good
	default:
		c.missSeconds += (seconds - c.missSeconds) / min(c.samples+1, 32)
	}
}

func (t *classStates) forClass(class uint64) *classState { return &t[class%uint64(len(t))] }

// add updates the geometric mean, and returns the change of its logarithm.
func (c *classState) add(logTime float64) (change float64) {
	const memory = 500 // samples
	c.samples = min(c.samples+1, memory)
	change = (logTime - c.logTime) / c.samples
	c.logTime += change
	c.seconds = math.Exp(c.logTime)
	return change
}
