//go:build long

package agent

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"backhand/agent/control"
)

// wantErrors queries the recent errors and checks the summary of the report.
func (h *simHost) wantErrors(q control.FailureQuery, want string) control.FailureReport {
	c := h.cluster
	c.t.Helper()
	synctest.Wait() // a request is recorded after its response
	report, err := h.client().Errors(c.ctx, q)
	c.must(err)
	var parts []string
	for _, e := range report.Failures {
		parts = append(parts, fmt.Sprintf("%s %s %d", e.Node, e.Path, e.Status))
	}
	for _, h := range report.Hosts {
		problem, _, _ := strings.Cut(h.Problem, " ")
		parts = append(parts, h.Name+":"+problem)
	}
	if got := strings.Join(parts, ", "); got != want {
		c.t.Fatalf("got %q, want %q", got, want)
	}
	return report
}

func TestErrorsAndTopAcrossAgents(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		www := c.addHost("www")
		www.settings = www.serve(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/app/private-path":
				w.WriteHeader(http.StatusInternalServerError)
			case "/app/events":
				w.Header().Set("Content-Type", "text/event-stream")
				w.(http.Flusher).Flush()
			}
		})
		www.start()
		const route = "[[route]]\npath = '/app/'\nfarm = 'web'\n"
		lb := c.addAgents(route, "lb")[0]
		lb.get("/app/events")
		lb.get("/app/private-path?token=SECRET")
		lb.get("/nowhere;id=SECRET")

		failure := www.wantErrors(control.FailureQuery{Status: 500, Member: "www"}, "lb /app/private-path 500, lb:, www:")
		missing := www.wantErrors(control.FailureQuery{Status: 404}, "lb /nowhere 404, lb:, www:")
		r, err := www.client().Errors(c.ctx, control.FailureQuery{ID: failure.Failures[0].ID})
		if len(r.Failures) != 1 || len(r.Failures[0].Hops) != 1 || r.Failures[0].Hops[0].Node != "www" {
			c.t.Errorf("error %v, report %+v", err, r)
		}
		top, err := www.client().Top(c.ctx, control.TopQuery{})
		counts := map[string]control.TopRow{}
		for _, row := range top.Busiest {
			counts[row.Name[strings.IndexByte(row.Name, '/'):]] = row
		}
		if page, stream := counts["/app/private-path"], counts["/app/events"]; page.Requests != 1 || page.Timed != 1 ||
			stream.Requests != 1 || stream.Timed != 0 || counts["/"].Requests != 0 {
			c.t.Errorf("error %v, report %+v", err, top)
		}
		if text, err := json.Marshal([]any{failure, missing, top}); err != nil || strings.Contains(string(text), "SECRET") {
			c.t.Errorf("error %v, reports %s", err, text)
		}
		for _, page := range []string{"", "view.json", "metrics"} {
			if code, body := lb.get("/backhand/" + page); code != http.StatusOK || strings.Contains(body, "/nowhere") {
				c.t.Errorf("/backhand/%s fails or shows a path", page)
			}
		}
		_ = filepath.WalkDir(lb.machine().stateDir, func(path string, _ fs.DirEntry, _ error) error {
			if text, _ := os.ReadFile(path); strings.Contains(string(text), "/nowhere") { // fails for the socket
				c.t.Errorf("%s has a path", path)
			}
			return nil
		})

		// The recorded errors survive a reload, unless the new configuration turns the recording
		// off.
		lb.reload(route)
		lb.wantErrors(control.FailureQuery{Status: 404}, "lb /nowhere 404, lb:, www:")
		lb.edits = []string{"[status]", "[status]\nrecent_requests = false"}
		lb.reload(route)
		www.wantErrors(control.FailureQuery{Status: 500}, "www /app/private-path 500, lb:turned, www:")
		lb.edits = nil
		lb.reload(route)
		lb.wantErrors(control.FailureQuery{Status: 404}, "lb:, www:")
	})
}

func TestErrorsWithoutKeysShowsOnlyThisHost(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.noKeys = true
		all := c.addAgents("clients = true\n", "lb1", "lb2")
		for _, h := range all {
			h.get("/missing")
		}
		all[0].wantErrors(control.FailureQuery{}, "lb1 /missing 404, lb1:, lb2:keys")
	})
}
