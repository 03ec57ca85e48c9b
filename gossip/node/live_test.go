package node

import (
	"sync"
	"testing"
	"time"
)

// start returns the start time of these tests.
func start() time.Time { return time.Date(2026, time.November, 21, 12, 0, 0, 0, time.UTC) }

func TestLiveCounts(t *testing.T) {
	var l Live
	l.Start()
	l.Start()
	l.End()
	l.Fail(start())
	l.Refuse()
	l.Refuse()
	if l.Outstanding() != 1 || l.Chosen() != 2 || l.Failed() != 1 || l.Refused() != 2 {
		t.Errorf("got %d outstanding, %d chosen, %d failed, %d refused; want 1, 2, 1, 2", l.Outstanding(), l.Chosen(), l.Failed(), l.Refused())
	}
}

func TestLatencyTracksResponses(t *testing.T) {
	var l Live
	if l.Latency() != 0 {
		t.Errorf("before any response: got latency %v, want 0", l.Latency())
	}
	l.Answered(time.Second)
	if l.Latency() != time.Second {
		t.Errorf("after one response: got latency %v, want 1s", l.Latency())
	}
	for range 20 {
		l.Answered(3 * time.Second)
	}
	if got := l.Latency(); got < 2400*time.Millisecond || got > 2600*time.Millisecond { // 3 s - 2 s * (15/16)^20
		t.Errorf("after 20 responses of 3 s: got latency %v, want about 2.45 s", got)
	}
	for range 1000 {
		l.Answered(0)
	}
	if got := l.Latency(); got <= 0 || got > time.Microsecond {
		t.Errorf("after many instant responses: got latency %v, want above 0 and at most 1µs", got)
	}
}

func TestUnreachableDoublesToTenSeconds(t *testing.T) {
	var l Live
	now := start()
	if l.Unreachable(now) {
		t.Error("unreachable before anything failed")
	}
	for _, want := range []time.Duration{1, 2, 4, 8, 10, 10} {
		want *= time.Second
		l.ConnectFailed(now)
		if !l.Unreachable(now) || !l.Unreachable(now.Add(want-1)) || l.Unreachable(now.Add(want)) {
			t.Errorf("not unreachable for exactly %v", want)
		}
		now = now.Add(want)
	}
	l.Connected()
	l.ConnectFailed(now)
	if l.Unreachable(now.Add(time.Second)) {
		t.Error("a successful connection did not reset the backoff to one second")
	}
}

func TestDeclinedForASecond(t *testing.T) {
	var l Live
	for i := range 3 {
		now := start().Add(time.Duration(i) * time.Second)
		l.Declined(now)
		if !l.Declines() || !l.Unreachable(now) || l.Unreachable(now.Add(time.Second)) {
			t.Errorf("decline %d: want the member unreachable for exactly one second", i+1)
		}
	}
	now := start().Add(3 * time.Second)
	l.ConnectFailed(now)
	if l.Declines() || l.Unreachable(now.Add(time.Second)) || !l.Unreachable(now) {
		t.Error("a connect failure after declines must start the backoff at one second")
	}
}

func TestOneOutageCountsOnce(t *testing.T) {
	var l Live
	for i := range 10 {
		l.ConnectFailed(start().Add(time.Duration(i) * time.Millisecond))
	}
	if l.Unreachable(start().Add(time.Second)) {
		t.Error("simultaneous failures extended the backoff")
	}
}

func TestConnectedEndsBackoff(t *testing.T) {
	var l Live
	l.Connected()
	l.ConnectFailed(start())
	l.Connected()
	if l.Unreachable(start()) {
		t.Error("unreachable after a connection was made")
	}
}

func TestLiveConcurrentUse(t *testing.T) {
	var l Live
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range 100 {
				now := start().Add(time.Duration(i) * time.Second)
				l.Start()
				l.ConnectFailed(now)
				l.Unreachable(now)
				l.Connected()
				l.Fail(start())
				l.Refuse()
				l.End()
			}
		})
	}
	wg.Wait()
	if l.Outstanding() != 0 || l.Chosen() != 800 || l.Failed() != 800 || l.Refused() != 800 {
		t.Errorf("got %d outstanding, %d chosen, %d failed, %d refused; want 0, 800, 800, 800", l.Outstanding(), l.Chosen(), l.Failed(), l.Refused())
	}
}

func TestLiveSetSweepsUnusedMembers(t *testing.T) {
	s := NewLiveSet()
	a, b := s.Get("a"), s.Get("b")
	a.Start()
	b.Start()
	if s.Get("a") != a {
		t.Fatal("Get returned a different Live for the same key")
	}
	s.Sweep()
	s.Get("a")
	s.Sweep() // b was not used since the previous Sweep
	if s.Get("a") != a {
		t.Error("Sweep removed an entry that is in use")
	}
	if got := s.Get("b"); got == b || got.Chosen() != 0 {
		t.Error("Sweep kept an unused entry")
	}
	s.Sweep()
	s.Sweep()
	if len(s.byKey) != 0 {
		t.Errorf("%d unused entries remain, want 0", len(s.byKey))
	}
}

// Live.Died must report true for requests that were in flight when a member crashed. It must report
// false for requests that fail later, when the member merely closes a connection.
func TestDied(t *testing.T) {
	var l Live
	at := func(ms int) time.Time { return start().Add(time.Duration(ms) * time.Millisecond) }
	for _, tc := range []struct {
		what        string
		sent, ended int // in ms
		want        bool
	}{
		{"first failure", 0, 1000, true},
		{"also in flight", 900, 1001, true},
		{"in flight for a long time", -60_000, 1002, true},
		{"sent before the crash could be noticed", 1050, 1060, true},
		{"sent later", 1100, 1101, false},
		{"in flight but ended much later", 500, 2000, false},
		{"another failure soon after", 5000, 6000, false},
		{"next crash", 5000, 11_000, true},
		{"in flight during the next crash", 10_999, 11_500, true},
	} {
		if got := l.Died(at(tc.sent), at(tc.ended)); got != tc.want {
			t.Errorf("%s: Died = %v, want %v", tc.what, got, tc.want)
		}
	}
}

func at(seconds float64) time.Time {
	return start().Add(time.Duration(seconds * float64(time.Second)))
}
