package node

import (
	"math/bits"
	"time"
)

// Traffic is how the clients of one front have fared with one farm lately. A request counts at the front that its client asked, and
// not again behind a hop: so the figures of all nodes add up. They are of several beats, so that one that is lost costs nothing.
type Traffic struct {
	Farm     string
	Over     time.Duration // how long it was counted; above 0
	Requests uint32        // that have ended
	Errors   uint32        // of them, those with a status of 500 or more, or whose answer broke off

	// Waits counts the requests by their time to the head of the response, see WaitBucket. Percentiles could not be added up.
	Waits [WaitBuckets]uint32

	// Of the last of the errors, if there are any; not trusted.
	Blamed string // the member that was asked, of which at most MaxBlamed bytes are announced; "" if none was
	Reason string // its status, or why the front answered itself, in a word; at most MaxReason bytes
}

// Limits of a [Traffic].
const (
	MaxBlamed = 64
	MaxReason = 32
)

// WaitBuckets is how many buckets a histogram of waits has: four to each doubling from 1 ms to 30 s, so that none of those ends
// more than a quarter above where it begins.
const WaitBuckets = 64

// waitBucketShift makes of nanoseconds the width of the first buckets, 262 µs.
const waitBucketShift = 18

// WaitBucket returns in which bucket a wait counts. The last one has all that is longer, too.
func WaitBucket(d time.Duration) int {
	v := uint64(max(d, 0)) >> waitBucketShift
	doublings := max(bits.Len64(v)-3, 0)
	return min(4*doublings+int(v>>doublings), WaitBuckets-1)
}

// waitBucketStart returns the shortest wait of a bucket.
func waitBucketStart(bucket int) time.Duration {
	doublings := max(bucket/4-1, 0)
	return time.Duration(bucket-4*doublings) << doublings << waitBucketShift
}

// TrafficSum is the [Traffic] of several fronts, in requests a second.
type TrafficSum struct {
	Requests, Errors float64
	Waits            [WaitBuckets]float64
}

// Add adds that of one more front.
func (s *TrafficSum) Add(t *Traffic) {
	if t.Over <= 0 {
		return
	}
	each := 1 / t.Over.Seconds()
	s.Requests += each * float64(t.Requests)
	s.Errors += each * float64(t.Errors)
	for i, n := range &t.Waits {
		s.Waits[i] += each * float64(n)
	}
}

// Wait returns the time within which that share of the requests had the head of their response; 0 if there were none.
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
		if end = waitBucketStart(i + 1); rest <= n {
			return from + time.Duration(rest/n*float64(end-from))
		}
		rest -= n
	}
	return end
}

// Uncounted reports whether the node may have clients, and does not say how they fare: its agent is older than that.
func (n *Node) Uncounted() bool { return !n.Counts && !n.Direct && !n.Untrusted }
