package agent

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/report/eventlog"
	"backhand/status"
)

// waitForEvents waits until the events that the agent reports to a command match want.
func (f *fixture) waitForEvents(want string) {
	f.t.Helper()
	f.eventually(func() error {
		events, _, err := f.client().Events(f.t.Context(), time.Unix(1, 0))
		var got []string
		for _, e := range events {
			if e.State != string(status.Leaving) { // recorded only if a sample falls into the shutdown
				got = append(got, strings.TrimSpace(e.State+" "+e.Why))
			}
		}
		if text := strings.Join(got, "; "); err != nil || text != want {
			return fmt.Errorf("got the events %q (%v), want %q", text, err, want)
		}
		return nil
	})
}

func TestEventsSurviveRestarts(t *testing.T) {
	t.Parallel()
	f := startAgent(t, "{head}", Options{})
	f.events.AddOwn("test", "GET /health?token=secret: 500")
	f.stopAndWait()
	const first = "started; test GET /health: 500; stopped"
	f.waitForEvents(first) // from the file
	if _, _, err := f.client().Events(t.Context(), time.Time{}); err == nil {
		t.Error("Events without a start time succeeded while the agent is stopped, want an error as in 1.2")
	}
	if !strings.Contains(f.logText(), "msg=event") || strings.Contains(f.logText(), "state=started") {
		t.Errorf("want a line for the test event, but none for the start:\n%s", f.logText())
	}

	f = f.startAgain()
	f.waitForEvents(first + "; started")
	running := httptest.NewRecorder()
	f.events.ServeEvents(running, nil)
	f.stopAndWait()
	f.waitForEvents(first + "; started; stopped")
	if err := os.WriteFile(filepath.Join(f.dir, eventlog.FileName), running.Body.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	f = f.startAgain()
	f.waitForEvents(first + "; started; started after an unclean exit (crash, kill or power loss)")
	if events, _, err := f.client().Events(t.Context(), f.started); err != nil || len(events) != 1 {
		t.Errorf("since the last start: %+v, %v", events, err)
	}
}
