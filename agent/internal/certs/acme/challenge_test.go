package acme

import (
	"slices"
	"testing"
	"time"
)

// wantResponders checks that exactly the given nodes answer an ACME HTTP challenge themselves
// instead of passing it to the web server.
func (w *simCluster) wantResponders(when string, want ...int) {
	w.t.Helper()
	var got []int
	for i, m := range w.running {
		if m.Challenge(site, "evaGxfADs6pSRb2LAv9IZf17Dt3juxGJ") != "" {
			got = append(got, i)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		w.t.Errorf("%s: nodes %v answer challenges, want %v", when, got, want)
	}
}

func TestSingleNodeAnswersChallengesOnlyWhileOrderIsDue(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.settings.Secret = nil
		w.start(1)
		w.wantResponders("without a certificate", 1)
		w.advance(time.Minute)
		w.wantResponders("with a new certificate")
		w.stop(1)
		w.advance(60 * day)
		w.start(1)
		w.wantResponders("when the renewal is due", 1)
	})
}

func TestAllNodesAnswerDuringEarlyRenewalByOne(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1, 2, 3)
		w.advance(3 * time.Hour)
		w.wantResponders("with a new certificate")
		w.locked(func() { w.orderTime = time.Minute })
		m := w.running[1]
		m.mu.Lock()
		m.records[site].suggestedRenewal = time.Now()
		m.mu.Unlock()
		w.advance(30 * time.Second)
		w.wantOrders(1, 1)
		w.wantResponders("during the order", 1, 2, 3)
		w.advance(time.Minute)
		w.wantResponders("after the order")
	})
}

func TestNodesAnswerChallengesWhilePeerIsUnreachable(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1, 2)
		w.advance(time.Minute)
		w.locked(func() { w.partitioned = 1 })
		w.advance(time.Minute)
		w.wantResponders("during a partition", 1, 2)
		w.locked(func() { w.partitioned = 0 })
		w.advance(time.Minute)
		w.wantResponders("after the partition")
	})
}
