package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

// startOnTerminal starts cmd in the foreground of a new pseudo-terminal, and returns its keyboard.
func startOnTerminal(t *testing.T, cmd *exec.Cmd) *os.File {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { keyboard.Close() })
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	err = errors.Join(err, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return keyboard
}

// prepareDeploy starts a single server, and returns a command that deploys with the given script.
// Its working directory is the agent's state_dir.
func prepareDeploy(ctx context.Context, t *testing.T, script string) *exec.Cmd {
	t.Helper()
	dir, origin := t.TempDir(), httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(origin.Close)
	file := filepath.Join(dir, "backhand.toml")
	text := fmt.Sprintf("cluster = 'test'\n[node]\naddress = %q\nstate_dir = %q\n[[listen]]\naddress = %[1]q\n"+
		"[[serve]]\nfarm = 'web'\norigin = %[3]q\n", "127.0.0.1:"+freePort(t), dir, origin.URL)
	member := exec.CommandContext(ctx, "backhand", "run", "--config", file)
	if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), member.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Wait() })
	lab.Eventually(t, 30*time.Second, func() error {
		_, err := control.NewClient(dir).View(ctx)
		return err
	})
	deploy := exec.CommandContext(ctx, "backhand", "deploy", "--config", file, "--force", "--grace", "0s",
		"--", "sh", "-c", script)
	deploy.Dir = dir
	return deploy
}

// talkativeRelease gets the SIGHUP that a login shell forwards, and fails if its output does.
const talkativeRelease = `set -e; echo started
for i in $(seq 600); do [ -e disconnected ] && break; sleep 0.1; done
kill -HUP $$ $PPID; seq 100000; seq 100000 >&2`

func TestDeploySurvivesTheLossOfItsConnection(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for name, start := range map[string]func(*testing.T, *exec.Cmd) io.ReadCloser{
		"terminal": func(t *testing.T, cmd *exec.Cmd) io.ReadCloser { return startOnTerminal(t, cmd) },
		"pipe": func(t *testing.T, cmd *exec.Cmd) io.ReadCloser {
			output, err := cmd.StdoutPipe()
			cmd.Stderr = cmd.Stdout
			err = errors.Join(err, cmd.Start())
			if err != nil {
				t.Fatal(err)
			}
			return output
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			deploy := prepareDeploy(ctx, t, talkativeRelease)
			connection := start(t, deploy)
			for lines := bufio.NewScanner(connection); lines.Text() != "started"; {
				if !lines.Scan() {
					t.Fatal("the command's output is missing")
				}
			}
			err := errors.Join(connection.Close(), os.WriteFile(filepath.Join(deploy.Dir, "disconnected"), nil, 0o600))
			err = errors.Join(err, deploy.Wait())
			if err != nil {
				t.Error(err)
			}
			lab.Eventually(t, 30*time.Second, func() error { // the state is from the last beat
				if s, err := control.NewClient(deploy.Dir).Command(ctx, control.Command{}); err != nil || s.State != "up" {
					return fmt.Errorf("the host is %q, %v", s.State, err)
				}
				return nil
			})
		})
	}
}

// promptingRelease prompts like read, and like sudo and ssh, and then starts several kinds of
// processes. They ignore the SIGHUP that the end of the terminal's session causes.
const promptingRelease = `trap '' HUP
read user; stty -echo </dev/tty; read password </dev/tty; stty echo </dev/tty
[ "$user $password" = "ann secret" ] || exit 1
(setsid sh -c 'echo $$ >daemon; exec sleep 120' &)
(sh -c 'echo $$ >orphan; exec sleep 120' &)
sh -c 'trap "sleep 0.5 && touch cleaned; exit" TERM; sleep 120 & echo $$ >background; wait' &
env -i PATH="$PATH" sh -c 'echo $$ >foreground; exec sleep 120'
touch continued`

func TestDeployPromptsAndInterruptsChildren(t *testing.T) {
	t.Parallel()
	for _, interrupt := range []string{"SIGTERM", "Ctrl-C"} {
		t.Run(interrupt, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			deploy := prepareDeploy(ctx, t, promptingRelease)
			dir := deploy.Dir
			keyboard := startOnTerminal(t, deploy)
			fmt.Fprint(keyboard, "ann\nsecret\n")
			pids := map[string]int{}
			for _, name := range []string{"daemon", "orphan", "background", "foreground"} {
				lab.Eventually(t, 30*time.Second, func() (err error) {
					text, _ := os.ReadFile(filepath.Join(dir, name))
					pids[name], err = strconv.Atoi(strings.TrimSpace(string(text)))
					return err
				})
				p, _ := os.FindProcess(pids[name])
				t.Cleanup(func() { _ = p.Kill() })
			}
			if interrupt == "Ctrl-C" {
				fmt.Fprint(keyboard, "\x03")
			} else if err := deploy.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			exit := deploy.Wait()
			if deploy.ProcessState.ExitCode() <= 128 {
				t.Errorf("deploy ended with %v, want the code of a signal", exit)
			}
			for name, pid := range pids {
				if isRunning := readProcess(pid).start != ""; isRunning != (name == "daemon") {
					t.Errorf("the %s process is running: %v", name, isRunning)
				}
			}
			for name, want := range map[string]bool{"cleaned": true, "continued": false} {
				if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
					t.Errorf("the command has %s: %v", name, !want)
				}
			}
		})
	}
}

func TestAnyRecordedProcessCanBeAnOrphan(t *testing.T) {
	const ended = 1 << 30
	dir := t.TempDir()
	if err := recordDeployProcesses(dir, "web", []int{ended, os.Getpid()}); err != nil {
		t.Fatal(err)
	}
	if got := findOrphan(dir); got != os.Getpid() {
		t.Errorf("the orphan is %d, want %d", got, os.Getpid())
	}
}
