package status

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func describeEvents(s *stage) (all []string) {
	for _, e := range slices.Backward(s.view().Events) {
		all = append(all, fmt.Sprint(e.ID, " ", e.State, " ", e.durationText(s.now)))
	}
	return all
}

func TestSeparateErrorsAreSeparateEvents(t *testing.T) {
	s := newStage(3).play(5)
	playErrors := func(errors float64, seconds int) {
		s.clients("lb", "web", 1000, errors, time.Millisecond)
		s.play(seconds)
	}
	playErrors(500, 10)
	playErrors(0, 2)
	playErrors(500, 3)
	playErrors(5, 2) // a dip below the critical ratio
	playErrors(500, 3)
	playErrors(5, 20)
	playErrors(500, 4)
	playErrors(0, 1)
	want := []string{"1 errors for 10 s", "2 errors for 8 s", "3 errors for 4 s"}
	if got := describeEvents(s); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestInterruptedEventsContinue(t *testing.T) {
	s := newStage(3)
	interrupted := func(id uint64, member string, ago time.Duration) Event {
		until := s.now.Add(-ago)
		return Event{
			ID: id, At: until.Add(-20 * time.Second), Until: until, EndUnknown: true,
			Farm: "web", Member: member, State: "down",
		}
	}
	var changes []string
	s.info.History.Add(Event{At: s.now, State: "split"})
	s.info.History.ResumeEvents(
		[]Event{interrupted(5, "www1", 0), interrupted(6, "www2", time.Hour), interrupted(7, "www3", 0)},
		func(e Event) { changes = append(changes, fmt.Sprint(e.ID, " ", e.Until.IsZero(), " ", e.Why)) })
	s.down("www1", "refused")
	s.down("www2", "refused")
	s.play(9).down("www1", "")
	s.play(1)
	want := []string{"5 down for 30 s", "6 down for at least 20 s", "7 down for at least 20 s", "8 split ", "9 down 9 s so far"}
	if got := describeEvents(s); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	const why = "origin down: refused"
	want = []string{"8 false ", "5 true ", "9 true " + why, "5 true " + why, "5 false " + why}
	if !slices.Equal(changes, want) {
		t.Errorf("got the changes %q, want %q", changes, want)
	}
}

func TestEventWithTheSameStartContinues(t *testing.T) {
	var l eventLog
	e := Event{ID: 1, At: now.Add(-2 * time.Hour), Member: "app1", State: "off"}
	old := l.insert(e)
	old.Until, old.EndUnknown = now.Add(-time.Hour), true
	if got := l.begin(e, now); *got != e {
		t.Errorf("got %+v", got)
	}
}
