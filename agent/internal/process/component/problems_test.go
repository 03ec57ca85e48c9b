package component

import (
	"testing"
	"time"

	"backhand/gossip/finding"

	"github.com/google/go-cmp/cmp"
)

func (n *Problems) texts(now time.Time) (all []string) {
	for _, f := range n.List(now) {
		all = append(all, f.Kind+": "+f.Text)
	}
	return all
}

func TestProblemsLastUntilResolved(t *testing.T) {
	start := time.Unix(1e9, 0)
	var n Problems
	check := func(after time.Duration, want ...string) {
		t.Helper()
		if d := cmp.Diff(want, n.texts(start.Add(after))); d != "" {
			t.Errorf("after %v (-want +got):\n%s", after, d)
		}
	}
	check(0)
	n.Report(finding.File, "a", "a is broken", "fix it", start)
	n.Report(finding.File, "b", "b is broken", "fix it", start)
	n.ReportUntil(start.Add(time.Minute), finding.Paused, "it was long", "fix it", start)
	check(59*time.Second, "file: a is broken; fix it", "file: b is broken; fix it", "paused: it was long; fix it")
	n.Report(finding.File, "a", "a is broken otherwise", "fix it", start.Add(time.Second))
	if since := n.List(start)[0].Since; !since.Equal(start) {
		t.Errorf("Since = %v, want the start time", since)
	}
	check(time.Minute, "file: a is broken otherwise; fix it", "file: b is broken; fix it")
	if !n.Resolve(finding.File, "a") || n.Resolve(finding.File, "a") {
		t.Error("Resolve must return true exactly once")
	}
	check(time.Hour, "file: b is broken; fix it")
}
