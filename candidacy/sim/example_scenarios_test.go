package sim

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// Every example scenario parses and runs. The runs are shortened.
func TestExamples(t *testing.T) {
	lab.Long(t)
	files, err := filepath.Glob("../../contrib/examples/*.toml")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), "\n[[policy]]") {
			continue // an agent configuration, not a scenario
		}
		found++
		t.Run(filepath.Base(f), func(t *testing.T) {
			s, err := Parse(f, string(text), noFiles)
			if err != nil {
				t.Fatal(err)
			}
			s.Seeds, s.WarmUp, s.Measure = s.Seeds[:1], 0, 100*time.Millisecond
			s.Fronts.Count, s.Work.Mean, s.Gossip.Interval = s.Fronts.Count[:1], s.Work.Mean[len(s.Work.Mean)-1:], s.Gossip.Interval[:1]
			rep := runScenario(t, s)
			if err := rep.WriteTable(io.Discard); err != nil || len(rep.Rows) != len(s.cases())*len(s.Policies) {
				t.Errorf("got %d rows, error %v; want one row per case and policy", len(rep.Rows), err)
			}
		})
	}
	if found < 4 {
		t.Errorf("found %d scenarios, want at least 4", found)
	}
}

// With 10 fronts, sorting by the raw load average makes all of them choose the same members
// at the same time. "auto" and the classic chain must avoid that. The test is a shortened run of
// the example scenario herd.toml.
func TestAutoAvoidsHerding(t *testing.T) {
	lab.Long(t)
	text, err := os.ReadFile("../../contrib/examples/herd.toml")
	if err != nil {
		t.Fatal(err)
	}
	s := parseScenario(t, string(text))
	s.WarmUp, s.Measure, s.Fronts.Count = 10*time.Second, 3*time.Second, []int{10}
	means := map[string]float64{}
	for _, r := range runScenario(t, s).Rows {
		means[r.Policy] = r.Mean
	}
	if herd, chance := means["raw load average"], means["random"]; herd < 10*chance {
		t.Errorf("raw load average: got mean %.0f ms, want at least 10 times that of random (%.0f ms)", herd, chance)
	}
	if classic, leastconn := means["classic chain"], means["leastconn"]; classic == 0 || classic > 1.1*leastconn {
		t.Errorf("classic chain: got mean %.1f ms, want within 10%% of leastconn (%.1f ms)", classic, leastconn)
	}
	if auto, ideal := means["auto"], means["ideal"]; auto > 1.05*ideal {
		t.Errorf("auto: got mean %.1f ms, want within 5%% of the ideal (%.1f ms)", auto, ideal)
	}
}
