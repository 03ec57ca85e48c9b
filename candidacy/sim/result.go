package sim

import "math"

// result is what was measured of one case with one seed and one policy.
type result struct {
	Requests   int // measured
	Errors     int // of these, that the client did not get its answer to
	Refusals   int
	Unfinished int // at the end of the simulation

	latency histogram // of those without an error, in seconds

	spreadSum     float64
	spreadSamples int
}

// recordRequest counts a measured request that is finished.
func (res *result) recordRequest(r *request, now int64, succeeded bool) {
	res.Refusals += r.refusals
	if !succeeded {
		res.Errors++
		return
	}
	res.latency.add(float64(now-r.arrivedAt) / 1e9)
}

// merge adds what was measured with another seed.
func (res *result) merge(o *result) {
	res.Requests += o.Requests
	res.Errors += o.Errors
	res.Refusals += o.Refusals
	res.Unfinished += o.Unfinished
	res.latency.merge(&o.latency)
	res.spreadSum += o.spreadSum
	res.spreadSamples += o.spreadSamples
}

// histogram counts times in classes that are half a percent wide each, so that a quantile is right to a quarter of a
// percent, whatever the times are; the mean is exact.
type histogram struct {
	counts []uint64
	total  uint64
	sum    float64
}

const (
	bucketRatio       = 1.005
	minLatencySeconds = 1e-6 // seconds
	numBuckets        = 6000 // up to a hundred days
)

func (h *histogram) add(seconds float64) {
	if h.counts == nil {
		h.counts = make([]uint64, numBuckets)
	}
	h.counts[bucketIndex(seconds)]++
	h.total++
	h.sum += seconds
}

func bucketIndex(seconds float64) int {
	if seconds <= minLatencySeconds {
		return 0
	}
	return min(numBuckets-1, int(math.Log(seconds/minLatencySeconds)/math.Log(bucketRatio)))
}

// quantile returns the time below which that share of all lie, in seconds; 0 if there are none.
func (h *histogram) quantile(q float64) float64 {
	rank := uint64(math.Ceil(q * float64(h.total)))
	for i, n := range h.counts {
		if n >= rank && n > 0 {
			return minLatencySeconds * math.Pow(bucketRatio, float64(i)+0.5)
		}
		rank -= min(rank, n)
	}
	return 0
}

func (h *histogram) mean() float64 {
	if h.total == 0 {
		return 0
	}
	return h.sum / float64(h.total)
}

// merge adds what the other has counted.
func (h *histogram) merge(o *histogram) {
	if h.counts == nil {
		h.counts = make([]uint64, numBuckets)
	}
	for i, n := range o.counts {
		h.counts[i] += n
	}
	h.total += o.total
	h.sum += o.sum
}
