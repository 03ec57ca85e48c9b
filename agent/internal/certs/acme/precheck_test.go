package acme

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/failover/outside"
)

// usePrecheck returns the outcome of all prechecks. The CA rejects orders unless it is Passed.
func (w *simCluster) usePrecheck(first outside.Outcome) *atomic.Int64 {
	outcome := new(atomic.Int64)
	outcome.Store(int64(first))
	w.settings.Precheck = func(context.Context, string, string, string) outside.ChallengeResult {
		r := outside.ChallengeResult{Outcome: outside.Outcome(outcome.Load())}
		if r.Outcome != outside.Passed {
			r.Problem = site + " points at 192.0.2.9"
		}
		return r
	}
	w.fault = func(int) *orderFailure {
		if outcome.Load() == int64(outside.Passed) {
			return nil
		}
		return &orderFailure{cause: "invalid response", remedy: "correct DNS", ordered: true}
	}
	return outcome
}

func (w *simCluster) wantFindingOn(i int, text string) {
	w.t.Helper()
	if _, f := w.running[i].Report(); len(f) != 1 || !strings.Contains(f[0].Text, text) {
		w.t.Errorf("got the findings %v, want %q", f, text)
	}
}

func TestOrderWaitsForDNS(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		outcome := w.usePrecheck(outside.Failed)
		w.start(1, 2, 3)
		for range 5 {
			w.advance(time.Minute)
			w.reload(1, 2)
		}
		w.advance(time.Minute)
		w.wantOrders()
		w.wantFindingOn(3, "order waits, because "+site+" points at 192.0.2.9")
		outcome.Store(int64(outside.Passed))
		w.advance(90 * time.Second)
		if n := len(w.allAttempts()); n != 1 {
			w.t.Errorf("%d orders, want 1", n)
		}
		w.wantShared()
	})
}

func TestWrongPrecheckDelaysAnOrderByAnHour(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.usePrecheck(outside.Failed)
		w.fault = nil
		w.start(1)
		w.advance(maxPrecheckHold - time.Minute)
		w.wantOrders()
		w.advance(3 * time.Minute)
		w.wantOrders(1)
		w.wantShared()
	})
}

func TestInconclusivePrecheckKeepsAnOrderInReserve(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		outcome := w.usePrecheck(outside.Inconclusive)
		w.start(1)
		for range 6 {
			w.advance(40 * time.Second)
			w.reload(1)
		}
		w.advance(time.Minute)
		w.wantOrders(1, 1, 1, 1)
		w.wantFindingOn(1, "may have failed because "+site+" points at 192.0.2.9")
		outcome.Store(int64(outside.Passed))
		w.advance(time.Minute)
		w.wantOrders(1, 1, 1, 1, 1)
		w.wantShared()
	})
}

func TestPassingPrecheckKeepsTheBackoff(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.usePrecheck(outside.Passed)
		w.fault = func(int) *orderFailure { return &orderFailure{cause: "CAA", remedy: "correct it", ordered: true} }
		w.start(1)
		w.advance(55 * time.Minute)
		w.wantOrders(1, 1, 1, 1)
	})
}
