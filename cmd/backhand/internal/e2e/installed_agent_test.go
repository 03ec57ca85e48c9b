//go:build long

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// installation is a simulated host on loopback. It has an origin, a configuration file, and a
// symlink to the agent's binary that a test can point at another version. Processes that an agent
// starts stay in its process group, and are killed when the test ends.
type installation struct {
	t               *testing.T
	name            string
	dir, state      string
	program, file   string
	addr, url       string
	origin          *httptest.Server
	entered, finish chan struct{} // for requests to /download and /slow
}

// install creates a host whose configuration is the common settings followed by the given text.
func install(t *testing.T, name, text string) *installation {
	t.Helper()
	dir, err := os.MkdirTemp("", "backhand") // short, because Unix socket paths contain it
	if err != nil {
		t.Fatal(err)
	}
	h := &installation{
		t: t, name: name, dir: dir, state: filepath.Join(dir, "state"), program: filepath.Join(dir, "backhand"),
		file: filepath.Join(dir, "backhand.toml"), addr: reserveAddress(), entered: make(chan struct{}, 1024), finish: make(chan struct{}),
	}
	h.url, h.origin = "http://"+h.addr, httptest.NewServer(h)
	t.Cleanup(func() {
		text := h.logText()
		if t.Failed() {
			t.Logf("%s has logged:\n%s", name, text[max(0, len(text)-6000):])
		}
		h.origin.Close()
		_ = os.RemoveAll(dir)
	})
	h.linkBinary(agenttest.BuildAgent(t))
	h.writeConfig(text)
	return h
}

// reserveAddress returns a loopback address that stays free while an agent is down. It has a unique
// IP address and a port outside the ephemeral range.
func reserveAddress() string {
	return fmt.Sprintf("127.%d.%d.%d:%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254), 10000+rand.IntN(10000))
}

var largePage = make([]byte, 60<<10)

// ServeHTTP implements the origin. /download pauses in the middle of its body, and /slow before its
// headers. /page is large and takes a moment.
func (h *installation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	if r.URL.Path == "/download" {
		fmt.Fprint(w, "from ")
		_ = http.NewResponseController(w).Flush()
	}
	if r.URL.Path == "/download" || r.URL.Path == "/slow" {
		h.entered <- struct{}{}
		select {
		case <-h.finish:
		case <-r.Context().Done():
		}
	}
	if strings.HasSuffix(r.URL.Path, ".html") {
		w.Header().Set("Cache-Control", "public") // which allows a copy
		w.Header().Set("Content-Type", "text/html")
	}
	if r.URL.Path == "/page" {
		w.Header().Set("Content-Length", strconv.Itoa(len(largePage)+len(h.name)))
		_, _ = w.Write(largePage)
		time.Sleep(30 * time.Millisecond)
	}
	fmt.Fprint(w, h.name)
}

func (h *installation) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// writeConfig replaces the configuration file. {host} is replaced by the host's IP address, and
// {dir} by its directory.
func (h *installation) writeConfig(text string) {
	h.t.Helper()
	host, _, _ := net.SplitHostPort(h.addr)
	head := fmt.Sprintf("cluster = \"installed\"\n[node]\nname = %q\naddress = %q\nstate_dir = %q\n[[serve]]\nfarm = \"web\"\norigin = %q\n"+
		"queue = \"1m\"\n[[listen]]\naddress = %[2]q\n", h.name, h.addr, h.state, h.origin.URL)
	h.must(os.WriteFile(h.file, []byte(head+strings.NewReplacer("{host}", host, "{dir}", h.dir).Replace(text)), 0o600))
}

// linkBinary points the host's symlink at another binary, as installing a new version would.
func (h *installation) linkBinary(program string) {
	h.t.Helper()
	h.must(os.Symlink(program, h.program+".new"))
	h.must(os.Rename(h.program+".new", h.program))
}

// launch starts the agent from a shell that first runs the given commands. The agent inherits the
// given files. The returned function signals all of the agent's processes, and waits for the
// original process to exit.
func (h *installation) launch(before string, files ...*os.File) (stop func(syscall.Signal)) {
	h.t.Helper()
	cmd := exec.Command("sh", "-ec", before+"\n"+`exec "$0" run --config "$1" >>"$2/log" 2>&1`, h.program, h.file, h.dir)
	cmd.ExtraFiles, cmd.SysProcAttr = files, &syscall.SysProcAttr{Setpgid: true}
	h.must(cmd.Start())
	stop = func(s syscall.Signal) {
		if cmd.ProcessState == nil { // the PID cannot be reused until the process is waited for
			_ = syscall.Kill(-cmd.Process.Pid, s)
			_ = cmd.Wait()
		}
	}
	h.t.Cleanup(func() { stop(syscall.SIGKILL) })
	return stop
}

// start launches the agent and waits until it is running. The returned function stops the agent
// with a signal.
func (h *installation) start(before string, files ...*os.File) (stop func(syscall.Signal)) {
	h.t.Helper()
	starts := strings.Count(h.logText(), "msg=running")
	stop = h.launch(before, files...)
	h.waitUntil("it runs", func() bool { return strings.Count(h.logText(), "msg=running") > starts })
	return stop
}

func (h *installation) waitUntil(what string, holds func() bool) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, func() error {
		if !holds() {
			return fmt.Errorf("%s: waiting until %s", h.name, what)
		}
		return nil
	})
}

func (h *installation) logText() string {
	text, _ := os.ReadFile(filepath.Join(h.dir, "log"))
	return string(text)
}

// pid returns the PID of the current agent process.
func (h *installation) pid() int {
	h.t.Helper()
	text, err := os.ReadFile(filepath.Join(h.state, "lock"))
	h.must(err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	h.must(err)
	return pid
}

// procStatusField returns a field of a process's status, such as "State", or "" if the process is
// gone.
func procStatusField(pid int, key string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "\n"+key+":")
	line, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(line)
}

func hasEnded(pid int) bool {
	state := procStatusField(pid, "State")
	return state == "" || (state[0] == 'Z' && procStatusField(pid, "Threads") == "1")
}

// command runs a command for this agent and returns its exit code and output.
func (h *installation) command(args ...string) (int, string) {
	code, out, errs := runBackhand(h.t, slices.Concat(args, []string{"--state-dir", h.state})...)
	return code, out + errs
}

// mustRun runs a backhand command for this agent and returns its output. The test fails if
// the command fails.
func (h *installation) mustRun(args ...string) string {
	h.t.Helper()
	code, out := h.command(args...)
	if code != exitOK {
		h.t.Fatalf("%s: %v exited with %d: %s", h.name, args, code, out)
	}
	return out
}

func (h *installation) upgrade() (done control.Upgraded) {
	h.t.Helper()
	h.must(json.Unmarshal([]byte(h.mustRun("upgrade", "--json")), &done))
	return done
}

func (h *installation) view() status.View {
	h.t.Helper()
	v, err := control.NewClient(h.state).View(h.t.Context())
	h.must(err)
	return v
}

func (h *installation) hasFinding(kind string) bool {
	h.t.Helper()
	return slices.ContainsFunc(h.view().Findings, func(f finding.Finding) bool { return f.Kind == kind })
}

// waitForPeers waits until the agent sees all the given hosts in the given state.
func (h *installation) waitForPeers(want status.State, others ...*installation) {
	h.t.Helper()
	for _, o := range others {
		h.waitUntil(fmt.Sprint("it sees ", o.name, " ", want), func() bool {
			return slices.ContainsFunc(h.view().Rows, func(r status.Row) bool { return r.Name == o.name && r.State == want })
		})
	}
}

var noKeepAliveClient = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

// bodyOK returns the body of a response, whose status must be 200.
func bodyOK(res *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, body)
	}
	return string(body), err
}

func (h *installation) get(url string) string {
	h.t.Helper()
	body, err := bodyOK(noKeepAliveClient.Get(url))
	h.must(err)
	return body
}

// startPOST sends a POST to h, and returns once the request has reached the origin of the given
// host. The returned channel receives the response later.
func (h *installation) startPOST(path string, at *installation) <-chan string {
	h.t.Helper()
	answer := make(chan string, 1)
	go func() {
		body, err := bodyOK(noKeepAliveClient.Post(h.url+path, "text/plain", nil))
		if err != nil {
			body = err.Error()
		}
		answer <- body
	}()
	select {
	case <-at.entered:
	case got := <-answer:
		h.t.Fatalf("%s returned too early: %s", path, got)
	}
	return answer
}

// postLoad sends a steady stream of POSTs, which are never retried, to each host. One
// client reuses its connection, and another opens a new connection for each request.
type postLoad struct {
	served, failed atomic.Int64
	longest        atomic.Int64 // the longest wait, in ns
	stop           func()
}

func startPostLoad(t *testing.T, hosts ...*installation) *postLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	c := &postLoad{stop: sync.OnceFunc(func() { cancel(); wg.Wait() })}
	t.Cleanup(c.stop)
	for _, h := range hosts {
		for _, client := range []*http.Client{noKeepAliveClient, {Timeout: time.Minute, Transport: &http.Transport{}}} {
			wg.Go(func() {
				defer client.CloseIdleConnections()
				for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
					c.post(t, client, h)
				}
			})
		}
	}
	return c
}

func (c *postLoad) post(t *testing.T, client *http.Client, h *installation) {
	began := time.Now()
	if _, err := bodyOK(client.Post(h.url, "text/plain", strings.NewReader("order"))); err == nil {
		c.served.Add(1)
	} else if c.failed.Add(1) < 5 {
		t.Errorf("%s: a request to %s has failed: %v", time.Now().Format(time.StampMilli), h.name, err)
	}
	for took := int64(time.Since(began)); took > c.longest.Load(); {
		took = c.longest.Swap(took)
	}
}

// waitForProgress waits until 20 more requests have been served.
func (c *postLoad) waitForProgress(h *installation) {
	h.t.Helper()
	want := c.served.Load() + 20
	h.waitUntil("more requests are served", func() bool { return c.served.Load() >= want })
}

func (c *postLoad) String() string {
	return fmt.Sprintf("%d requests, %d failed, the longest took %v", c.served.Load()+c.failed.Load(), c.failed.Load(), time.Duration(c.longest.Load()))
}
