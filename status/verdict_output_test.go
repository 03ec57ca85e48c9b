package status_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/status"
	"backhand/status/internal/cell"
)

func TestVerdictRisesAtOnceAndClearsAfterHold(t *testing.T) {
	s := status.NewSimCluster(3).Advance(5)
	s.SetTraffic("lb", "web", 60, 30, time.Millisecond)
	if v := s.View(); v.Verdict.Level != finding.LevelErrors || !v.ErrorFree.IsZero() {
		t.Errorf("before the next sample: got %s, want LevelErrors", status.VerdictSummary(v))
	}
	began := s.Advance(1).Now
	s.Advance(19).SetTraffic("lb", "web", 60, 0, time.Millisecond)
	if v := s.Advance(30).View(); !strings.HasPrefix(status.VerdictSummary(v), "2 Visitors are served, but requests to web failed recently") || !v.Verdict.Since.Equal(began) {
		t.Errorf("%s, since %v", status.VerdictSummary(v), v.Verdict.Since)
	}
	v := s.Advance(1).View()
	if status.VerdictSummary(v) != "0 "+status.HealthyHeadline || fmt.Sprint(v.History) != "[2 2 2 0 0 0]" || v.ErrorFree.Sub(began) != 19*time.Second {
		t.Errorf("%s, history %v, no errors since %v", status.VerdictSummary(v), v.History, v.ErrorFree)
	}
	if e := v.Events; len(e) != 1 || e[0].State != status.EventStateErrors || cell.DurationText(e[0], s.Now) != "for 20 s" {
		t.Errorf("events: %+v", e)
	}
}

func TestPausedAgentReportsNoMemberFailures(t *testing.T) {
	s := status.NewSimCluster(3).Advance(5)
	s.Now = s.Now.Add(30 * time.Second)
	s.RecordSample()
	if v := s.View(); v.Verdict.Text != "Visitors may be affected: lb has outdated data" || len(v.Verdict.Causes) != 1 || !strings.Contains(string(render(t, v, "")), `class="page old"`) {
		t.Errorf("%+v", v.Verdict)
	}
	if v := s.Advance(1).View(); status.VerdictSummary(v) != "0 "+status.HealthyHeadline || len(v.Events) > 0 || fmt.Sprint(v.History) != "[0 -1 -1 0]" {
		t.Errorf("%s, %v, %v", status.VerdictSummary(v), v.Events, v.History)
	}
}
