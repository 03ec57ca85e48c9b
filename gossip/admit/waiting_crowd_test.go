package admit

import (
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestOnlyAWaitingCrowdEndsItsLimit(t *testing.T) {
	const still = 4 * time.Second
	type event func(l *meterLab, open []*Metered)
	arrives := func(job Job) event { return func(l *meterLab, _ []*Metered) { l.start(job, 1) } }
	endsLate := func(i int) event {
		return func(l *meterLab, open []*Metered) { l.endAfter(2500*time.Millisecond, node.Completed, open[i:i+1]) }
	}
	keepArriving := func(l *meterLab, _ []*Metered) { l.pollInSilence(labCall, time.Second, 5*time.Second) }
	pageOfThePath := labCall
	pageOfThePath.Page = true
	for name, c := range map[string]struct {
		happens event
		after   time.Duration
		ends    bool
	}{
		"one more call arrives":     {arrives(labCall), still, true},
		"calls keep arriving":       {keepArriving, time.Second, false},
		"a call ends late":          {endsLate(10), still, false},
		"an earlier call ends late": {endsLate(0), still, true},
		"a page waits too":          {arrives(labPage), still, false},
		"the path has pages":        {arrives(pageOfThePath), still, false},
		"the path is little known":  {func(l *meterLab, _ []*Metered) { l.busiest.calls.timely = 1 }, still, false},
		"the limit has held":        {func(l *meterLab, _ []*Metered) { l.limiter.hasHeld = true }, still, false},
	} {
		l, open := newTrialLab()
		l.start(labCall, 100)
		c.happens(l, open)
		l.wait(c.after)
		if ends := l.limiter.limit == 0 && l.queue.Len() == 0 && !l.polls.isClosed; ends != c.ends {
			t.Errorf("if %s, the limit is %d, and %d calls wait", name, l.limiter.limit, l.queue.Len())
		}
	}
}

// Clients that each wait for their call also stand still while their application pauses.
func TestPlacesOfAWaitingCrowdExpire(t *testing.T) {
	l, open := newTrialLab()
	l.endAfter(4*time.Second, node.Completed, open)
	for elapsed := time.Duration(0); elapsed < 2*time.Minute; elapsed += 2500 * time.Millisecond {
		open = l.start(labCall, 20)
		if have := l.light == 20; have != (elapsed <= 90*time.Second) {
			t.Fatalf("after %v, %d calls have places", elapsed, l.light)
		}
		l.endAfter(2500*time.Millisecond, node.GaveUp, open)
	}
}

// The visitors of an API may all be waiting behind a crawler, so that no further call arrives.
func TestCrowdWhoseClientsDoNotRepeatKeepsItsLimit(t *testing.T) {
	l := newMeterLab()
	for range 60 {
		l.endAfter(100*time.Millisecond, node.Completed, l.start(labCall, 1))
		l.wait(400 * time.Millisecond)
	}
	l.start(labCall, 20)
	l.startLimit(minLimit, reasonSaturated)
	l.start(labCall, 100)
	l.wait(4 * time.Second)
	if l.limiter.limit == 0 {
		t.Error("the limit has ended")
	}
}
