package sim

import "math"

// result holds the measurements for one case, seed and policy.
type result struct {
	Requests   int // in the measurement period
	Errors     int // measured requests that failed
	Refusals   int
	Unfinished int // at the end of the simulation

	latency histogram // of successful requests, in seconds

	spreadSum     float64
	spreadSamples int
}

// recordRequest records a finished request from the measurement period.
func (res *result) recordRequest(r *request, now int64, succeeded bool) {
	res.Refusals += r.refusals
	if !succeeded {
		res.Errors++
		return
	}
	res.latency.add(float64(now-r.arrivedAt) / 1e9)
}

// merge adds the measurements from another seed.
func (res *result) merge(o *result) {
	res.Requests += o.Requests
	res.Errors += o.Errors
	res.Refusals += o.Refusals
	res.Unfinished += o.Unfinished
	res.latency.merge(&o.latency)
	res.spreadSum += o.spreadSum
	res.spreadSamples += o.spreadSamples
}

// histogram counts latencies in logarithmic buckets that are 0.5% wide, so quantiles are accurate
// to 0.25%. The mean is exact.
type histogram struct {
	counts []uint64
	total  uint64
	sum    float64
}

const (
	bucketRatio       = 1.005
	minLatencySeconds = 1e-6
	numBuckets        = 6000 // covers about 100 days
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

// quantile returns the q-quantile in seconds, or 0 if the histogram is empty.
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

// merge adds the counts of o to h.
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
