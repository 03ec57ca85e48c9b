package node

import (
	"testing"
	"time"
)

func TestLastHeardReturnsLatestReport(t *testing.T) {
	var l Live
	if h := l.LastHeard(); h != (Heard{}) {
		t.Errorf("before any report: got %+v, want the zero value", h)
	}
	l.Start()
	l.Heard(Load{InFlight: 9, Slots: 8, Mu: 2}, at(1))
	l.Start()
	l.Heard(Load{InFlight: 7, Slots: 4, Mu: 16}, at(2))
	want := Heard{InFlight: 7, Slots: 4, Mu: 16, Own: 2, At: at(2).UnixNano()}
	if h := l.LastHeard(); h != want {
		t.Errorf("got %+v, want %+v", h, want)
	}
}

func TestPendingForgetsErrors(t *testing.T) {
	var l Live
	l.Fail(at(0))
	l.Fail(at(0.1))
	l.Fail(at(3))
	for _, row := range []struct {
		name   string
		at     float64
		window time.Duration
		want   int
	}{
		{"all errors in the window", 3.2, 5 * time.Second, 3},
		{"older errors expire", 5.6, 5 * time.Second, 1},
		{"short window", 3.2, time.Second, 1},
		{"long window", 30, 40 * time.Second, 3},
		{"zero window", 3.2, 0, 0},
		{"window is capped at a minute", 59, time.Hour, 3},
		{"all errors expire after a minute", 64, time.Hour, 0},
		{"reused buckets do not count", 67.1, time.Hour, 0},
		{"future errors do not count after the clock goes backwards", 0.2, time.Second, 2},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := l.Pending(at(row.at), row.window); got != row.want {
				t.Errorf("%d pending, want %d", got, row.want)
			}
		})
	}
	if l.Failed() != 3 {
		t.Errorf("Failed() = %d, want 3", l.Failed())
	}
}

func TestPredictionsEndWithTheNextBeat(t *testing.T) {
	var l Live
	l.Predict(7)
	l.Predict(7)
	if got := l.Predicted(7); got != 2 {
		t.Errorf("Predicted(7) = %d, want 2", got)
	}
	if got := l.Predicted(8); got != 0 {
		t.Errorf("Predicted(8) = %d, want 0", got)
	}
	l.Predict(8)
	if a, b := l.Predicted(7), l.Predicted(8); a != 0 || b != 1 {
		t.Errorf("got %d predicted for the old beat and %d for the new one, want 0 and 1", a, b)
	}
	l = (Live{})
	if l.Predicted(0) != 0 {
		t.Error("the zero Live has predicted requests")
	}
}
