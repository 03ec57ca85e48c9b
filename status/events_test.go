package status

import (
	"reflect"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestBootDoesNotReplaceTheCauseOfAnOutage(t *testing.T) {
	s := NewSimCluster(3).Advance(5)
	s.Silent["www1"] = true
	s.Advance(30).SetDown("www1", "refused")
	s.Silent["www1"] = false
	s.Advance(2).SetDown("www1", "")
	if events := s.Advance(2).View().Events; len(events) != 1 || events[0].State != string(Stale) {
		t.Errorf("got %+v, want one event of a silent member", events)
	}
	if causes := s.View().Verdict.Causes; len(causes) != 1 || causes[0].What != "no beats received, then origin down: refused" {
		t.Errorf("got %+v, want one cause that names both faults", causes)
	}
}

func TestEventWithTheSameStartContinues(t *testing.T) {
	var l eventLog
	e := Event{ID: 1, At: Now.Add(-2 * time.Hour), Member: "app1", State: "off"}
	old := l.insert(e)
	old.Until, old.EndUnknown = Now.Add(-time.Hour), true
	if got := l.begin(e, Now); !reflect.DeepEqual(*got, e) {
		t.Errorf("got %+v", got)
	}
}

func TestHangIsDatedFromItsEvidence(t *testing.T) {
	for name, tt := range map[string]struct {
		hang func(*SimCluster)
		age  time.Duration
	}{
		"full farm": {func(s *SimCluster) { s.Node("lb").Traffic = nil }, 10 * time.Second},
		"pages":     {func(s *SimCluster) { s.Node("lb").Traffic[0].Hanging = 50 }, 10 * time.Second},
		"abandoned": {func(s *SimCluster) { s.SetTraffic("lb", "web", 5, 0, 20*time.Second).Abandoned = 50 }, 19 * time.Second},
		"long polls prove nothing": {func(s *SimCluster) {
			c := s.SetTraffic("lb", "web", 20, 0, 25*time.Second)
			c.Requests, c.Abandoned, c.Waits[node.WaitBucket(4*time.Second)] = 210, 10, 10
		}, 4 * time.Second},
	} {
		s := NewSimCluster(1)
		s.SetRates("www1", 80, 0)
		tt.hang(s.Advance(150))
		want := s.Advance(1).Now.Add(-tt.age)
		if v := s.Advance(5).View(); !v.Events[0].At.Equal(want) || !v.Verdict.Causes[0].Since.Equal(want) {
			t.Errorf("%s: event at %v, cause since %v, want %v", name, v.Events[0].At, v.Verdict.Causes[0].Since, want)
		}
		s.SetTraffic("lb", "web", 20, 0, time.Millisecond)
		tt.hang(s.Advance(2))
		if e := s.Advance(1).View().Events; len(e) != 2 || e[0].At.Before(e[1].Until) {
			t.Errorf("%s: want two events that do not overlap, got %+v", name, e)
		}
	}
}

func TestDoctorLeavesNoEvent(t *testing.T) {
	s := NewSimCluster(1).Advance(5)
	s.AddNode("doctor on www1").State = node.Leaving
	s.AddNode("lb2").State = node.Leaving
	s.Advance(5).Silent["doctor on www1"] = true
	if e := s.Advance(20).View().Events; len(e) != 1 || e[0].Member != "lb2" {
		t.Errorf("got %+v, want only the event of lb2", e)
	}
}

func TestUndrainOfAFailingMemberIsAnEvent(t *testing.T) {
	s := NewSimCluster(2).Advance(2)
	n := s.Node("www1")
	n.State, n.By = node.Draining, "root@lb"
	s.Advance(2).SetDown("www1", "refused")
	n.State = node.Up
	if e := s.Advance(2).View().Events; len(e) != 3 || e[0].State != "down" || e[1].State != "undrained" {
		t.Errorf("got %+v, want a drain, an undrain and a failure", e)
	}
}
