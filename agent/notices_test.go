package agent

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/finding"
)

// A failed reload must be reported on the status page and in the metrics until a later reload
// succeeds.
func TestFailedReloadFinding(t *testing.T) {
	t.Parallel()
	f := startAgent(t, "{head}clients = false", Options{})
	f.writeConfig("{head}\nnonsense = 1")
	if err := f.Reload(); err == nil {
		t.Fatal("an invalid file was accepted")
	}
	found := f.findingsExceptPauses()
	if len(found) != 1 || found[0].Kind != finding.Reload.Name || !strings.Contains(found[0].Text, "nonsense") {
		t.Errorf("findings: %+v", found)
	}
	if _, page := f.get("/backhand/metrics"); !strings.Contains(page, `backhand_finding{kind="reload"} 1`) {
		t.Errorf("the metrics lack the finding:\n%s", page)
	}
	f.writeConfig("{head}clients = false")
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	if found := f.findingsExceptPauses(); len(found) != 0 {
		t.Errorf("findings remain after a successful reload: %+v", found)
	}
}

// After the process was paused, the agent must report the pause and take time to read the queued
// beats. A snapshot made before that would show every node as silent.
func TestPauseIsReportedAndRecoveredFrom(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, "{head}")
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		f.recoverFromPause(context.Background(), 8*time.Second)
		if took := time.Since(begun); took != pauseCatchUpDelay {
			t.Errorf("waited %v, want pauseCatchUpDelay", took)
		}
		if texts := f.problems.List(time.Now()); len(texts) != 1 || !strings.Contains(texts[0].Text, "was paused for 8s") {
			t.Errorf("unexpected findings: %v", texts)
		}
		if texts := f.problems.List(time.Now().Add(pauseFindingTTL)); texts != nil {
			t.Errorf("the finding has not expired: %v", texts)
		}
	})
}
