package proxy

import (
	"testing"
	"time"
)

func TestEndpointMeanFollowsSmallChanges(t *testing.T) {
	for _, test := range []struct {
		from, to time.Duration
		isWork   bool
	}{
		{4500 * time.Millisecond, 5500 * time.Millisecond, false},
		{5500 * time.Millisecond, 4500 * time.Millisecond, true},
		{200 * time.Millisecond, time.Second, true},
	} {
		var e endpoint
		e.recordEnd(0, test.from, false)
		const requests = 2 * kindTTLSeconds // one per second
		for now := range int32(requests) {
			e.recordEnd(now, test.to, false)
		}
		mean := time.Duration(e.meanDuration.Load()-1) * meanUnit
		if mean != test.to || e.isWork(requests) != test.isWork {
			t.Errorf("from %v to %v: the mean is %v, and isWork is %t", test.from, test.to, mean, e.isWork(requests))
		}
	}
}

// Calls that return at once must not hide the long polls of a new endpoint. A longer history keeps
// the requests on a hung or overloaded server from passing for polls.
func TestQuickCallsBesideALingeringCrowd(t *testing.T) {
	const instant = 5 * time.Millisecond
	for _, test := range []struct {
		name             string
		ended, lingering int32
		took             time.Duration
		isStream         bool
	}{
		{"new polls", 30, 60, instant, true},
		{"an overload on a new endpoint", 30, 60, time.Second, false},
		{"a hung member", 300, 60, instant, false},
		{"a flood on a known endpoint", maxEnded, 5000, instant, false},
	} {
		var e endpoint
		for range test.ended {
			e.recordEnd(0, instant, false)
		}
		e.lingering.Store(test.lingering)
		e.streamUntil.Store(kindTTLSeconds)
		e.recordEnd(2, test.took, false)
		if got := e.isStream(2); got != test.isStream {
			t.Errorf("%s: isStream is %t", test.name, got)
		}
	}
}

// The member's own evidence outweighs the front's word, unless it has only a few instant calls.
func TestFrontsStreamBesideALingeringCrowd(t *testing.T) {
	for _, test := range []struct {
		name     string
		ended    int
		took     time.Duration
		isStream bool
	}{
		{"new polls", 10, 5 * time.Millisecond, true},
		{"work", 10, time.Second, false},
		{"a hung member", 300, 5 * time.Millisecond, false},
	} {
		var e endpoint
		for range test.ended {
			e.recordEnd(0, test.took, false)
		}
		e.lingering.Store(7)
		e.recordFrontsStream(2)
		if got := e.isStream(2); got != test.isStream {
			t.Errorf("%s: isStream is %t", test.name, got)
		}
	}
}

// The polls that clients end outweigh those that a few talking users get answered.
func TestLeftCallsCountTowardTheMean(t *testing.T) {
	for _, test := range []struct {
		left     time.Duration
		every    int32
		isStream bool
	}{{30 * time.Second, 2, true}, {30 * time.Second, 20, false}, {4 * time.Second, 1, false}} {
		var e endpoint
		const seconds = 3 * kindTTLSeconds
		e.ended.Store(maxEnded)
		e.streamUntil.Store(2 * seconds)
		for now := range int32(seconds) {
			e.recordEnd(now, time.Second, false)
			if now%test.every == 0 {
				e.recordLeftCall(now, test.left)
			}
		}
		if got := e.isStream(seconds); got != test.isStream {
			t.Errorf("%+v: isStream is %t", test, got)
		}
	}
}

func TestLeftCallsOfACollapsedOriginStayWork(t *testing.T) {
	var e endpoint
	e.recordEnd(0, time.Second, false)
	for range 60 {
		e.recordLeftCall(10, 10*time.Second)
	}
	e.recordEnd(25, time.Second, false)
	if !e.isWork(50) {
		t.Error("the first response after the collapse is no work")
	}
}
