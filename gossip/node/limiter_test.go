package node

import (
	"math"
	"testing"
)

func TestLimitEffect(t *testing.T) {
	for _, tc := range []struct {
		name               string
		samples            int
		unlimited, limited float64 // slowdowns with 28 and with 7 active requests
		useless, proven    bool
	}{
		{"saturated", 10, 7, 1.75, false, true},
		{"saturated, and slow as well", 10, 24, 6, false, true},
		{"slow at any concurrency", 10, 3, 3, true, false},
		{"too few samples", 5, 3, 3, false, false},
		{"few samples, but very slow", 5, 10, 10, true, false},
		{"no samples", 0, 1, 1, false, false},
	} {
		var e limitEffect
		for range tc.samples {
			e.unlimited.add(28, math.Log(tc.unlimited))
			e.limited.add(7, math.Log(tc.limited))
		}
		if e.isIneffective() != tc.useless || e.isEffective() != tc.proven {
			t.Errorf("%s: useless %v, proven %v", tc.name, e.isIneffective(), e.isEffective())
		}
	}
}
