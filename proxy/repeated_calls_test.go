package proxy

import (
	"testing"
	"time"
)

func TestCallIsARepeatOnlyRightAfterTheLast(t *testing.T) {
	var table callers
	now := time.Now()
	begin := func(key uint64, pause time.Duration, want bool) *caller {
		t.Helper()
		now = now.Add(pause)
		c, got := table.begin(key, now)
		if got != want {
			t.Errorf("after %v, a repeat is reported as %v", pause, got)
		}
		return c
	}
	table.end(begin(1, 0, false), now)
	table.end(begin(1, 100*time.Millisecond, true), now)
	table.end(begin(2, 0, false), now) // another client
	open := begin(1, time.Second, false)
	table.end(begin(1, 0, false), now)
	table.end(begin(1, 0, false), now) // it has several calls open
	if begin(1+uint64(len(table.slots)), 0, false) != nil {
		t.Error("another client takes the slot of an open call")
	}
	table.end(open, now)
	begin(1, 0, true)
}
