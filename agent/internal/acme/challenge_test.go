package acme

import (
	"slices"
	"testing"
	"time"
)

// wantAnswering checks that exactly the given nodes answer an ACME HTTP challenge themselves
// instead of passing it to the web server.
func (w *world) wantAnswering(when string, want ...int) {
	w.t.Helper()
	var got []int
	for i, m := range w.running {
		if m.Challenge(site, "evaGxfADs6pSRb2LAv9IZf17Dt3juxGJ") != "" {
			got = append(got, i)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("%s: nodes %v answer challenges, want %v", when, got, want)
	}
}

func TestSingleNodeAnswersChallengesOnlyWhileOrderIsDue(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Secret = nil
		w.start(1)
		w.wantAnswering("without a certificate", 1)
		w.pass(time.Minute)
		w.wantAnswering("with a new certificate")
		w.stop(1)
		w.pass(60 * day)
		w.start(1)
		w.wantAnswering("when the renewal is due", 1)
	})
}

func TestAllNodesAnswerDuringEarlyRenewalByOne(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start(1, 2, 3)
		w.pass(3 * time.Hour)
		w.wantAnswering("with a new certificate")
		w.with(func() { w.takes = time.Minute })
		m := w.running[1]
		m.mu.Lock()
		m.records[site].suggestedRenewal = time.Now()
		m.mu.Unlock()
		w.pass(30 * time.Second)
		w.wantOrders(1, 1)
		w.wantAnswering("during the order", 1, 2, 3)
		w.pass(time.Minute)
		w.wantAnswering("after the order")
	})
}

func TestNodesAnswerChallengesWhilePeerIsUnreachable(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start(1, 2)
		w.pass(time.Minute)
		w.with(func() { w.apart = 1 })
		w.pass(time.Minute)
		w.wantAnswering("during a partition", 1, 2)
		w.with(func() { w.apart = 0 })
		w.pass(time.Minute)
		w.wantAnswering("after the partition")
	})
}
