package hedging

import (
	"sync/atomic"
	"time"
)

// Each response in the last minute earns one credit, and a hedge takes Cost credits.
const (
	Cost           = 50
	bucketDuration = 10 * time.Second
)

// Budget is a sliding window of credits. Updates during a bucket's rollover may be lost.
type Budget [time.Minute / bucketDuration]struct{ span, balance atomic.Int64 }

// Add adds n credits. age is the time since a fixed epoch.
func (b *Budget) Add(age time.Duration, n int64) {
	span := int64(max(0, age) / bucketDuration)
	part := &b[span%int64(len(b))]
	if old := part.span.Load(); old < span && part.span.CompareAndSwap(old, span) {
		part.balance.Store(0)
	}
	part.balance.Add(n)
}

func (b *Budget) Balance(age time.Duration) (sum int64) {
	for i := range b {
		if int64(age/bucketDuration)-b[i].span.Load() < int64(len(b)) {
			sum += b[i].balance.Load()
		}
	}
	return sum
}

// TrySpend deducts the cost of a hedge if the balance allows it, and reports whether it did.
func (b *Budget) TrySpend(age time.Duration) bool {
	b.Add(age, -Cost)
	if b.Balance(age) < 0 {
		b.Add(age, Cost)
		return false
	}
	return true
}
