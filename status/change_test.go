package status

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"backhand/gossip/finding"
)

func TestChangeIsFound(t *testing.T) {
	good, bad, mixed := []tally{{3, 0}}, []tally{{3, 3}}, []tally{{3, 1}}
	for name, row := range map[string]struct {
		periods []tally
		want    int
	}{
		"no errors":       {slices.Repeat(good, 20), 0},
		"one error":       {slices.Concat(slices.Repeat(good, 10), mixed, good), 0},
		"an outage":       {slices.Concat(slices.Repeat(good, 10), bad), 10},
		"its end":         {slices.Concat(slices.Repeat(bad, 10), mixed, good), 11},
		"a short outage":  {slices.Concat(slices.Repeat(good, 8), slices.Repeat(bad, 6), good, good), 14},
		"waves":           {slices.Repeat(slices.Concat([]tally{{50, 40}}, slices.Repeat([]tally{{50, 0}}, 6)), 2), 0},
		"a pause at last": {slices.Concat(slices.Repeat(bad, 10), []tally{{}, {}}), 0},
	} {
		if got := findChange(row.periods); got != row.want {
			t.Errorf("%s: got %d, want %d", name, got, row.want)
		}
	}
}

func TestSteadyErrorsRarelySeemToEnd(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, share := range []float64{0.02, 0.2, 0.8} {
		for _, rate := range []int{3, 50} {
			const trials = 2000
			ended := 0
			for range trials {
				periods := make([]tally, 20)
				for i := range rate * len(periods) {
					periods[i/rate].all++
					periods[i/rate].bad += BoolToFloat(random.Float64() < share)
				}
				if i := findChange(periods); i > 10 && sumTallies(periods[i:]).bad == 0 {
					ended++
				}
			}
			if ended > trials/50 {
				t.Errorf("with %v of %d requests a second failing, that seems to end in %d of %d trials", share, rate, ended, trials)
			}
		}
	}
}

func TestBacklogEndsWithItsLastRequest(t *testing.T) {
	s := NewSimCluster(2).Advance(10)
	for _, n := range s.Nodes[1:] {
		n.Services[0].Average, n.Services[0].Completions = 50, 0
	}
	s.Advance(10)
	for _, n := range s.Nodes[1:] {
		s.SetRates(n.Name, 20, 0)
	}
	if v := s.Advance(2).View(); *v.AllFarms[0].Busy != 0.25 || len(v.Outlook) > 0 {
		t.Errorf("the farm is %v busy, and the outlook is %v", *v.AllFarms[0].Busy, v.Outlook)
	}
}

func TestSlowWorkHidesNoHungMember(t *testing.T) {
	s := NewSimCluster(2)
	s.SetTraffic("lb", "web", 1, 0, 5*time.Second)
	s.Advance(5).SetDown("www2", "GET /: no answer within 10s")
	s.SetRates("www2", 0, 0)
	if got := s.Advance(20).View().Verdict.Text; got != "Visitors are served, but www2 is down" {
		t.Errorf("got %q", got)
	}
}

// After a restart, the agent cannot tell the clients that give up from long polls.
func TestPagesThatTimeOutForClientsAreNoSlowWork(t *testing.T) {
	for _, hitsClients := range []bool{false, true} {
		s := NewSimCluster(1)
		s.SetTraffic("lb", "web", 1, 0, 8*time.Second)
		s.Info.PageProblems = []PageProblem{
			{Farm: "web", Page: "GET /", Reason: reasonTimeout, IsOutage: true, Since: s.Now, HitsClients: hitsClients},
		}
		if v := s.Advance(60).View().Verdict; (v.Level == finding.LevelErrors) != hitsClients {
			t.Errorf("with HitsClients %v: got %q", hitsClients, v.Text)
		}
	}
}

func TestBusyFarmIsNotDown(t *testing.T) {
	for name, row := range map[string]struct {
		wait, pause time.Duration
		want        string
	}{
		"slow work":       {15 * time.Second, 10 * time.Second, "Visitors are served, but web is busy"},
		"it stops ending": {15 * time.Second, 20 * time.Second, "web is down"},
		"quick pages":     {50 * time.Millisecond, 2 * time.Second, "web is down"},
	} {
		s := NewSimCluster(2)
		s.SetTraffic("lb", "web", 0.4, 0, row.wait)
		s.Advance(5).Node("lb").Traffic = nil
		for _, n := range s.Nodes[1:] {
			s.SetDown(n.Name, "GET /: no answer within 10s")
			s.SetRates(n.Name, 0, 0)
		}
		if got := s.Advance(int(row.pause.Seconds())).View().Verdict.Text; got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}
