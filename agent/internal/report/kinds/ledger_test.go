package kinds

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"backhand/status/history"
)

func TestSlowHost(t *testing.T) {
	for _, tt := range []struct {
		name             string
		factor, hitShare float64 // of www2, and of the cache on all hosts
		least, most      float64 // the share of the time in which www2 is named
	}{
		{"equal hosts", 1, 0, 0, 0},
		{"a little slower", 1.2, 0, 0, 0},
		{"cache misses", 1, 0.5, 0, 0.02},
		{"twice as slow", 2, 0, 0.9, 1},
	} {
		random, now := rand.New(rand.NewPCG(1, 2)), time.Unix(0, 0)
		l, kind := ledger{now, map[history.Kind]*account{}, nil}, history.Kind{Name: "/"}
		var sum history.Costs
		for range 3600 {
			now = now.Add(time.Second)
			for _, host := range []string{"www1", "www2", "www3"} {
				took := 0.15 * math.Exp(0.4*random.NormFloat64())
				if random.Float64() < tt.hitShare {
					took /= 50
				}
				if host == "www2" {
					took *= tt.factor
				}
				l.add(host, entry{source{Kind: kind}, NewTimes(1, time.Duration(took*1e9)), true}, now)
			}
			sum.AddAll(l.settle(now))
		}
		c := sum[kind]
		if share := c.SlowPages / c.Pages; share < tt.least || share > tt.most || (tt.least > 0 && c.SlowHost != "www2") {
			t.Errorf("%s: got %+v", tt.name, c)
		}
	}
}

func TestUsualTimesLeaveOutASlowSpell(t *testing.T) {
	now, kind, isSlow := time.Now(), history.Kind{Farm: "web", Name: "/"}, false
	l := ledger{now, map[history.Kind]*account{}, func(string) bool { return isSlow }}
	serve := func(took time.Duration) time.Duration {
		for range 18 {
			now = now.Add(noteInterval)
			l.add("www1", entry{Kind: kind, Times: NewTimes(5, took)}, now)
			l.settle(now)
		}
		usual := l.listUsual(func(string) bool { return true }, now)[HostKind{"www1", kind}]
		return time.Duration(usual.Mean() * float64(time.Second)).Round(time.Millisecond)
	}
	const usual = 170 * time.Millisecond
	serve(usual)
	isSlow = true
	if got := serve(2 * time.Second); got < time.Second {
		t.Errorf("during a spell, a release is compared with %v", got)
	}
	isSlow = false
	if got := serve(usual); got != usual {
		t.Errorf("after a spell, a release is compared with %v", got)
	}
}
