package farm

import (
	"testing"
	"time"
)

// Who heard nobody for a minute does not take out those whose statistics were awaited meanwhile, nor bring back who was out before.
func TestStallDoesNotExpireMembers(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	before := start.Add(15 * time.Second)
	if app01, app02 := s.stands("reports", "app01", before), s.stands("reports", "app02", before); app01 != "on up out" || app02 != "on up in" {
		t.Fatalf("before: %q, %q", app01, app02)
	}
	after := before.Add(time.Minute)
	s.StoodStill(time.Minute, after)
	if app01, app02 := s.stands("reports", "app01", after), s.stands("reports", "app02", after); app01 != "on up out" || app02 != "on up in" {
		t.Errorf("after standing still for a minute: %q, %q", app01, app02)
	}
	if later := s.stands("reports", "app02", after.Add(15*time.Second)); later != "on up out" {
		t.Errorf("30 s of its own time without statistics: %q", later)
	}
}
