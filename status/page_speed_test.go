package status

import (
	"math/rand/v2"
	"testing"
	"time"

	"backhand/gossip/node"
)

// pageFeed adds single pages to a judgement, at a fixed interval.
type pageFeed struct {
	pageSpeed
	now      time.Time
	interval time.Duration
	random   *rand.Rand
}

func newPageFeed(interval time.Duration) *pageFeed {
	return &pageFeed{now: time.Unix(0, 0), interval: interval, random: rand.New(rand.NewPCG(1, 1))}
}

// until adds at most n pages, of which a share take slowTime, until isSlow has the wanted value. It
// returns how long that took, or 0.
func (f *pageFeed) until(want bool, add func(node.PageTally, time.Time), n int, share float64, slowTime time.Duration) time.Duration {
	for i := range n {
		t := node.PageTally{Compared: 1}
		if f.random.Float64() < share {
			t.Slow, t.SlowLevels = 1, uint64(node.LevelOf(slowTime))
		}
		f.now = f.now.Add(f.interval)
		add(t, f.now)
		if f.isSlow == want {
			return time.Duration(i+1) * f.interval
		}
	}
	return 0
}

func TestCacheMissesAreNoSpellUntilTheyLast(t *testing.T) {
	f := newPageFeed(5 * time.Second)
	if after := f.until(true, f.add, 500_000, 0.15, time.Second); after > 0 {
		t.Fatalf("a spell began after %v", after)
	}
	if f.until(true, f.add, 10, 1, time.Second) == 0 {
		t.Error("ten slow pages in a row began no spell")
	}
}

func TestOnePageAMinuteIsSlowAfterFiveMinutes(t *testing.T) {
	f := newPageFeed(time.Minute)
	f.until(true, f.add, 600, 0, 0)
	if after := f.until(true, f.add, 60, 1, 3*time.Second); after != 5*time.Minute {
		t.Errorf("the spell began after %v", after)
	}
}

func TestSlowMinority(t *testing.T) {
	for _, tt := range []struct {
		name       string
		usual, now float64 // shares of slow pages
		slowTime   time.Duration
		wantsSpell bool
	}{
		{"a fifth", 0, 0.2, 3 * time.Second, true},
		{"a tenth", 0.01, 0.1, 3 * time.Second, true},
		{"a few", 0, 0.03, 3 * time.Second, false},
		{"steady cache misses", 0.15, 0.15, 3 * time.Second, false},
		{"a crawler that misses the cache", 0, 0.3, 600 * time.Millisecond, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newPageFeed(200 * time.Millisecond)
			if after := f.until(true, f.addToMinority, 100_000, tt.usual, tt.slowTime); after > 0 {
				t.Fatalf("a spell began after %v as usual", after)
			}
			after := f.until(true, f.addToMinority, 100_000, tt.now, tt.slowTime)
			if (after > 0) != tt.wantsSpell || after > 5*time.Minute {
				t.Fatalf("a spell began after %v", after)
			}
			if !tt.wantsSpell {
				return
			}
			if after := f.until(false, f.addToMinority, 3000, tt.now, tt.slowTime); after > 0 {
				t.Fatalf("the spell ended after %v without a change", after)
			}
			if f.until(false, f.addToMinority, 600, tt.usual, tt.slowTime) == 0 {
				t.Error("the spell did not end within two minutes")
			}
		})
	}
}
