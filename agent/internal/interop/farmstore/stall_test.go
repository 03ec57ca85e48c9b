package farmstore

import (
	"testing"
	"time"
)

// If the agent itself is paused for a minute, it must not mark members as out because their
// statistics were due during the pause. Members that were already out must stay out.
func TestStallDoesNotExpireMembers(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	before := start.Add(15 * time.Second)
	if app01, app02 := s.stateText("reports", "app01", before), s.stateText("reports", "app02", before); app01 != "on up out" || app02 != "on up in" {
		t.Fatalf("before the stall: %q, %q", app01, app02)
	}
	after := before.Add(time.Minute)
	s.StoodStill(time.Minute, after)
	if app01, app02 := s.stateText("reports", "app01", after), s.stateText("reports", "app02", after); app01 != "on up out" || app02 != "on up in" {
		t.Errorf("after a one-minute stall: got %q and %q, want app01 out and app02 in", app01, app02)
	}
	if later := s.stateText("reports", "app02", after.Add(15*time.Second)); later != "on up out" {
		t.Errorf("after 30 s of running time without statistics: got %q, want on up out", later)
	}
}
