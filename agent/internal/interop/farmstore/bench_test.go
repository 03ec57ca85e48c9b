package farmstore

import (
	"testing"
	"time"

	"backhand/gossip/node"
)

// newLargeStore returns a store of 1,000 static servers with four statistics each, and the
// same servers in snapshot form.
func newLargeStore(b *testing.B) (*Store, []node.Physical, []node.Update) {
	b.Helper()
	l := manyPhysicals(1000)
	l.Farms[0].ExpectUpdate = 10 * time.Second
	s := newStore(b, 1, l)
	var all []node.Physical
	var updates []node.Update
	for _, m := range l.Farms[0].Members {
		all = append(all, node.Physical{Farm: "reports", Name: m.Name})
		updates = append(updates, statsUpdate(m.Name, "load1", 0.5, "sessions", 12.0, "cpu", 0.25, "mem", 0.5))
	}
	s.mustUpdate(b, start, updates...)
	return s, all, updates
}

// BenchmarkThousandUpdates measures the work of one second in which each of 1,000 static servers
// pushes one update. The store applies the updates, fills ten snapshots and encodes the gossip
// messages.
func BenchmarkThousandUpdates(b *testing.B) {
	s, all, updates := newLargeStore(b)
	now, notes, bytes := start, 0, 0
	b.ReportAllocs()
	for b.Loop() {
		for i := range updates {
			now = now.Add(time.Millisecond)
			if err := s.Update(now, "10.58.4.9", updates[i:i+1]); err != nil {
				b.Fatal(err)
			}
			if i%100 == 0 {
				s.Fill(all, now)
			}
			if i%40 == 0 {
				told, _ := s.Notes(now)
				notes += len(told)
				for _, n := range told {
					bytes += len(n)
				}
			}
		}
	}
	b.ReportMetric(float64(notes)/float64(b.N), "notes/op")
	b.ReportMetric(float64(bytes)/float64(max(notes, 1)), "bytes/note")
}

// BenchmarkUpdate measures applying one update to a store with 1,000 static servers.
func BenchmarkUpdate(b *testing.B) {
	s, _, updates := newLargeStore(b)
	now := start
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		now = now.Add(time.Millisecond)
		if err := s.Update(now, "10.58.4.9", updates[i%1000:i%1000+1]); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkFill measures filling a snapshot with 1,000 unchanged static servers.
func BenchmarkFill(b *testing.B) {
	s, all, _ := newLargeStore(b)
	s.Fill(all, start)
	b.ReportAllocs()
	for b.Loop() {
		s.Fill(all, start)
	}
}

// BenchmarkFillAfterAll measures filling a snapshot with 1,000 static servers after each of them
// has pushed an update.
func BenchmarkFillAfterAll(b *testing.B) {
	s, all, updates := newLargeStore(b)
	now := start
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		now = now.Add(time.Second)
		s.mustUpdate(b, now, updates...)
		b.StartTimer()
		s.Fill(all, now)
	}
}

// BenchmarkHear measures receiving one gossip message that is full of statistics.
func BenchmarkHear(b *testing.B) {
	s, _, updates := newLargeStore(b)
	from := newStore(b, 2, manyPhysicals(1000))
	now := start.Add(time.Second)
	from.mustUpdate(b, now, updates...)
	notes, _ := from.Notes(now)
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(time.Millisecond)
		if err := s.Hear(from.self, notes[0], now); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkNotes measures asking the store for gossip messages to send, 25 times per second. The
// store has the states and statistics of 1,000 static servers to resend.
func BenchmarkNotes(b *testing.B) {
	s, all, _ := newLargeStore(b)
	for i := range all {
		s.mustUpdate(b, start, parseUpdate("physical "+all[i].Name+" off: disk"))
	}
	now := start
	for ; len(s.stateQueue)+len(s.statsQueue) > 0; now = now.Add(minSendInterval) {
		_, _ = s.Notes(now)
	}
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(minSendInterval)
		_, _ = s.Notes(now)
	}
}
