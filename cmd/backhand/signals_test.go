//go:build linux

package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// TestSignals sends a real agent the signals that an operator or a service manager sends.
func TestSignals(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	entered, hang := make(chan struct{}), make(chan struct{})
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hang" {
			close(entered)
			<-hang
		}
		fmt.Fprint(w, "hello")
	}))
	defer origin.Close()
	defer close(hang)

	dir := t.TempDir()
	file, access := filepath.Join(dir, "backhand.toml"), filepath.Join(dir, "access.log")
	url := "http://127.0.0.1:" + freePort(t)
	good := fmt.Sprintf(`cluster = "web"
[node]
state_dir = %q
[[farm]]
name   = "web"
member = [ { name = "o1", url = %q } ]
[[route]]
path = "/"
farm = "web"
[[listen]]
address = %q
[log]
access = %q
`, dir, origin.URL, strings.TrimPrefix(url, "http://"), access)
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(good)
	// Here "backhand" is the test binary itself; see TestMain.
	p := lab.Start(t, exec.Command("backhand", "run", "--config", file))
	says := func(what string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := p.WaitFor(ctx, what); err != nil {
			t.Fatalf("%v; output:\n%s", err, p.Output())
		}
	}
	signal := func(s os.Signal) {
		t.Helper()
		if err := p.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	get := func(path string) string {
		res, err := http.Get(url + path)
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close()
		return res.Status
	}
	has := func(file, line string) func() error {
		return func() error {
			text, err := os.ReadFile(file)
			if err == nil && !strings.Contains(string(text), line) {
				err = fmt.Errorf("%s lacks %q; it has %q", file, line, text)
			}
			return err
		}
	}
	// Send a signal while the agent is still starting, as certbot or logrotate may do at boot. The
	// ID file appears at a suitable moment, before the agent measures its CPU speed.
	for end := time.Now().Add(10 * time.Second); has(filepath.Join(dir, "id"), "")() != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no ID was written; output:\n%s", p.Output())
		}
	}
	signal(syscall.SIGHUP)
	says("msg=reloaded")

	if got := get("/before"); got != "200 OK" {
		t.Fatalf("got %s", got)
	}
	lab.Eventually(t, 5*time.Second, has(access, `"GET /before HTTP/1.1" 200 5 "-" "Go-http-client/1.1" o1 1`))
	if err := os.Rename(access, access+".1"); err != nil {
		t.Fatal(err)
	}
	signal(syscall.SIGUSR1)
	lab.Eventually(t, 5*time.Second, func() error { _, err := os.Stat(access); return err })
	get("/after")
	lab.Eventually(t, 5*time.Second, has(access, "GET /after "))

	write(good + "[[route]]\npath = \"nowhere\"\n")
	signal(syscall.SIGHUP)
	says("reload failed; keeping the old configuration")
	if got := get("/"); got != "200 OK" {
		t.Errorf("after a failed reload: got %s, want 200 OK", got)
	}
	write(good)
	signal(syscall.SIGHUP)
	lab.Eventually(t, 10*time.Second, func() error {
		if strings.Count(p.Output(), "msg=reloaded") != 2 {
			return fmt.Errorf("no second reload in:\n%s", p.Output())
		}
		return nil
	})

	go get("/hang")
	<-entered
	signal(syscall.SIGTERM)
	says(`shutting down" requests=1`)
	select {
	case <-p.Done():
		t.Fatal("the agent exited with a request in flight")
	default:
	}
	signal(syscall.SIGTERM)
	select {
	case <-p.Done():
	case <-time.After(10 * time.Second):
		t.Error("a second signal does not stop the agent at once")
	}
}

// The agent must keep running if the process that reads its log from a pipe exits.
func TestAgentOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), "127.0.0.1:"+freePort(t)
	file := filepath.Join(dir, "backhand.toml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "cluster = \"web\"\n[node]\nstate_dir = %q\n[[listen]]\naddress = %q\n", dir, addr), 0o600); err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	_ = r.Close()
	cmd := exec.CommandContext(t.Context(), "backhand", "run", "--config", file)
	cmd.Stderr = w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, 30*time.Second, func() error {
		_, err := http.Head("http://" + addr + "/backhand/ready")
		return err
	})
	_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports any failure
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
