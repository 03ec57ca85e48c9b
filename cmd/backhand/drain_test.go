package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const remoteDrainConfig = `cluster = "%[1]s"
[node]
name = "www%[2]d"
address = "%[3]s"
state_dir = "%[4]s/%[2]d"
obey = %[5]s
[gossip]
send = ["239.255.221.20:%[6]s,0"]
accept = ["127.0.0.0/8"]
interval = "500ms"
keys = "%[4]s/keys"
[[serve]]
farm = "web"
origin = "%[7]s"
[[listen]]
address = "%[3]s"
clients = true
%[8]s`

// remoteDrainCluster is a set of agents on loopback that serve one farm.
type remoteDrainCluster struct {
	t                           *testing.T
	routes                      string
	dir, cluster, group, origin string
}

func (s *remoteDrainCluster) start(i int, obey string) (a *agent.Agent, address string, stop func()) {
	address = fmt.Sprintf("127.0.0.%d:%s", 40+i, freePort(s.t))
	file := fmt.Sprintf("%s/%d.toml", s.dir, i)
	must := func(err error) {
		if err != nil {
			s.t.Fatal(err)
		}
	}
	must(os.WriteFile(file, fmt.Appendf(nil, remoteDrainConfig, s.cluster, i, address, s.dir, obey, s.group, s.origin, s.routes), 0o600))
	cfg, err := config.Load(file, candidacy.Builtin(), config.ForRun())
	must(err)
	log, err := os.Create(file + ".log")
	must(err)
	a, err = agent.New(cfg, agent.Options{Log: slog.New(slog.NewTextHandler(log, nil))})
	must(err)
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = a.Run(ctx); log.Close() })
	stop = func() { cancel(); wg.Wait() }
	s.t.Cleanup(stop)
	return a, address, stop
}

// checkCommand runs a command line on a host. It returns an error unless the string "<exit code>
// <output>" matches want.
func (s *remoteDrainCluster) checkCommand(host int, line, want string) error {
	var out strings.Builder
	code := run(s.t.Context(), strings.Fields(fmt.Sprintf("backhand %s --config %s/%d.toml", line, s.dir, host)), &out, &out)
	if got := fmt.Sprint(code, " ", out.String()); !regexp.MustCompile("(?s)^" + want).MatchString(got) {
		return fmt.Errorf("www%d: backhand %s: %q, want %q", host, line, got, want)
	}
	return nil
}

func (s *remoteDrainCluster) wantCommand(host int, line, want string) {
	s.t.Helper()
	if err := s.checkCommand(host, line, want); err != nil {
		s.t.Fatal(err)
	}
}

// waitForStates waits until an agent sees the members in the given states, sorted by name.
func (s *remoteDrainCluster) waitForStates(a *agent.Agent, want ...string) {
	s.t.Helper()
	lab.Eventually(s.t, time.Minute, func() error {
		got := make([]string, len(want))
		if f := a.Snapshot().Farm("web"); f != nil {
			for _, m := range f.Members {
				got[m.Name[3]-'1'] = strings.TrimSpace(fmt.Sprintln(m.Node.State, m.Node.By, m.Node.Why))
			}
		}
		if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
			return fmt.Errorf("the members are %q, want %q", got, want)
		}
		return nil
	})
}

func TestNodesAreDrainedFromAnyHost(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	arrived, finish := make(chan bool, 1), make(chan bool)
	origin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/download" {
			arrived <- true
			<-finish
		}
	}))
	t.Cleanup(origin.Close)
	defer close(finish)
	s := &remoteDrainCluster{t: t, dir: t.TempDir(), cluster: node.NewID().Short(), group: freePort(t), origin: origin.URL}
	if run(t.Context(), []string{"backhand", "keygen", s.dir + "/keys"}, io.Discard, io.Discard) != 0 {
		t.Fatal("keygen failed")
	}
	one, _, _ := s.start(1, `[]`)
	two, _, stopTwo := s.start(2, `["drain"]`)
	three, address, _ := s.start(3, `["drain", "undrain"]`)
	for i, a := range []*agent.Agent{one, two, three} {
		s.waitForStates(a, "up", "up", "up")
		lab.Eventually(t, time.Minute, func() error { return s.checkCommand(i+1, "status", "0 ") })
	}
	by := currentUserName() + "@www1"

	s.wantCommand(2, "drain www1", `1 .*drain www1: the node does not allow this command: set node.obey`)
	s.wantCommand(1, "drain ww3", `1 .*unknown node "ww3" .*did you mean www3`)
	s.wantCommand(1, "set www3 off", `1 .*www3 is a node`)

	go func() {
		if res, err := http.Get("http://" + address + "/download"); err == nil {
			res.Body.Close()
		}
	}()
	<-arrived
	lab.Eventually(t, time.Minute, func() error { // wait for a beat to announce it
		return s.checkCommand(1, "drain www3 --wait --timeout 1300ms", `1 draining: fronts no longer choose www3.*www3 has requests: 1 in flight`)
	})
	finish <- true
	s.wantCommand(1, "drain "+address+" --wait --reason kernel",
		`0 (backhand: warning: requests without a route[^\n]*\n)?draining.*drained: www3 has no requests`)
	s.waitForStates(two, "up", "up", "draining "+by+" kernel")
	lab.Eventually(t, time.Minute, func() error { return s.checkCommand(2, "events", `0 .*www3[^\n]*`+regexp.QuoteMeta(by)) })
	for _, file := range []string{"/1.toml.log", "/3.toml.log"} {
		if log, _ := os.ReadFile(s.dir + file); !strings.Contains(string(log), "by="+by+" reason=kernel") {
			t.Errorf("%s lacks the author and reason:\n%s", file, log)
		}
	}

	s.wantCommand(1, "drain", `0 draining: fronts no longer choose this node\n$`)
	s.wantCommand(1, "drain www2", `1 .*last available member of web: .*--force`)
	s.waitForStates(two, "draining "+by, "up", "draining "+by+" kernel")
	s.wantCommand(1, "set www2 drain --force --reason disk", `0 .*warning: no member of farm web .*www2: drain`)
	s.wantCommand(1, "undrain www2", `1 .*does not allow this command`)
	s.wantCommand(1, "undrain www3", `0 up: fronts can choose www3 again`)

	stopTwo()
	s.wantCommand(1, "drain www2", `1 .*no response from`)
	two, _, _ = s.start(2, `[]`)
	s.waitForStates(two, "draining "+by, "draining "+by+" disk", "up "+by)
	s.wantCommand(3, "drain", `1 .*last available member of web: .*--force`)
	s.wantCommand(3, "drain --force", `0 .*warning: no member of farm web`)
}

func TestSessionsAndPingsDoNotKeepADrainFromEnding(t *testing.T) {
	lab.Long(t)
	defer func(wait time.Duration) { maxSessionWait = wait }(maxSessionWait)
	maxSessionWait = 3 * time.Second
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", "PHPSESSID=1")
		for r.URL.Path == "/events" && pace.Sleep(r.Context(), time.Second) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, ": ping\n\n")
			_ = http.NewResponseController(w).Flush()
		}
	}))
	t.Cleanup(origin.Close)
	s := &remoteDrainCluster{t: t, dir: t.TempDir(), cluster: node.NewID().Short(), group: freePort(t), origin: origin.URL}
	if run(t.Context(), []string{"backhand", "keygen", s.dir + "/keys"}, io.Discard, io.Discard) != 0 {
		t.Fatal("keygen failed")
	}
	s.routes = "[[route]]\npath = '/'\nfarm = 'web'\n[[route]]\npath = '/login'\nchain = ['byAge', 'byHostname www2']\n"
	one, front, _ := s.start(1, `[]`)
	two, _, _ := s.start(2, `["drain"]`)
	s.waitForStates(one, "up", "up")
	s.waitForStates(two, "up", "up")
	jar, _ := cookiejar.New(nil)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	get := func(path string) {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+front+path, nil)
		if res, err := (&http.Client{Jar: jar}).Do(req); err == nil {
			_, _ = io.Copy(io.Discard, res.Body)
			res.Body.Close()
		}
	}
	lab.Eventually(t, time.Minute, func() error {
		get("/login")
		get("/")
		return s.checkCommand(1, "status", "0 .*Cookies that pin clients: PHPSESSID in farm web")
	})
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	clients.Go(func() { get("/events") })
	clients.Go(func() {
		for pace.Sleep(ctx, 20*time.Millisecond) {
			get("/")
		}
	})
	s.wantCommand(1, "drain www2 --wait --timeout 1m", `0 .*www2 has served its sticky sessions for 3s.*drained: www2 has no requests`)
}
