package admit

import (
	"testing"
	"time"

	"backhand/gossip/node"
)

// BenchmarkMeter measures one request, with one goroutine per CPU. Reading the clock dominates.
func BenchmarkMeter(b *testing.B) {
	m := NewMeter(4, time.Now())
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			r := m.begin(time.Now())
			r.End(time.Now(), node.Completed, time.Millisecond, true)
		}
	})
}

// BenchmarkMeterAlone measures one request on one goroutine, without reading the clock.
func BenchmarkMeterAlone(b *testing.B) {
	m, now := NewMeter(4, start()), start()
	b.ReportAllocs()
	for b.Loop() {
		r := m.begin(now)
		now = now.Add(20 * time.Microsecond)
		r.End(now, node.Completed, 20*time.Microsecond, true)
	}
}

// BenchmarkMeterLoad measures the metering of a request forwarded by a peer. That includes checking
// a limit, reading the load and pausing the request once.
func BenchmarkMeterLoad(b *testing.B) {
	m, now := NewMeter(4, start()), start()
	m.SetPrior(100)
	b.ReportAllocs()
	for b.Loop() {
		r, ok := m.beginWithin(now, 4)
		now = now.Add(20 * time.Microsecond)
		if !ok || m.Load(now).Mu == 0 {
			b.Fatal("the request was refused or Mu is 0")
		}
		r.Rest(now)
		r.Work(now)
		r.End(now, node.Completed, 20*time.Microsecond, true)
	}
}
