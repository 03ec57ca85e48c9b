package agent

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// fixture is an agent that runs in the test process on loopback, with a real configuration file.
type fixture struct {
	*Agent
	t    *testing.T
	file string
	dir  string
	url  string // of the first listener, without a trailing slash
	log  *componenttest.Buffer
	stop context.CancelFunc
	done chan error
}

// startAgent runs an agent with the given configuration until the test ends. {head} in the text is
// replaced by the common settings.
func startAgent(t *testing.T, text string, opt Options) *fixture {
	t.Helper()
	f := prepareAgent(t, text)
	if err := f.open(opt); err != nil {
		t.Fatal(err)
	}
	f.run()
	return f
}

// prepareAgent writes an agent's configuration file without starting the agent.
func prepareAgent(t *testing.T, text string) *fixture {
	f := &fixture{t: t, dir: filepath.Join(t.TempDir(), "www1"), log: &componenttest.Buffer{}, done: make(chan error, 1)}
	f.file = filepath.Join(filepath.Dir(f.dir), "backhand.toml")
	addr := freePort(t)
	f.url = "http://" + addr
	f.writeConfig(text)
	return f
}

// writeConfig replaces the configuration file. {listen} is replaced by the agent's address, {head}
// by the common settings, and {multicast} by the test's multicast group.
func (f *fixture) writeConfig(text string) {
	f.t.Helper()
	addr := strings.TrimPrefix(f.url, "http://")
	text = strings.NewReplacer(
		"{head}", fmt.Sprintf("cluster = \"test\"\n[node]\nname = \"www1\"\naddress = %q\nstate_dir = %q\n[[listen]]\naddress = %q\n", addr, f.dir, addr),
		"{listen}", addr,
		"{multicast}", multicastGroup(f.t),
	).Replace(text)
	if err := os.WriteFile(f.file, []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) open(opt Options) (err error) {
	opt.Log = slog.New(slog.NewTextHandler(f.log, nil))
	opt.Load = func() (*config.Config, error) {
		return config.Load(f.file, candidacy.Builtin(), config.ForRun(), config.Lenient())
	}
	cfg, err := opt.Load()
	if err != nil {
		return err
	}
	f.Agent, err = New(cfg, opt)
	return err
}

func (f *fixture) run() {
	ctx, cancel := context.WithCancel(f.t.Context())
	f.stop = cancel
	go func() { f.done <- f.Run(ctx) }()
	f.t.Cleanup(func() {
		cancel()
		if err := f.waitForExit(); err != nil {
			f.t.Errorf("the agent exited with %v", err)
		}
	})
	f.eventually(func() error {
		_, err := f.client().View(f.t.Context())
		return err
	})
}

// waitForExit waits for the agent to exit. It can be called more than once.
func (f *fixture) waitForExit() error {
	select {
	case err := <-f.done:
		f.done <- err
		return err
	case <-time.After(20 * time.Second):
		return fmt.Errorf("the agent does not exit; log:\n%s", f.logText())
	}
}

func (f *fixture) stopAndWait() {
	f.t.Helper()
	f.stop()
	if f.waitForExit() != nil {
		f.t.Fatal(f.waitForExit())
	}
}

// startAgain starts a new agent with the file and state directory of a stopped one.
func (f *fixture) startAgain() *fixture {
	f.t.Helper()
	again := prepareAgent(f.t, "")
	again.file, again.dir, again.url = f.file, f.dir, f.url
	if err := again.open(Options{}); err != nil {
		f.t.Fatal(err)
	}
	again.run()
	return again
}

func (f *fixture) client() *control.Client { return control.NewClient(f.dir) }

// findingsExceptPauses returns the agent's findings. A busy machine can pause any test.
func (f *fixture) findingsExceptPauses() []finding.Finding {
	return slices.DeleteFunc(f.View().Findings, func(x finding.Finding) bool { return x.Kind == finding.Paused.Name })
}

func (f *fixture) eventually(holds func() error) {
	f.t.Helper()
	lab.Eventually(f.t, 10*time.Second, holds)
}

// get sends a GET request to the agent and returns the status and body.
func (f *fixture) get(path string) (int, string) {
	f.t.Helper()
	status, body, err := get(f.url + path)
	if err != nil {
		f.t.Fatal(err)
	}
	return status, body
}

func get(url string) (int, string, error) {
	client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, string(body), err
}

// logText returns the agent's log so far.
func (f *fixture) logText() string { return f.log.String() }

// freePort returns a loopback address whose port is currently free.
func freePort(t *testing.T) string { return freeUDP(t).String() }

func TestMain(m *testing.M) {
	if os.Getenv("BACKHAND_TEST") != "all" {
		debug.SetGCPercent(400) // the live heap is small, and each test allocates its own agents
	}
	// The first TLS handshake would otherwise read the system's roots. While other tests keep the
	// processor busy, that takes longer than the handshake's timeout.
	if _, err := x509.SystemCertPool(); err != nil {
		fmt.Println("cannot read the system's root certificates:", err)
	}
	lab.MostlyWaiting(m)
}

// startOrigin starts a web server that responds with its name.
func startOrigin(t *testing.T, name string) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s %s", name, r.Header.Get("X-Forwarded-For"))
	}))
	t.Cleanup(s.Close)
	return s
}

func portOfAddr(addr string) string {
	_, p, _ := net.SplitHostPort(addr)
	return p
}

func stateDir(t *testing.T, file string) string {
	t.Helper()
	dir, err := config.StateDir(file)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

type idleSampler struct{}

func (idleSampler) Sample(time.Time) (node.Stats, error) {
	return node.Stats{CPUs: 2, CPUIdle: 1, Use: node.HostUse{Cores: 2}}, nil
}

// reloadBy runs the command reload, and drops its warnings.
func reloadBy(ctx context.Context, c *control.Client, anyway bool) error {
	_, err := c.Reload(ctx, anyway, false)
	return err
}

// forceCommand drains or undrains the client's own host.
func forceCommand(ctx context.Context, c *control.Client, do string) error {
	_, err := c.Command(ctx, control.Command{Do: do, Force: true})
	return err
}

// Drain tells other agents to send no new requests to this node; requests that still arrive are
// served. The state persists across restarts until Undrain. Both return once it is announced.
func (a *Agent) Drain() error { return a.setPersistentState(node.Draining, stateChange{}) }

// Undrain returns a draining node to service.
func (a *Agent) Undrain() error { return a.setPersistentState(node.Up, stateChange{}) }

// ReloadAnyway is like Reload but applies the keys even if they cut this agent off from others.
func (a *Agent) ReloadAnyway() error { return a.reload(true) }

func (idleSampler) Distortion() sampler.Distortion { return sampler.Distortion{} }
