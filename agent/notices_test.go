package agent

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A reload that fails is on the map as long as the file in use is not the one that stands there.
func TestFailedReloadFinding(t *testing.T) {
	t.Parallel()
	f := start(t, "{head}clients = false", Options{})
	f.write("{head}\nnonsense = 1")
	if err := f.Reload(); err == nil {
		t.Fatal("a file with a mistake was taken over")
	}
	found := f.View().Findings
	if len(found) != 1 || found[0].Kind != findingReload || !strings.Contains(found[0].Text, "nonsense") {
		t.Errorf("findings: %+v", found)
	}
	if _, page := f.get("/backhand/metrics"); !strings.Contains(page, `backhand_finding{kind="reload"} 1`) {
		t.Errorf("no metric says so:\n%s", page)
	}
	f.write("{head}clients = false")
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	if found := f.View().Findings; len(found) != 0 {
		t.Errorf("findings after a good one: %+v", found)
	}
}

// While what has waited is read, no snapshot is made: in it everybody would look silent.
func TestPauseIsReportedAndRecoveredFrom(t *testing.T) {
	t.Parallel()
	f := prepare(t, "{head}")
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		f.recoverFromPause(context.Background(), 8*time.Second)
		if took := time.Since(begun); took != pauseCatchUpDelay {
			t.Errorf("it took %v", took)
		}
		if texts := f.problems.List(time.Now()); len(texts) != 1 || !strings.Contains(texts[0].Text, "was paused for 8s") {
			t.Errorf("said: %v", texts)
		}
		if texts := f.problems.List(time.Now().Add(pauseFindingTTL)); texts != nil {
			t.Errorf("still said: %v", texts)
		}
	})
}
