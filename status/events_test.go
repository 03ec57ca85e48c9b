package status

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"backhand/gossip/node"
)

func describeEvents(s *simCluster) (all []string) {
	for _, e := range slices.Backward(s.view().Events) {
		all = append(all, fmt.Sprint(e.ID, " ", e.State, " ", e.durationText(s.now)))
	}
	return all
}

func TestSeparateErrorsAreSeparateEvents(t *testing.T) {
	s := newSimCluster(3).advance(5)
	playErrors := func(errors float64, seconds int) {
		s.setTraffic("lb", "web", 1000, errors, time.Millisecond)
		s.advance(seconds)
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

func TestBootDoesNotReplaceTheCauseOfAnOutage(t *testing.T) {
	s := newSimCluster(3).advance(5)
	s.silent["www1"] = true
	s.advance(30).setDown("www1", "refused")
	s.silent["www1"] = false
	s.advance(2).setDown("www1", "")
	if events := s.advance(2).view().Events; len(events) != 1 || events[0].State != string(Stale) {
		t.Errorf("got %+v, want one event of a silent member", events)
	}
	if causes := s.view().Verdict.Causes; len(causes) != 1 || causes[0].What != "no beats received, then origin down: refused" {
		t.Errorf("got %+v, want one cause that names both faults", causes)
	}
}

func TestInterruptedEventsContinue(t *testing.T) {
	s := newSimCluster(3)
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
	s.setDown("www1", "refused")
	s.setDown("www2", "refused")
	s.advance(9).setDown("www1", "")
	s.advance(1)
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

func TestHangIsDatedFromItsEvidence(t *testing.T) {
	for name, tt := range map[string]struct {
		hang func(*simCluster)
		age  time.Duration
	}{
		"full farm": {func(s *simCluster) { s.node("lb").Traffic = nil }, 10 * time.Second},
		"pages":     {func(s *simCluster) { s.node("lb").Traffic[0].Hanging = 50 }, 10 * time.Second},
		"abandoned": {func(s *simCluster) { s.setTraffic("lb", "web", 5, 0, 20*time.Second).Abandoned = 50 }, 19 * time.Second},
		"long polls prove nothing": {func(s *simCluster) {
			c := s.setTraffic("lb", "web", 20, 0, 25*time.Second)
			c.Requests, c.Abandoned, c.Waits[node.WaitBucket(4*time.Second)] = 210, 10, 10
		}, 4 * time.Second},
	} {
		s := newSimCluster(1)
		s.setRates("www1", 80, 0)
		tt.hang(s.advance(150))
		want := s.advance(1).now.Add(-tt.age)
		if v := s.advance(5).view(); !v.Events[0].At.Equal(want) || !v.Verdict.Causes[0].Since.Equal(want) {
			t.Errorf("%s: event at %v, cause since %v, want %v", name, v.Events[0].At, v.Verdict.Causes[0].Since, want)
		}
		s.setTraffic("lb", "web", 20, 0, time.Millisecond)
		tt.hang(s.advance(2))
		if e := s.advance(1).view().Events; len(e) != 2 || e[0].At.Before(e[1].Until) {
			t.Errorf("%s: want two events that do not overlap, got %+v", name, e)
		}
	}
}

func TestDoctorLeavesNoEvent(t *testing.T) {
	s := newSimCluster(1).advance(5)
	s.addNode("doctor on www1").State = node.Leaving
	s.addNode("lb2").State = node.Leaving
	s.advance(5).silent["doctor on www1"] = true
	if e := s.advance(20).view().Events; len(e) != 1 || e[0].Member != "lb2" {
		t.Errorf("got %+v, want only the event of lb2", e)
	}
}

func TestUndrainOfAFailingMemberIsAnEvent(t *testing.T) {
	s := newSimCluster(2).advance(2)
	n := s.node("www1")
	n.State, n.By = node.Draining, "root@lb"
	s.advance(2).setDown("www1", "refused")
	n.State = node.Up
	if e := s.advance(2).view().Events; len(e) != 3 || e[0].State != "down" || e[1].State != "undrained" {
		t.Errorf("got %+v, want a drain, an undrain and a failure", e)
	}
}
