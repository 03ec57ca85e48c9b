package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/internal/channel"
	"backhand/gossip/node"
)

// reloadWithAppended appends text to the configuration file and reloads it.
func (f *fixture) reloadWithAppended(text string) {
	f.t.Helper()
	old, err := os.ReadFile(f.file)
	if err != nil {
		f.t.Fatal(err)
	}
	f.write(string(old) + text)
	if err := f.Reload(); err != nil {
		f.t.Fatal(err)
	}
}

// waitForErrors queries the recent errors until the summary of the report equals want. It retries
// because calls between agents can time out on a busy machine.
func (f *fixture) waitForErrors(q ErrorQuery, want string) (report ErrorReport) {
	f.t.Helper()
	f.eventually(func() (err error) {
		if report, err = f.client().Errors(f.t.Context(), q); err != nil {
			return err
		}
		var parts []string
		for _, e := range report.Failures {
			parts = append(parts, fmt.Sprintf("%s %s %d", e.Node, e.Path, e.Status))
		}
		for _, h := range report.Hosts {
			problem, _, _ := strings.Cut(h.Problem, " ")
			parts = append(parts, h.Name+":"+problem)
		}
		if got := strings.Join(parts, ", "); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
	return report
}

func TestErrorsAndTopAcrossAgents(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/app/private-path":
			w.WriteHeader(http.StatusInternalServerError)
		case "/app/events":
			w.Header().Set("Content-Type", "text/event-stream")
			w.(http.Flusher).Flush()
		}
	}))
	t.Cleanup(app.Close)
	all := startPeers(t, true, "lb", "www")
	lb, www := all[0], all[1]
	lb.run()
	www.run()
	www.reloadWithAppended(fmt.Sprintf("[[serve]]\nfarm = \"web\"\norigin = %q\n", app.URL))
	lb.reloadWithAppended("[[route]]\npath = \"/app/\"\nfarm = \"web\"\n")
	lb.eventually(func() error {
		if !hasAvailableMember(lb.Snapshot(), "web") {
			return errors.New("no member")
		}
		if code, body := lb.get("/app/ready"); code != http.StatusOK {
			return errors.New(body)
		}
		return nil
	})
	lb.get("/app/events")
	lb.get("/app/private-path?token=SECRET")
	lb.get("/nowhere;id=SECRET")

	failure := www.waitForErrors(ErrorQuery{Status: 500, Member: "www"}, "lb /app/private-path 500, lb:, www:")
	missing := www.waitForErrors(ErrorQuery{Status: 404}, "lb /nowhere 404, lb:, www:")
	www.eventually(func() error { // the member may record the request after the load balancer
		r, err := www.client().Errors(t.Context(), ErrorQuery{ID: failure.Failures[0].ID})
		if len(r.Failures) != 1 || len(r.Failures[0].Hops) != 1 || r.Failures[0].Hops[0].Node != "www" {
			return fmt.Errorf("error %v, report %+v", err, r)
		}
		return nil
	})
	var top TopReport
	www.eventually(func() (err error) {
		top, err = www.client().Top(t.Context(), TopQuery{})
		counts := map[string]TopRow{}
		for _, row := range top.Busiest {
			counts[row.Name[strings.IndexByte(row.Name, '/'):]] = row
		}
		if page, stream := counts["/app/private-path"], counts["/app/events"]; page.Requests != 1 || page.Timed != 1 ||
			stream.Requests != 1 || stream.Timed != 0 || counts["/"].Requests != 0 {
			return fmt.Errorf("error %v, report %+v", err, top)
		}
		return nil
	})
	if text, err := json.Marshal([]any{failure, missing, top}); err != nil || strings.Contains(string(text), "SECRET") {
		t.Errorf("error %v, reports %s", err, text)
	}
	for _, page := range []string{"", "view.json", "metrics"} {
		if _, body := lb.get("/backhand/" + page); strings.Contains(body, "/nowhere") {
			t.Errorf("/backhand/%s shows a path", page)
		}
	}
	_ = filepath.WalkDir(lb.dir, func(path string, _ fs.DirEntry, _ error) error {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), "/nowhere") { // fails for the socket
			t.Errorf("%s has a path", path)
		}
		return nil
	})

	// The recorded errors survive a reload, unless the new configuration turns the recording off.
	lb.reloadWithAppended("[status]\n")
	lb.waitForErrors(ErrorQuery{Status: 404}, "lb /nowhere 404, lb:, www:")
	text, err := os.ReadFile(lb.file)
	if err != nil {
		t.Fatal(err)
	}
	lb.reloadWithAppended("recent_requests = false\n")
	www.waitForErrors(ErrorQuery{Status: 500}, "www /app/private-path 500, lb:turned, www:")
	lb.write(string(text))
	lb.reloadWithAppended("")
	lb.waitForErrors(ErrorQuery{Status: 404}, "lb:, www:")
}

func TestErrorsWithoutKeysShowsOnlyThisHost(t *testing.T) {
	t.Parallel()
	all := startPeers(t, false, "lb1", "lb2")
	for _, f := range all {
		f.run()
		f.get("/missing")
	}
	all[0].waitForErrors(ErrorQuery{}, "lb1 /missing 404, lb1:, lb2:keys")
}

func TestDescribeCallError(t *testing.T) {
	for err, want := range map[error]string{
		fmt.Errorf("no response: %w", context.DeadlineExceeded):                                    "timed out",
		channel.RemoteError(`the remote agent does not support message type "errors": upgrade it`): "too old",
		channel.RemoteError("a\x1b[2J"):                                                            "a\uFFFD[2J",
	} {
		if got := describeCallError(err, &node.Node{}, false); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", err, got, want)
		}
	}
}
