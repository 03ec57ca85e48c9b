package status_test

import (
	"strings"
	"testing"
	"time"

	"backhand/status"
	"backhand/status/term"
)

func TestDeploymentIsOneLinePerHost(t *testing.T) {
	at := func(second int) time.Time { return time.Date(2026, 1, 2, 3, 4, second, 0, time.UTC) }
	step := func(second int, host, name string) status.Event {
		return status.Event{At: at(second), Until: at(second), Member: host, State: "deploy", Why: name}
	}
	change := func(second int, until time.Time, host, state, why string) status.Event {
		return status.Event{At: at(second), Until: until, Member: host, Farm: "web", State: state, Why: why, Who: "root"}
	}
	farmStep := func(second int, farm, name string) status.Event {
		return status.Event{At: at(second), Until: at(second), Member: "www4", Farm: farm, State: "deploy", Why: name}
	}
	var got strings.Builder
	for _, e := range status.MergeDeploySteps([]status.Event{
		step(0, "www1", "waiting for its turn"),
		step(0, "www2", "waiting for its turn"),
		step(0, "www3", "waiting for its turn"),
		change(1, at(9), "www1", "draining", "deploy v2: draining"),
		step(3, "www1", "running the command"),
		step(5, "www1", "checking health"),
		change(9, at(9), "www1", "undrained", "deploy v2: ended"),
		change(9, at(9), "www1", "undrained", "deploy v2: ended"), // its second farm
		step(12, "www2", "failed"),
		change(13, at(25), "www2", "draining", "deploy v2: failed"),
		step(14, "www3", "ended without a turn"),
		step(20, "www2", "running the command"),
		change(25, at(25), "www2", "undrained", "deploy v1: ended"),
		change(30, at(35), "www3", "draining", "deploy: by hand"),
		change(40, time.Time{}, "www1", "draining", "deploy: draining"),
		step(42, "www1", "running the command"),
		step(43, "www2", "waiting for its turn"),
		change(44, at(47), "www2", "draining", "deploy v3: draining"),
		step(46, "www2", "returned without running the command"),
		step(46, "www2", "waiting for its turn"),
		change(47, at(47), "www2", "undrained", "deploy v3: ended"),
		farmStep(47, "web", "draining"),
		{At: at(47), Until: at(49), Member: "www4", Farm: "web", State: "draining", Why: "drained by backhand deploy"},
		farmStep(48, "wiki", "running the command"),
		farmStep(49, "web", "back in service"),
		farmStep(49, "wiki", "finished in place"),
		farmStep(50, "web", "release v4 is good"),
	}) {
		got.WriteString(term.EventLine(e, at(50))[len("2026-01-02 03:04:"):] + "\n")
	}
	const want = `01  www1 deploy v2 (for 8 s): back in service, by root
12  www2 deploy v2: failed, by root
14  www3 deploy: ended without a turn
20  www2 deploy v1 (for 5 s): back in service, by root
30  web/www3 draining (for 5 s): deploy: by hand, by root
40  www1 deploy (10 s so far): running the command, by root
44  www2 deploy v3 (for 2 s): returned without running the command, by root
46  www2 deploy: waiting for its turn
47  web/www4 deploy (for 2 s): back in service
48  wiki/www4 deploy (for 1 s): finished in place
50  web/www4 deploy: release v4 is good
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
