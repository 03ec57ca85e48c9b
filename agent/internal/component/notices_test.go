package component

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func (n *Notices) texts(now time.Time) (all []string) {
	for _, f := range n.List(now) {
		all = append(all, f.Kind+": "+f.Text)
	}
	return all
}

func TestNoticesHoldUntilTheyAreOver(t *testing.T) {
	start := time.Unix(1e9, 0)
	var n Notices
	check := func(after time.Duration, want ...string) {
		t.Helper()
		if d := cmp.Diff(want, n.texts(start.Add(after))); d != "" {
			t.Errorf("after %v (-want +got):\n%s", after, d)
		}
	}
	check(0)
	n.Say("file", "a", "a is broken", "fix it", start)
	n.Say("file", "b", "b is broken", "fix it", start)
	n.SayUntil(start.Add(time.Minute), "pause", "it was long", "fix it", start)
	check(59*time.Second, "file: a is broken; fix it", "file: b is broken; fix it", "pause: it was long; fix it")
	n.Say("file", "a", "a is broken otherwise", "fix it", start.Add(time.Second))
	if since := n.List(start)[0].Since; !since.Equal(start) {
		t.Errorf("a is broken since %v", since)
	}
	check(time.Minute, "file: a is broken otherwise; fix it", "file: b is broken; fix it")
	if !n.Over("file", "a") || n.Over("file", "a") {
		t.Error("what was wrong can be over once")
	}
	check(time.Hour, "file: b is broken; fix it")
}
