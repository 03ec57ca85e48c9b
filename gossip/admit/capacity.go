package admit

import (
	"cmp"
	"math"

	"backhand/gossip/node"
)

// capacityFit learns an origin's capacity: how many requests it serves at full speed. Beyond that,
// response time grows in proportion to concurrency, whether the excess waits for a worker or shares
// the CPUs. If responses at a high concurrency are slower than the estimate predicts, it is too
// high, and if they are quicker, it is too low.
type capacityFit struct {
	samples, estimate float64
	meanLogLevel      float64 // recent mean logarithm of the concurrency
	meanExcess        float64 // recent mean of the slowdown beyond the prediction
	farSlowdown       float64 // recent mean of the slowdown far beyond the estimate
	maxLevel          float64 // recent maximum of the concurrency
	parallelism       float64 // recent maximum of the requests seen to run at once

	// Fading sums over the responses beyond the estimate; see isConfirmed.
	beyond, seenSlowdown, predictedSlowdown float64
}

// isConfirmed reports whether responses beyond the estimate have slowed down about as it predicts.
// Until then it may be far too low, because it begins at the number of CPUs and rises only when tried.
func (f *capacityFit) isConfirmed() bool {
	const minSamples, minShare = 20, 0.7
	return f.beyond >= minSamples && f.seenSlowdown >= minShare*f.predictedSlowdown
}

// add returns the estimate after a response that began at a concurrency of level, and overtook so
// many earlier requests. slowdown is the logarithm of its time relative to its class's.
func (f *capacityFit) add(guess, level, overtaken, slowdown, weight float64) float64 {
	// Far beyond the capacity, times follow the backlog and no longer show where it began.
	// The quick responses among them must be ignored too, or they alone would raise the estimate.
	f.estimate = cmp.Or(f.estimate, guess)
	if slots := max(math.Round(f.estimate), 1); level > slots {
		const keep = 0.99
		f.beyond, f.seenSlowdown = keep*f.beyond+weight, keep*f.seenSlowdown+weight*slowdown
		f.predictedSlowdown = keep*f.predictedSlowdown + weight*math.Log(level/slots)
	}
	if level > 2*f.estimate+1 {
		f.farSlowdown += (slowdown - f.farSlowdown) * weight / 8
		if slowdown > math.Ln2 || f.farSlowdown > math.Ln2/2 {
			return max(math.Round(f.estimate), 1)
		}
	}
	f.samples += weight
	logCapacity, recent := math.Log(f.estimate), weight/min(f.samples, 32)
	logLevel := max(math.Log(level), logCapacity-math.Ln2) // lower levels differ only by noise
	excess := slowdown - max(logLevel-logCapacity, 0)
	f.meanExcess += (excess - f.meanExcess) * recent
	f.meanLogLevel += (logLevel - f.meanLogLevel) * recent
	step := weight * min(f.samples/40, max(0.4/(1+f.samples/100), 0.1)) // largest while it is young
	if surprise := excess - f.meanExcess; math.Abs(surprise) < 1.2 {    // a larger one is a stall
		// Requests that share CPUs depend less on the concurrency at their start than predicted. That
		// must not raise an estimate which already predicts too quick responses beyond it.
		if change := -step * surprise * (logLevel - f.meanLogLevel); change < 0 || f.meanExcess < 0.1 || f.meanLogLevel < logCapacity {
			f.estimate *= math.Exp(change)
		}
	}
	// Requests that ran at once with a CPU each were slow for another reason, such as cold caches.
	f.maxLevel, f.parallelism = max(0.999*f.maxLevel, level), max(0.999*f.parallelism, overtaken+1)
	f.estimate = min(max(f.estimate, min(f.parallelism, guess)), max(f.maxLevel+1, guess))
	return max(math.Round(f.estimate), 1)
}

// BoundCapacity lowers a learned capacity that the host's CPUs cannot provide. use and active, the
// mean number of requests, cover the same beat. Response times alone can suggest room on full CPUs,
// as when a quota lets each burst run at full speed.
func (m *Meter) BoundCapacity(use node.HostUse, active float64) {
	const nearlyFull, step = 0.8, 0.25 // the latter as a power, so that one odd beat does little
	if use.CPU < nearlyFull || active < use.CPU*use.Cores {
		return // otherwise the requests cannot have filled the CPUs
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if bound := max(active/use.CPU, m.options.Slots); m.fit.estimate > bound {
		m.fit.estimate *= math.Pow(bound/m.fit.estimate, step)
		m.slots = max(math.Round(m.fit.estimate), 1)
	}
}
