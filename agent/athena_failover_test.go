//go:build linux

package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// athenaLab runs one of the example setups ("deployment models") from mod_athena's
// documentation on lab hosts. It uses the files in contrib/examples/athena.
type athenaLab struct {
	*lab.Lab
	t        *testing.T
	dir      string // links to the examples and the binary, and the agents' files
	programs string // PATH that includes the binary
	apiURL   string // URL of the Athena API
	clients  map[*lab.Host]*http.Client
}

// newAthenaLab creates a lab with the given number of hosts. The number must match the addresses
// that the example's files use.
func newAthenaLab(t *testing.T, hosts int, needs ...string) *athenaLab {
	t.Helper()
	lab.Need(t, append(needs, "root", "ip", "nft", "curl")...)
	program := agenttest.BuildAgent(t) // build before taking the lock, since it can be slow
	m := &athenaLab{
		Lab: lab.New(t, hosts), t: t, dir: sharedTempDir(t), apiURL: "http://10.58.4.1:4446/athena", clients: map[*lab.Host]*http.Client{},
	}
	for _, h := range m.Hosts() {
		m.clients[h] = h.HTTPClient(t)
	}
	if err := os.Symlink(program, filepath.Join(m.dir, "backhand")); err != nil {
		t.Fatal(err)
	}
	m.programs = m.dir + ":" + os.Getenv("PATH")
	for _, name := range []string{"push.sh", "job.sh"} {
		m.writeFile(name, readAthenaExample(t, name))
	}
	_, commands, _ := strings.Cut(readAthenaExample(t, "README.md"), "cd /etc/backhand\n")
	commands, _, _ = strings.Cut(commands, "export ")
	// Apache reads a copy, and so do the tests' own curl commands.
	m.mustRunShell(m.Hosts()[0], commands+"install -m 644 curlrc .curlrc")
	return m
}

// sharedTempDir returns a temporary directory that Apache and nginx can read and write. They run as
// other users, which cannot enter t.TempDir.
func sharedTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "backhand-model-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	return dir
}

// readAthenaExample returns the text of a file in contrib/examples/athena. oldnew holds pairs of
// old and new strings to replace in the text.
func readAthenaExample(t *testing.T, name string, oldnew ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../contrib/examples/athena", name))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(oldnew); i += 2 {
		if !bytes.Contains(text, []byte(oldnew[i])) {
			t.Fatalf("%s does not contain %q", name, oldnew[i])
		}
	}
	return strings.NewReplacer(oldnew...).Replace(string(text))
}

func (m *athenaLab) writeFile(name, text string) string {
	m.t.Helper()
	path := filepath.Join(m.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		m.t.Fatal(err)
	}
	return path
}

// startExample validates an example, adds a state directory to it and starts an agent with it.
func (m *athenaLab) startExample(h *lab.Host, name string, oldnew ...string) *lab.Process {
	m.t.Helper()
	text := readAthenaExample(m.t, name, oldnew...) + fmt.Sprintf("\n[node]\nname = %q\nstate_dir = %q\n", h.Name, filepath.Join(m.dir, h.Name))
	file := m.writeFile(h.Name+".toml", strings.ReplaceAll(text, "/etc/backhand", m.dir))
	if out := m.mustRunShell(h, "backhand check "+file); strings.Contains(out, "warning") {
		m.t.Errorf("%s: %s", name, out)
	}
	p := h.Start(m.t, filepath.Join(m.dir, "backhand"), "run", "--config", file)
	ctx, cancel := context.WithTimeout(m.t.Context(), 10*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, "running"); err != nil {
		m.t.Fatal(err)
	}
	return p
}

// runShell runs a shell command on a host. Each element of env has the form NAME=value.
func (m *athenaLab) runShell(h *lab.Host, line string, env ...string) (out string, code int) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	cmd := h.Command(ctx, "sh", "-c", line)
	cmd.Dir = m.dir
	cmd.Env = append(os.Environ(), "PATH="+m.programs, "BACKHAND_TOKEN_FILE=token", "CURL_HOME="+m.dir)
	cmd.Env = append(cmd.Env, env...)
	text, err := cmd.CombinedOutput()
	if _, ended := errors.AsType[*exec.ExitError](err); err != nil && !ended {
		m.t.Fatalf("%s: %v", line, err)
	}
	return string(text), cmd.ProcessState.ExitCode()
}

// mustRunShell runs a shell command on a host, and fails the test if the command fails.
func (m *athenaLab) mustRunShell(h *lab.Host, line string, env ...string) string {
	m.t.Helper()
	out, code := m.runShell(h, line, env...)
	if code != 0 || strings.HasPrefix(out, "error:") {
		m.t.Fatalf("%s, at %s: exit code %d:\n%s", line, h.Name, code, out)
	}
	return out
}

// callAPI calls the Athena API with curl from a host and returns the response.
func (m *athenaLab) callAPI(h *lab.Host, path string) string {
	m.t.Helper()
	return m.mustRunShell(h, "curl -gsS --fail-with-body '"+m.apiURL+path+"'")
}

// In the documentation of the examples, the arrow string separates a command from its expected
// output. Semicolons in that output stand for line breaks.
const outputSeparator = "# -> "

// runDocCommands runs the commands from one of the examples' documentation pages on a host. Each
// command must succeed. If the documentation shows a command's output, the real output must match
// within a few seconds.
func (m *athenaLab) runDocCommands(h *lab.Host, name string) {
	m.t.Helper()
	_, rest, code := strings.Cut(readAthenaExample(m.t, name), "\n```sh\n")
	lines, _, end := strings.Cut(rest, "```\n")
	if !code || !end || !strings.Contains(lines, outputSeparator) {
		m.t.Fatalf("%s has no commands or no expected output", name)
	}
	for line := range strings.Lines(lines) {
		command, want, answers := strings.Cut(strings.TrimSuffix(line, "\n"), outputSeparator)
		if !answers {
			m.t.Logf("%s\n%s", command, m.mustRunShell(h, command, "BACKHAND_ENGINE="+m.apiURL, "CURL_HOME=/", "BACKHAND_CURL=curlrc"))
			continue
		}
		m.eventually(func() error {
			out, code := m.runShell(h, command, "BACKHAND_ENGINE="+m.apiURL, "CURL_HOME=/", "BACKHAND_CURL=curlrc")
			if got := strings.ReplaceAll(strings.TrimSpace(out), "\n", "; "); code != 0 || got != want {
				return fmt.Errorf("%s: %s, at %s: exit code %d: %q, want %q", name, command, h.Name, code, got, want)
			}
			return nil
		})
	}
}

// reply is a web server's response.
type reply struct {
	status int
	header http.Header
	body   string
}

// fetch sends a request from a host. The fields argument holds pairs of header names and values,
// and may include Host.
func (m *athenaLab) fetch(h *lab.Host, method, url string, fields ...string) (r reply) {
	m.t.Helper()
	req, err := http.NewRequestWithContext(m.t.Context(), method, url, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	for i := 0; i < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	req.Host = req.Header.Get("Host")
	res, err := m.clients[h].Do(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		m.t.Fatal(err)
	}
	return reply{res.StatusCode, res.Header, string(body)}
}

// eventually waits until the condition holds, because updates affect balancing after a short delay.
func (m *athenaLab) eventually(holds func() error) {
	m.t.Helper()
	lab.Eventually(m.t, 10*time.Second, holds)
}

// When one of the two agents in the examples model4-*.toml fails, the other must take over. The
// agents communicate only over HTTP, and clients use whichever agent responds.
func TestAthenaModelFourSecondEngineTakesOver(t *testing.T) {
	m := newAthenaLab(t, 4)
	primary, secondary, app01 := m.Host(1), m.Host(2), m.Host(3)
	oftener := []string{`every = "2s"`, `every = "500ms"`}
	p := m.startExample(primary, "model4-primary.toml", oftener...)
	m.startExample(secondary, "model4-secondary.toml", oftener...)
	m.runDocCommands(primary, "model4.md")
	engines := "BACKHAND_ENGINES=" + m.apiURL + " http://10.58.4.2:4446/athena"
	m.mustRunShell(app01, "sh push.sh queue=3", engines, "BACKHAND_NAME=app01")
	m.mustRunShell(app01, "sh push.sh queue=0", engines, "BACKHAND_NAME=app02")
	m.callAPI(app01, "/update/phys?h=app02,state=off,why=disks")
	both := func(want string) {
		t.Helper()
		m.eventually(func() error {
			out, _ := m.runShell(app01, `curl -gsS 'http://10.58.4.2:4446/athena/status/phys?Ef="%h%20%{state}%20%{updates}%20%{queue}"'`)
			if out != want {
				return fmt.Errorf("the secondary has %q, want %q", out, want)
			}
			return nil
		})
	}
	both("app01 on in 3\napp02 off in 0\n")

	_ = p.Signal(os.Kill)
	<-p.Done()
	m.mustRunShell(app01, "sh push.sh queue=5 2>/dev/null", engines, "BACKHAND_NAME=app01")
	both("app01 on in 5\napp02 off in 0\n")
	m.eventually(func() error {
		out, _ := m.runShell(primary, "sh job.sh jobs make-report 2>/dev/null", engines, "BACKHAND_RUN=echo")
		if out != "app01 make-report\n" {
			return fmt.Errorf("the job printed %q, want app01 make-report", out)
		}
		return nil
	})
	m.mustRunShell(app01, `curl -gsS 'http://10.58.4.2:4446/athena/update/phys?h=app02,state=on'`)

	m.startExample(primary, "model4-primary.toml", oftener...) // app02 is off in its saved state
	// Push the statistics of app02 again, now that the primary agent has restarted.
	m.mustRunShell(app01, "sh push.sh queue=2", engines, "BACKHAND_NAME=app02")
	m.eventually(func() error {
		if out := m.callAPI(app01, `/status/phys?Ef="%h%20%{state}%20%{updates}%20%{queue}"`); out != "app01 on in 5\napp02 on in 2\n" {
			return fmt.Errorf("the restarted primary has the wrong state: %q", out)
		}
		return nil
	})
	both("app01 on in 5\napp02 on in 2\n")
}
