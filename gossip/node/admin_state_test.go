package node

import "testing"

func TestStandingFitAndReason(t *testing.T) {
	for _, row := range []struct {
		name     string
		standing Standing
		reason   string // empty if eligible
	}{
		{"zero value", Standing{}, ""},
		{"reason without a state", Standing{Why: "x"}, ""},
		{"off", Standing{Off: true, Why: "disks"}, "off: disks"},
		{"drain", Standing{Drain: true}, "drain"},
		{"drain with a reason", Standing{Drain: true, Why: "update"}, "drain: update"},
		{"drain takes precedence over down and out", Standing{Drain: true, Down: true, Out: true, Why: "update"}, "drain: update"},
		{"off takes precedence over down", Standing{Off: true, Down: true}, "off"},
		{"down", Standing{Down: true, Out: true, Why: "fire"}, "down: fire"},
		{"out", Standing{Out: true}, "out"},
	} {
		if s := row.standing; s.Reason() != row.reason || s.Fit() != (row.reason == "") {
			t.Errorf("%s: reason %q, fit %v; want %q", row.name, s.Reason(), s.Fit(), row.reason)
		}
	}
}

func TestUpdateStateAccessors(t *testing.T) {
	for _, row := range []struct {
		name            string
		update          Update
		off, drain, set bool
		state           bool // the update sets on/off or up/down
	}{
		{name: "nothing"},
		{name: "only up or down", update: Update{Down: new(false)}, state: true},
		{name: "off", update: Update{Off: new(true)}, off: true, set: true, state: true},
		{name: "on", update: Update{Off: new(false)}, set: true, state: true},
		{name: "drain", update: Update{Off: new(false), Drain: new(true)}, drain: true, set: true, state: true},
		{name: "drain alone", update: Update{Drain: new(true)}, drain: true, set: true, state: true},
		{name: "ending drain means on", update: Update{Drain: new(false)}, set: true, state: true},
		{name: "off takes precedence over drain", update: Update{Off: new(true), Drain: new(true)}, off: true, set: true, state: true},
	} {
		off, drain, set := row.update.OnOff()
		if off != row.off || drain != row.drain || set != row.set || row.update.SaysState() != row.state {
			t.Errorf("%s: OnOff() = %v, %v, %v and SaysState() = %v; want %+v", row.name, off, drain, set, row.update.SaysState(), row)
		}
	}
}
