package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent"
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
	if err = errors.Join(err, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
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
			dir := t.TempDir()
			file := filepath.Join(dir, "backhand.toml")
			text := fmt.Sprintf("cluster = 'test'\n[node]\naddress = %q\nstate_dir = %q\n[[listen]]\naddress = %[1]q\n"+
				"[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:%[3]s'\n", "127.0.0.1:"+freePort(t), dir, freePort(t))
			member := exec.CommandContext(ctx, "backhand", "run", "--config", file)
			if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), member.Start()); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = member.Wait() })
			lab.Eventually(t, 30*time.Second, func() error {
				_, err := agent.NewClient(dir).View(ctx)
				return err
			})
			deploy := exec.CommandContext(ctx, "backhand", "deploy", "--config", file, "--force", "--grace", "0s",
				"--", "sh", "-c", promptingRelease)
			deploy.Dir = dir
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
			if err := deploy.Wait(); deploy.ProcessState.ExitCode() <= 128 {
				t.Errorf("deploy ended with %v, want the code of a signal", err)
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
	if err := recordDeployProcesses(dir, []int{ended, os.Getpid()}); err != nil {
		t.Fatal(err)
	}
	if got := findOrphan(dir); got != os.Getpid() {
		t.Errorf("the orphan is %d, want %d", got, os.Getpid())
	}
}
