package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/rollout"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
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
	deploy := func(d Deployment, result error, want string) {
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
	deploy(Deployment{Version: "two words"}, nil, "invalid version")
	deploy(Deployment{}, nil, "only member of farm web")
	deploy(Deployment{Force: true, Version: "v1"}, errors.New("exit status 3"), "exit status 3")
	v := restart()
	if r := v.Rows[0]; r.State != status.Draining || r.Labels != nil || !strings.Contains(r.Why, "deploy v1: failed") ||
		!slices.ContainsFunc(v.Findings, func(f status.Finding) bool { return f.Kind == findingDeployment }) {
		t.Errorf("after a failure: %+v, %v", r, v.Findings)
	}
	deploy(Deployment{Version: "v2"}, nil, "<nil>")
	if !slices.ContainsFunc(f.metrics.History().Events(time.Now()), func(e status.Event) bool { return e.State == "deploy" }) {
		t.Error("the deployment left no event")
	}
	var table strings.Builder
	v = restart()
	if _ = v.WriteTable(&table, 80); v.Rows[0].State != status.Up || !strings.Contains(table.String(), " v2 ") {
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
	d := Deployment{DrainTimeout: 300 * time.Millisecond, Run: func(context.Context) error { runs.Add(1); return nil }}
	if err := f.client().Deploy(t.Context(), d); !strings.Contains(fmt.Sprint(err), "in flight") || runs.Load() != 0 {
		t.Errorf("with a request in flight: %d runs, %v", runs.Load(), err)
	}
	close(release)
	d.DrainTimeout = 0
	if err := f.client().Deploy(t.Context(), d); err != nil || runs.Load() != 1 || f.State() != node.Draining {
		t.Errorf("%d runs, state %v, %v", runs.Load(), f.State(), err)
	}
}

// During a deployment, a load balancer tells a draining member that it may proceed only after the
// last request to that member has ended. An announce-only member cannot count requests itself.
func TestFinishingIsAcknowledgedAfterTheLastRequest(t *testing.T) {
	now := time.Now()
	nodes := []*node.Node{{
		ID: node.NewID(), State: node.Draining, Direct: true, Heard: now, Interval: time.Second,
		Services:   []node.Service{{Farm: "web"}},
		Deployment: rollout.NewBeat([]rollout.Deployment{{Step: rollout.Finishing, Token: 7}}, false).Encode(),
	}}
	s := node.NewSnapshot(node.Parts{Taken: now, Nodes: nodes, Live: node.NewLiveSet()})
	live := s.Farm("web").Members[0].Live
	live.Start()
	judge := func(_ *node.Node, b rollout.Beat) rollout.Report { return rollout.Report{Token: b.Token} }
	during := replyToTokens(s, nodes, judge, now)[0]
	live.End()
	if after := replyToTokens(s, nodes, judge, now)[0]; during.Acked || !after.Acked || after.Token != 7 {
		t.Errorf("acknowledged %v during the request and %v after it", during, after)
	}
}

func TestForgetRemovesANodeKnownOnlyFromDisk(t *testing.T) {
	t.Parallel()
	f := startSoleMember(t, func(http.ResponseWriter, *http.Request) {})
	d := f.commands.deployer
	d.mu.Lock()
	d.roster = rollout.NewRoster([]rollout.Identity{{ID: node.NewID().String(), Name: "www9", Addr: "10.0.0.9:80"}})
	d.mu.Unlock()
	if report, err := f.client().Forget(t.Context(), "www9", "root"); !strings.Contains(report, "forgot www9") {
		t.Errorf("got %q, %v", report, err)
	}
}
