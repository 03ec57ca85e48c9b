package node

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Both members get the same number of requests of one class, and fail a random share of them.
//
//ci:slow
func TestExcessFailuresByShareOfErrors(t *testing.T) {
	for _, c := range []struct {
		own, other      float64
		atLeast, atMost float64 // fraction of the time with three or more excess errors
	}{
		{1, 0, 0.999, 1},
		{0.25, 0, 0.99, 1},
		{0.25, 0.01, 0.97, 1},
		{0.1, 0, 0.85, 1},
		{0.01, 0, 0, 0.001},
		{0.003, 0.003, 0, 0.001},
		{0.02, 0.02, 0, 0.001},
		{0.04, 0.04, 0, 0.002},
		{0.25, 0.25, 0, 0.002},
		{1, 1, 0, 0},
	} {
		const requests = 100_000
		var own, other Live
		random, now, failing := rand.New(rand.NewPCG(1, 2)), time.Now(), 0.0
		record := func(l *Live, share float64) {
			s := Sample{Result: Completed}
			if random.Float64() < share {
				s.Result = Failed
			}
			l.Record(now, s)
		}
		for range requests {
			record(&own, c.own)
			record(&other, c.other)
			if _, excess := own.Failures(&other, now); excess >= 3 {
				failing++
			}
		}
		if got := failing / requests; got < c.atLeast || got > c.atMost {
			t.Errorf("%+v: the member counts as failing %.4f of the time", c, got)
		}
	}
}

func recordSuccesses(l *Live, now time.Time, n int) {
	for range n {
		l.Record(now, Sample{Result: Completed})
	}
}

func TestScatteredErrorsNeedEnoughResultsAtTheOtherMember(t *testing.T) {
	for results, want := range map[int]bool{0: false, 20: false, 200: true} {
		var own, other Live
		now := time.Now()
		recordSuccesses(&other, now, results)
		for range 10 {
			recordSuccesses(&own, now, 9)
			own.Record(now, Sample{Result: Failed})
		}
		if _, excess := own.Failures(&other, now); (excess >= 3) != want {
			t.Errorf("%d results at the other member: got %d excess errors", results, excess)
		}
	}
}

// An application may fail its first requests, while it connects to its database.
func TestBurstOfErrorsIsSoonForgotten(t *testing.T) {
	for burst := 1; burst < 30; burst++ {
		var own, other Live
		now := time.Now()
		recordSuccesses(&other, now, 1000)
		for range burst {
			own.Record(now, Sample{Result: Failed})
		}
		if _, excess := own.Failures(&other, now.Add(time.Second)); excess > 0 {
			t.Errorf("%d errors of an earlier release count as %d", burst, excess)
		}
		for successes := 1; successes <= 40; successes++ {
			own.Record(now, Sample{Result: Completed})
			if _, excess := own.Failures(&other, now); (successes >= 15 && excess >= 3) || (successes == 40 && excess > 0) {
				t.Errorf("%d errors and %d successes count as %d errors", burst, successes, excess)
			}
		}
	}
}

// A client on a slow link, or one that waits for a long poll, also gives up on healthy servers.
func TestHangsOfOneClientDoNotMakeAMemberFailing(t *testing.T) {
	for clients, want := range map[uint32]bool{1: false, 2: true} {
		hanging, other, now := &Member{Live: new(Live)}, &Member{Live: new(Live)}, time.Now()
		recordSuccesses(other.Live, now, 50)
		for i := range uint32(10) {
			hanging.Live.RecordHang(now, Sample{Result: Failed}, 1+i%clients)
		}
		hanging.assessFailures(hanging.Live.histories(), []*Member{hanging, other}, now)
		if h := hanging.assessment; !h.Has(FaultHangs) || (h.State == HealthFailing) != want {
			t.Errorf("hangs of %d clients give %+v", clients, h)
		}
	}
}
