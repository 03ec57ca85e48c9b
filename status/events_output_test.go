package status_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"backhand/status"
	"backhand/status/internal/cell"
)

func describeEvents(s *status.SimCluster) (all []string) {
	for _, e := range slices.Backward(s.View().Events) {
		all = append(all, fmt.Sprint(e.ID, " ", e.State, " ", cell.DurationText(e, s.Now)))
	}
	return all
}

func TestSeparateErrorsAreSeparateEvents(t *testing.T) {
	s := status.NewSimCluster(3).Advance(5)
	playErrors := func(errors float64, seconds int) {
		s.SetTraffic("lb", "web", 1000, errors, time.Millisecond)
		s.Advance(seconds)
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
	s := status.NewSimCluster(3)
	interrupted := func(id uint64, member string, ago time.Duration) status.Event {
		until := s.Now.Add(-ago)
		return status.Event{
			ID: id, At: until.Add(-20 * time.Second), Until: until, EndUnknown: true,
			Farm: "web", Member: member, State: "down",
		}
	}
	var changes []string
	s.Info.History.Add(status.Event{At: s.Now, State: "split"})
	s.Info.History.ResumeEvents(
		[]status.Event{interrupted(5, "www1", 0), interrupted(6, "www2", time.Hour), interrupted(7, "www3", 0)},
		func(e status.Event) { changes = append(changes, fmt.Sprint(e.ID, " ", e.Until.IsZero(), " ", e.Why)) })
	s.SetDown("www1", "refused")
	s.SetDown("www2", "refused")
	s.Advance(9).SetDown("www1", "")
	s.Advance(1)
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
