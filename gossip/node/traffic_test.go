package node

import (
	"math"
	"testing"
	"time"
)

func TestAPercentileIsOffByLessThanAQuarter(t *testing.T) {
	for d := 1100 * time.Microsecond; d < 30*time.Second; d += d / 50 {
		one := Traffic{Over: time.Second}
		one.Waits[WaitBucket(d)] = 7
		var sum TrafficSum
		sum.Add(&one)
		for _, share := range []float64{0.5, 0.99} {
			if got := sum.Wait(share); (got - d).Abs() > d/4 {
				t.Fatalf("all requests took %v, but quantile %v is %v", d, share, got)
			}
		}
	}
	if low, high := WaitBucket(-time.Second), WaitBucket(math.MaxInt64); low != 0 || high != WaitBuckets-1 {
		t.Errorf("got buckets %d and %d for the extremes, want the first and the last", low, high)
	}
}

func TestTrafficSumWeightsFrontsByRate(t *testing.T) {
	fast, slow := Traffic{Over: time.Second, Requests: 95}, Traffic{Over: time.Minute, Requests: 300, Errors: 60}
	fast.Waits[WaitBucket(10*time.Millisecond)], slow.Waits[WaitBucket(2*time.Second)] = 95, 300
	var sum TrafficSum
	sum.Add(&fast)
	sum.Add(&slow)
	if sum.Requests != 100 || sum.Errors != 1 || sum.Wait(0.9) > 13*time.Millisecond || sum.Wait(0.99) < 1500*time.Millisecond {
		t.Errorf("%v requests, %v errors, p90 %v, p99 %v", sum.Requests, sum.Errors, sum.Wait(0.9), sum.Wait(0.99))
	}
}
