package node

import (
	"math/bits"
	"time"
)

// Traffic summarizes one front's recent client requests to one farm. A request counts only at the
// front that received it from the client, so the values of all nodes can be summed. They span
// several beats, so a lost beat loses no data.
type Traffic struct {
	// Farm is empty for the requests that got a maintenance page. Blamed then names its route.
	Farm     string        `json:"Farm"`
	Over     time.Duration `json:"Over"`     // length of the measurement period; positive
	Requests uint32        `json:"Requests"` // finished requests
	Errors   uint32        `json:"Errors"`   // requests with a status of 500 or more, or an aborted response

	// Waits is a histogram of the time to the response headers; see WaitBucket. Unlike percentiles,
	// histograms can be summed.
	Waits [WaitBuckets]uint32 `json:"Waits"`

	// Details of the last error, if any. They are untrusted.
	Blamed string `json:"Blamed"` // the member that was tried, or ""; at most MaxBlamed bytes are announced
	Reason string `json:"Reason"` // its status, or a word for the front's own error; at most MaxReason bytes

	// Abandoned counts the requests whose clients left because the farm hangs. They are not Errors.
	Abandoned uint32 `json:"Abandoned"`
	// Hanging is the number of clients that are still waiting for a page because the farm hangs.
	Hanging uint32 `json:"Hanging"`
}

// Limits of a [Traffic].
const (
	MaxBlamed = 64
	MaxReason = 32
)

// WaitBuckets is the size of the latency histogram. There are four buckets per doubling from 1 ms
// to 30 s, so each bucket's upper bound is at most 25% above its lower bound.
const WaitBuckets = 64

// waitBucketShift converts nanoseconds to the width of the first buckets, 262 µs.
const waitBucketShift = 18

// WaitBucket returns the histogram bucket for latency d. The last bucket has no upper bound.
func WaitBucket(d time.Duration) int {
	v := uint64(max(d, 0)) >> waitBucketShift
	doublings := max(bits.Len64(v)-3, 0)
	return min(4*doublings+int(v>>doublings), WaitBuckets-1)
}

// waitBucketStart returns the lower bound of a bucket.
func waitBucketStart(bucket int) time.Duration {
	doublings := max(bucket/4-1, 0)
	return time.Duration(bucket-4*doublings) << doublings << waitBucketShift
}

// TrafficSum is the total [Traffic] of several fronts, in requests per second.
type TrafficSum struct {
	Requests, Errors float64
	Waits            [WaitBuckets]float64
	Abandoned        float64
	Hanging          float64 // a number, not a rate
}

// Add adds one front's traffic to the sum.
func (s *TrafficSum) Add(t *Traffic) {
	if t.Over <= 0 {
		return
	}
	each := 1 / t.Over.Seconds()
	s.Requests += each * float64(t.Requests)
	s.Errors += each * float64(t.Errors)
	s.Abandoned += each * float64(t.Abandoned)
	s.Hanging += float64(t.Hanging)
	for i, n := range &t.Waits {
		s.Waits[i] += each * float64(n)
	}
}

// Wait returns the given quantile of the time to the response headers, or 0 without requests.
func (s *TrafficSum) Wait(share float64) time.Duration {
	rest := 0.0
	for _, n := range &s.Waits {
		rest += n * share
	}
	var end time.Duration
	for i, n := range &s.Waits {
		if n == 0 {
			continue
		}
		from := waitBucketStart(i)
		end = waitBucketStart(i + 1)
		if rest <= n {
			return from + time.Duration(rest/n*float64(end-from))
		}
		rest -= n
	}
	return end
}
