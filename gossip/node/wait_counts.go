package node

import (
	"sync/atomic"
	"time"
)

// waitCounts is a histogram of the time to the response headers; see [WaitBucket].
type waitCounts [WaitBuckets]atomic.Uint32

// RecordWait counts a request that waited d for the member's response headers.
func (l *Live) RecordWait(d time.Duration) { l.waits[WaitBucket(d)].Add(1) }

// Waits returns the number of RecordWait calls by [WaitBucket]. The counts wrap around, so only the
// difference between two results is meaningful.
func (l *Live) Waits() (counts [WaitBuckets]uint32) {
	for i := range counts {
		counts[i] = l.waits[i].Load()
	}
	return counts
}
