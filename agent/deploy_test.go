package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/term"
)

func startSoleMember(t *testing.T, app http.HandlerFunc) *fixture {
	server := httptest.NewServer(app)
	t.Cleanup(server.Close)
	return startAgent(t, fmt.Sprintf("{head}[gossip]\ninterval = \"100ms\"\n[[serve]]\nfarm = \"web\"\norigin = %q\n"+
		"[[route]]\npath = \"/\"\nfarm = \"web\"\n", server.URL), Options{})
}

func TestDeployFailsRestartsAndRepairs(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	f := startSoleMember(t, func(http.ResponseWriter, *http.Request) {})
	mustEnd := func(d control.Deployment, result error, want string) {
		t.Helper()
		d.Run = func(context.Context) error {
			if err := f.Undrain(); err == nil {
				t.Error("undrain succeeded while the program was running")
			}
			return result
		}
		if err := f.client().Deploy(t.Context(), d); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	restart := func() status.View {
		f.stop()
		if err := errors.Join(f.waitForExit(), f.open(Options{})); err != nil {
			t.Fatal(err)
		}
		<-f.done
		f.run()
		f.waitForSnapshot()
		return f.View()
	}
	mustEnd(control.Deployment{Version: "two words"}, nil, "invalid version")
	mustEnd(control.Deployment{}, nil, "only member of farm web")
	mustEnd(control.Deployment{Force: true, Version: "v1"}, errors.New("exit status 3"), "exit status 3")
	v := restart()
	standsIn := slices.ContainsFunc(v.Findings, func(f finding.Finding) bool {
		return f.Kind == finding.Deployment.Name && strings.Contains(f.Text, "in service only because no other member is")
	})
	if r := v.Rows[0]; r.State != status.Up || r.Labels != nil || !standsIn {
		t.Errorf("after a failure: %+v, %v", r, v.Findings)
	}
	mustEnd(control.Deployment{Version: "v2"}, nil, "<nil>")
	if !slices.ContainsFunc(f.View().Events, func(e status.Event) bool { return e.State == "deploy" }) {
		t.Error("the deployment left no event")
	}
	var table strings.Builder
	v = restart()
	_ = term.WriteTable(v, &table, 80)
	if v.Rows[0].State != status.Up || !strings.Contains(table.String(), " v2 ") {
		t.Errorf("after the repair:\n%s", &table)
	}
}

func TestDeployWaitsForRequestsAndKeepsAManualDrain(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	f := startSoleMember(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/download" {
			close(arrived)
			<-release
		}
	})
	go func() { _, _, _ = get(f.url + "/download") }()
	<-arrived
	if err := f.Drain(); err != nil {
		t.Error(err)
	}
	var runs atomic.Int32
	d := control.Deployment{DrainTimeout: 300 * time.Millisecond, Run: func(context.Context) error { runs.Add(1); return nil }}
	if err := f.client().Deploy(t.Context(), d); !strings.Contains(fmt.Sprint(err), "in flight") || runs.Load() != 0 {
		t.Errorf("with a request in flight: %d runs, %v", runs.Load(), err)
	}
	close(release)
	d.DrainTimeout = 0
	if err := f.client().Deploy(t.Context(), d); err != nil || runs.Load() != 1 || f.State() != node.Draining {
		t.Errorf("%d runs, state %v, %v", runs.Load(), f.State(), err)
	}
}

func TestForgetRemovesANodeKnownOnlyFromDisk(t *testing.T) {
	t.Parallel()
	f := startSoleMember(t, func(http.ResponseWriter, *http.Request) {})
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Fatal(err)
	}
	roster := fmt.Sprintf(`[{"id":%q,"name":"www9","addr":"10.0.0.9:80"}]`, node.NewID())
	path := filepath.Join(f.state.Path(), deploy.RosterFile)
	if err := errors.Join(os.WriteFile(path, []byte(roster), 0o600), f.open(Options{})); err != nil {
		t.Fatal(err)
	}
	<-f.done
	f.run()
	f.waitForSnapshot()
	if report, err := f.client().Forget(t.Context(), "www9", "root"); !strings.Contains(report, "forgot www9") {
		t.Errorf("got %q, %v", report, err)
	}
}
