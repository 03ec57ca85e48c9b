package status

import (
	"math/rand/v2"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestCacheMissesAreNoSpellUntilTheyLast(t *testing.T) {
	var s pageSpeed
	now, random := time.Unix(0, 0), rand.New(rand.NewPCG(1, 1))
	visit := func(isMiss bool) {
		now = now.Add(5 * time.Second)
		s.add(node.PageTally{Compared: 1, Slow: uint64(BoolToFloat(isMiss))}, true, now)
	}
	for i := range 500_000 { // a month
		visit(random.IntN(100) < 15)
		if s.isSlow {
			t.Fatalf("a spell began at page %d", i)
		}
	}
	for range 10 {
		visit(true)
	}
	if !s.isSlow {
		t.Error("ten slow pages in a row began no spell")
	}
}
