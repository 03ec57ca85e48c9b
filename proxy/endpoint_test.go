package proxy

import (
	"testing"
	"time"
)

func TestEndpointMeanFollowsSmallChanges(t *testing.T) {
	for _, test := range []struct {
		from, to time.Duration
		isWork   bool
	}{
		{4500 * time.Millisecond, 5500 * time.Millisecond, false},
		{5500 * time.Millisecond, 4500 * time.Millisecond, true},
		{200 * time.Millisecond, time.Second, true},
	} {
		var e endpoint
		e.recordEnd(0, test.from, false)
		const requests = 2 * kindTTLSeconds // one per second
		for now := range int32(requests) {
			e.recordEnd(now, test.to, false)
		}
		mean := time.Duration(e.meanDuration.Load()-1) * meanUnit
		if mean != test.to || e.isWork(requests) != test.isWork {
			t.Errorf("from %v to %v: the mean is %v, and isWork is %t", test.from, test.to, mean, e.isWork(requests))
		}
	}
}
