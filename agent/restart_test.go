//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// activatedAgent holds the configuration and binary of an agent that inherits its listening
// socket, as with systemd socket activation.
type activatedAgent struct {
	t             *testing.T
	program, file string
	addr          string
}

func newActivatedAgent(t *testing.T, addr string) *activatedAgent {
	t.Helper()
	o, dir := startOrigin(t, "o1"), t.TempDir()
	a := &activatedAgent{t: t, program: agenttest.BuildAgent(t), file: filepath.Join(dir, "backhand.toml"), addr: addr}
	text := fmt.Sprintf("cluster = \"test\"\n[node]\naddress = %q\nstate_dir = %q\n[[listen]]\naddress = %[1]q\n"+
		"[[serve]]\nfarm = \"web\"\norigin = %[3]q\n", addr, filepath.Join(dir, "state"), o.URL)
	if err := os.WriteFile(a.file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return a
}

// stop stops an agent as a service manager does, and waits for it to exit.
func (a *activatedAgent) stop(p *lab.Process) {
	a.t.Helper()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		a.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(a.t.Context(), 20*time.Second)
	defer cancel()
	if err := p.Wait(ctx); err != nil {
		a.t.Fatalf("the agent exited with %v:\n%s", err, p.Output())
	}
}

// loadGenerator is a set of clients that send requests continuously.
type loadGenerator struct {
	served atomic.Int64
	failed chan error
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

// startLoad starts clients that send requests continuously. Half of them reuse their connections,
// and half open a new one for each request.
func startLoad(t *testing.T, addr string) *loadGenerator {
	ctx, stop := context.WithCancel(t.Context())
	l := &loadGenerator{failed: make(chan error, 100), stop: stop}
	for i := range 8 {
		l.wg.Go(func() {
			tr := &http.Transport{DisableKeepAlives: i%2 == 0}
			defer tr.CloseIdleConnections()
			client := http.Client{Transport: tr, Timeout: 20 * time.Second}
			for ctx.Err() == nil {
				if err := l.send(ctx, &client, "http://"+addr+"/"); err != nil && ctx.Err() == nil {
					select {
					case l.failed <- fmt.Errorf("client %d: %w", i, err):
					default:
					}
				}
			}
		})
	}
	return l
}

func (l *loadGenerator) send(ctx context.Context, client *http.Client, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && (res.StatusCode != http.StatusOK || string(body) != "o1 127.0.0.1") {
		err = fmt.Errorf("%s %q", res.Status, body)
	}
	if err == nil {
		l.served.Add(1)
	}
	return err
}

// waitForRequests waits until n additional requests have been served.
func (l *loadGenerator) waitForRequests(t *testing.T, n int64) {
	t.Helper()
	want := l.served.Load() + n
	lab.Eventually(t, 15*time.Second, func() error {
		select {
		case err := <-l.failed:
			t.Errorf("a request was lost: %v", err)
		default:
		}
		if got := l.served.Load(); got < want {
			return fmt.Errorf("%d requests were served, want %d", got, want)
		}
		return nil
	})
}

// finish stops the clients and reports lost requests.
func (l *loadGenerator) finish(t *testing.T) {
	t.Helper()
	l.stop()
	l.wg.Wait()
	close(l.failed)
	for err := range l.failed {
		t.Errorf("a request was lost: %v", err)
	}
}

// No request may be lost during a restart if the service manager holds the listening socket. The
// test holds it as systemd would, so clients wait while no agent is running.
func TestRestartUnderActivationLosesNothing(t *testing.T) {
	lab.Long(t)
	ln := listenOn(t, "tcp", "127.0.0.1:0").(*net.TCPListener)
	a := newActivatedAgent(t, ln.Addr().String())
	socket, err := ln.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	launch := func() *lab.Process {
		// LISTEN_PID must be the agent's PID, which only the shell that execs it knows.
		cmd := exec.Command("sh", "-c", `LISTEN_PID=$$ exec "$0" "$@"`, a.program, "run", "--config", a.file)
		cmd.Env = append(os.Environ(), "LISTEN_FDS=1", "LISTEN_FDNAMES=http")
		cmd.ExtraFiles = []*os.File{socket}
		return lab.Start(t, cmd)
	}
	l := startLoad(t, a.addr) // start before the agent, so that the first requests wait for it
	p := launch()
	l.waitForRequests(t, 200)
	for range 3 {
		a.stop(p)
		if text := p.Output(); !strings.Contains(text, `socket="passed by systemd"`) {
			t.Fatalf("the agent did not use the inherited socket:\n%s", text)
		}
		p = launch()
		l.waitForRequests(t, 200)
	}
	l.finish(t)
	t.Logf("%d requests over three restarts", l.served.Load())
}

// systemd-socket-activate listens and execs the agent when the first client connects. The socket
// closes when the agent exits, so each start has its own waiting clients.
func TestStartBySystemdSocketActivate(t *testing.T) {
	lab.Need(t, "systemd-socket-activate")
	a := newActivatedAgent(t, freePort(t))
	for range 3 {
		p := lab.Start(t, exec.Command("systemd-socket-activate", "-l", a.addr, a.program, "run", "--config", a.file))
		lab.Eventually(t, 10*time.Second, func() error { return checkListening(a.addr) })
		l := startLoad(t, a.addr)
		l.waitForRequests(t, 200)
		l.finish(t)
		a.stop(p)
		if text := p.Output(); !strings.Contains(text, `socket="passed by systemd"`) {
			t.Fatalf("the agent did not use the inherited socket:\n%s", text)
		}
	}
}

// checkListening returns an error unless a socket listens on the address. It does not connect,
// because that would count as the first client.
func checkListening(addr string) error {
	_, port, _ := net.SplitHostPort(addr)
	var n int
	if _, err := fmt.Sscan(port, &n); err != nil {
		return err
	}
	text, err := os.ReadFile("/proc/net/tcp")
	if err == nil && !strings.Contains(string(text), fmt.Sprintf(":%04X 00000000:0000 0A", n)) {
		err = errors.New("nothing listens on " + addr)
	}
	return err
}

func TestSystemdUnits(t *testing.T) {
	lab.Need(t, "systemd-analyze")
	dir := t.TempDir()
	var files []string
	for _, name := range []string{"backhand.service", "backhand.socket"} {
		text, err := os.ReadFile(filepath.Join("..", "contrib", "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		unit := strings.ReplaceAll(string(text), "/usr/local/bin/backhand", agenttest.BuildAgent(t))
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(unit), 0o600); err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	out, err := exec.Command("systemd-analyze", append([]string{"verify", "--man=no"}, files...)...).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze failed: %v:\n%s", err, out)
	}
}
