package hedging

import (
	"sync/atomic"
	"time"
)

// Each request that was answered within the last minute earns a fiftieth of a hedge.
const (
	Cost           = 50
	bucketDuration = 10 * time.Second
)

// Budget is what was earned and spent in each of the last spans. What is counted while one begins may be lost.
type Budget [time.Minute / bucketDuration]struct{ span, balance atomic.Int64 }

// Add adds to the balance, at that age of the handler.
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

// TrySpend pays for a hedge if it can, and says so.
func (b *Budget) TrySpend(age time.Duration) bool {
	b.Add(age, -Cost)
	if b.Balance(age) < 0 {
		b.Add(age, Cost)
		return false
	}
	return true
}
