//go:build long && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
	"backhand/status"
)

const (
	deployTimeout = 3 * time.Minute // bounds every wait, and is reached only if the test fails
	deployGrace   = 500 * time.Millisecond
)

// deployCluster is two fronts and four members. The agents of the last front and of
// the last two members are of the previous release. Each member's application is an HTTP handler in
// the test process. It serves the version that is written in a file, and fails while that is empty.
type deployCluster struct {
	*labCluster
	fronts []*lab.Host

	mu       sync.Mutex
	problems []string
	visits   int
}

// deployRoutes holds the fronts' routes, which avoid settings that would hide a failed
// member from the test. The byAge limit is high because a busy machine delays beats.
const deployRoutes = `
[[route]]
path      = "/assets/"
farm      = "web"
chain     = ["byAge 600b", "byRandom"]
retry_404 = true

[[route]]
path  = "/cart"
farm  = "web"
chain = ["bySession", "byAge 600b", "byRandom", "addSession"]

[[route]]
path  = "/"
farm  = "web"
chain = ["byAge 600b", "byRandom"]

[[listen]]
address = ":80"
`

const deployMember = `
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"
check  = "/health"

[[listen]]
address = ":80"
clients = false
`

func startDeployCluster(t *testing.T) *deployCluster {
	lab.Need(t, "root", "ip")
	l := lab.New(t, 7)
	c := &deployCluster{fronts: l.Hosts()[:2], labCluster: &labCluster{
		t: t, lab: l, dir: t.TempDir(), program: agenttest.BuildAgent(t), members: l.Hosts()[2:6],
		visitor: l.Host(7), agents: map[string]*lab.Process{}, files: map[string]string{},
	}}
	keys := filepath.Join(c.dir, "keys")
	c.writeFile(keys, wire.NewKey(1).Line()+"\n")
	c.gossip = fmt.Sprintf("interval = \"250ms\"\nkeys = %q\n", keys)
	current, previous := c.program, agenttest.BuildPrevious(t)
	for i, program := range []string{current, current, previous, previous} {
		c.program = program
		c.startApplication(c.members[i])
		c.start(t, c.members[i], "run", deployMember)
	}
	c.program = previous
	c.start(t, c.fronts[1], "run", deployRoutes)
	c.program = current // also for the commands
	c.start(t, c.fronts[0], "run", deployRoutes)
	for _, h := range l.Hosts()[:6] {
		lab.Eventually(t, deployTimeout, func() error {
			if rows := c.rows(h); len(rows) != 6 || slices.ContainsFunc(rows, func(r status.Row) bool { return r.State != status.Up }) {
				return fmt.Errorf("%s sees %+v", h.Name, rows)
			}
			return nil
		})
	}
	return c
}

func (c *deployCluster) writeFile(name, text string) {
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *deployCluster) versionFile(h *lab.Host) string {
	return filepath.Join(c.dir, h.Name+".version")
}

func (c *deployCluster) readVersion(h *lab.Host) string {
	text, _ := os.ReadFile(c.versionFile(h))
	return string(text)
}

func (c *deployCluster) rows(h *lab.Host) []status.Row {
	v, _ := control.NewClient(filepath.Join(c.dir, h.Name)).View(c.t.Context())
	return v.Rows
}

func (c *deployCluster) report(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

func (c *deployCluster) startApplication(h *lab.Host) {
	c.writeFile(c.versionFile(h), "v0")
	ln, err := h.Listen(c.t.Context(), "tcp", "127.0.0.1:8080")
	if err != nil {
		c.t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		version := c.readVersion(h)
		if r.Method == http.MethodPost {
			time.Sleep(150 * time.Millisecond) // so that requests are always in flight
		}
		asset, isAsset := strings.CutPrefix(r.URL.Path, "/assets/")
		switch {
		case version == "" || version != c.readVersion(h):
			if r.UserAgent() != "backhand-check" { // a retry must not hide it
				c.report("%s got %s %s while it was stopped", h.Name, r.Method, r.URL.Path)
			}
			http.Error(w, "stopped", http.StatusInternalServerError)
		case isAsset && asset != version:
			http.NotFound(w, r)
		default:
			fmt.Fprint(w, version)
		}
	})}
	go func() { _ = server.Serve(ln) }()
	c.t.Cleanup(func() { server.Close() })
}

// startVisitors generates load and watches the fronts until stop is called.
func (c *deployCluster) startVisitors() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	repeat := func(do func()) {
		wg.Go(func() {
			for ctx.Err() == nil {
				do()
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	for i, front := range c.fronts {
		for range 2 {
			// The reader has no session. With one, it would get pages from the last old member until
			// that stops, and no grace period would be left for their assets.
			reader, client := c.visitor.HTTPClient(c.t), c.visitor.HTTPClient(c.t)
			client.Jar, _ = cookiejar.New(nil)
			reader.Timeout, client.Timeout = deployTimeout, deployTimeout
			repeat(func() { c.loadPage(reader, front, c.fronts[1-i]) })
			repeat(func() {
				if _, err := c.fetch(client, http.MethodPost, front, "/cart"); err != nil {
					c.report("%v", err)
				}
			})
		}
		repeat(func() {
			out := slices.DeleteFunc(c.rows(front), func(r status.Row) bool { return r.State != status.Draining })
			if len(out) > 1 {
				c.report("%s sees that %s and %s are out", front.Name, out[0].Name, out[1].Name)
			}
			time.Sleep(100 * time.Millisecond)
		})
	}
	return func() { cancel(); wg.Wait() }
}

// loadPage gets a page from one front and, a little later, its asset from the other.
func (c *deployCluster) loadPage(client *http.Client, first, second *lab.Host) {
	began := time.Now()
	version, err := c.fetch(client, http.MethodGet, first, "/")
	if err == nil {
		time.Sleep(50 * time.Millisecond)
		_, err = c.fetch(client, http.MethodGet, second, "/assets/"+version)
		if errors.Is(err, fs.ErrNotExist) && time.Since(began) > deployGrace {
			return // the machine stalled for longer than old assets are promised
		}
	}
	if err != nil {
		c.report("%v", err)
	}
}

func (c *deployCluster) fetch(client *http.Client, method string, front *lab.Host, path string) (string, error) {
	req, _ := http.NewRequest(method, "http://"+front.Addr.String()+path, nil)
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode == http.StatusNotFound {
		err = fs.ErrNotExist
	}
	if err != nil || res.StatusCode != http.StatusOK {
		return "", errors.Join(fmt.Errorf("%s %s: %s %q", method, path, res.Status, body), err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.visits++
	return string(body), nil
}

// deploy starts "backhand deploy" on a host. The program that it runs stops the application, runs
// the given script, and starts the given version. That program fails if another host is being
// deployed at the same time.
func (c *deployCluster) deploy(h *lab.Host, version, script string, flags ...string) *lab.Process {
	program := fmt.Sprintf("set -e; cd %q; mkdir lock; : >%q; sleep 0.2; %s; printf %s >%[2]q; rmdir lock",
		c.dir, c.versionFile(h), script, version)
	args := []string{"deploy", "-c", c.files[h.Name], "--version", version, "--grace", deployGrace.String()}
	return h.Start(c.t, c.program, slices.Concat(args, flags, []string{"--", "sh", "-c", program})...)
}

func (c *deployCluster) deployAll(hosts []*lab.Host, version, script string, flags ...string) (all []*lab.Process) {
	for _, h := range hosts {
		all = append(all, c.deploy(h, version, script, flags...))
	}
	return all
}

// pauseScript prints "paused" and waits until the test creates the file.
func pauseScript(file string) string {
	return "echo paused; exec >/dev/null 2>&1; for i in $(seq 1800); do [ -e " + file + " ] && break; sleep 0.1; done"
}

func (c *deployCluster) wantOutput(p *lab.Process, text string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), deployTimeout)
	defer cancel()
	if err := p.WaitFor(ctx, text); err != nil {
		c.t.Fatalf("%v: want %q in:\n%s", err, text, p.Output())
	}
}

func (c *deployCluster) wantExit(code int, text string, processes ...*lab.Process) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), deployTimeout)
	defer cancel()
	for _, p := range processes {
		err := p.Wait(ctx)
		if p.ExitCode() != code || !strings.Contains(p.Output(), text) {
			c.t.Fatalf("%v ended with %v, want code %d and %q:\n%s", p, err, code, text, p.Output())
		}
	}
}

// wantVersion checks that all members serve the version, and that all fronts know it.
func (c *deployCluster) wantVersion(version string) {
	c.t.Helper()
	for _, front := range c.fronts {
		for _, r := range c.rows(front) {
			if r.Farm != "" && (r.Labels["version"] != version || !r.Candidate) {
				c.t.Errorf("%s sees %s as %s with %v, want version %s", front.Name, r.Name, r.State, r.Labels, version)
			}
		}
	}
}

func (c *deployCluster) restartAgent(h *lab.Host) {
	c.agents[h.Name].Stop(c.t)
	c.start(c.t, h, "run", deployMember)
}

// TestDeployUnderLoad deploys a site with hashed assets on all hosts at once. No request may fail,
// and no two members may be out at the same time.
func TestDeployUnderLoad(t *testing.T) {
	c := startDeployCluster(t)
	stop := c.startVisitors()
	defer func() {
		stop()
		t.Logf("%d requests succeeded", c.visits)
		if len(c.problems) > 0 || c.visits == 0 {
			t.Errorf("%d problems:\n%s", len(c.problems), strings.Join(c.problems[:min(len(c.problems), 10)], "\n"))
		}
	}()
	for _, stage := range []struct {
		name string
		run  func()
	}{
		{"restarts and upgrades", c.deployWithRestarts},
		{"killed commands", c.deployWithKills},
		{"broken version", c.deployBrokenVersion},
	} {
		t.Log(time.Now().Format(time.TimeOnly), stage.name)
		stage.run()
	}
}

func (c *deployCluster) deployWithRestarts() {
	restarted, upgraded := c.members[0], c.members[1]
	all := append(c.deployAll(c.members[2:], "v1", "true"),
		c.deploy(upgraded, "v1", fmt.Sprintf("%q upgrade -c %q", c.program, c.files[upgraded.Name])),
		c.deploy(restarted, "v1", pauseScript("restarted")))
	c.wantOutput(all[3], "paused\n")
	c.restartAgent(restarted)
	c.writeFile(filepath.Join(c.dir, "restarted"), "")
	c.wantExit(0, "deployed", all...)
	c.wantVersion("v1")
}

func (c *deployCluster) deployWithKills() {
	victim := c.members[0]
	early := c.deploy(victim, "v1", "true", "--grace", "1h")
	c.wantOutput(early, "draining")
	_ = early.Signal(syscall.SIGKILL)
	c.waitForState(victim, status.Up)

	late := c.deploy(victim, "v1", pauseScript("killed"))
	c.wantOutput(late, "paused\n")
	waiting := c.deployAll(c.members[1:], "v1", "true")
	for _, p := range waiting {
		c.wantOutput(p, "waiting for its turn")
	}
	_ = late.Signal(syscall.SIGKILL)
	c.wantExit(1, "failed on "+victim.Name, waiting...)
	undrain := func() *lab.Process {
		return victim.Start(c.t, c.program, "undrain", "--wait", "-c", c.files[victim.Name])
	}
	byName := victim.Start(c.t, c.program, "undrain", victim.Name, "-c", c.files[victim.Name])
	bySet := victim.Start(c.t, c.program, "set", victim.Name, "on", "-c", c.files[victim.Name])
	c.wantExit(1, "is still running as process", undrain(), byName, bySet, c.deploy(victim, "v1", "true"))
	for _, front := range c.fronts {
		lab.Eventually(c.t, deployTimeout, func() error {
			v, _ := control.NewClient(filepath.Join(c.dir, front.Name)).View(c.t.Context())
			if !slices.ContainsFunc(v.Findings, func(f finding.Finding) bool { return f.Kind == "deployment" }) {
				return fmt.Errorf("%s does not report the failure", front.Name)
			}
			return nil
		})
	}
	c.writeFile(filepath.Join(c.dir, "killed"), "") // the orphaned program continues
	var last *lab.Process
	lab.Eventually(c.t, deployTimeout, func() error {
		last = undrain()
		c.wantOutput(last, "\n")
		if out := last.Output(); strings.Contains(out, "is still running as process") {
			return errors.New(out)
		}
		return nil
	})
	c.wantExit(0, "up", last)
	c.waitForState(victim, status.Up)
}

// waitForState waits until the member and the fronts agree on its state.
func (c *deployCluster) waitForState(member *lab.Host, state status.State) {
	c.t.Helper()
	for _, h := range append([]*lab.Host{member}, c.fronts...) {
		lab.Eventually(c.t, deployTimeout, func() error {
			if !slices.ContainsFunc(c.rows(h), func(r status.Row) bool { return r.Name == member.Name && r.State == state }) {
				return fmt.Errorf("%s does not see %s as %s", h.Name, member.Name, state)
			}
			return nil
		})
	}
}

func (c *deployCluster) deployBrokenVersion() {
	all := c.deployAll(c.members, "broken", "rmdir lock; exit 0", "--health-timeout", "1s")
	c.wantExit(1, "", all...)
	i := slices.IndexFunc(c.members, func(h *lab.Host) bool { return c.readVersion(h) == "" })
	if i < 0 {
		c.t.Fatalf("no host ran the program:\n%s", all[0].Output())
	}
	c.wantExit(1, "not healthy after 1s; farm web: GET /health", all[i])
	c.wantExit(1, "failed on "+c.members[i].Name, slices.Delete(all, i, i+1)...)
	c.waitForState(c.members[i], status.Draining)
	c.wantExit(0, "deployed", c.deploy(c.members[i], "v1", "true"))
	c.wantVersion("v1")
}
