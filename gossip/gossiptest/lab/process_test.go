//go:build linux

package lab

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func sh(script string) *exec.Cmd { return exec.Command("sh", "-c", script) }

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestProcess(t *testing.T) {
	t.Run("WaitFor finds output", func(t *testing.T) {
		p := Start(t, sh("echo one; echo two >&2; exec cat"))
		if err := p.WaitFor(timeoutContext(t, 10*time.Second), "two"); err != nil {
			t.Error(err)
		}
	})
	t.Run("WaitFor fails with the output if the process exits", func(t *testing.T) {
		p := Start(t, sh("echo no such file; exit 3"))
		err := p.WaitFor(timeoutContext(t, 10*time.Second), "ready")
		if err == nil || !strings.Contains(err.Error(), "no such file") {
			t.Errorf("got %v, want an error with the output", err)
		}
		if p.Wait(t.Context()) == nil || p.ExitCode() != 3 {
			t.Errorf("exit code %d, want 3", p.ExitCode())
		}
	})
	t.Run("Wait blocks until the context ends", func(t *testing.T) {
		p := Start(t, exec.Command("sleep", "1000"))
		if err := p.Wait(timeoutContext(t, time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a deadline error", err)
		}
	})
	t.Run("a signal arrives", func(t *testing.T) {
		p := Start(t, sh("trap 'echo again' USR1; trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done"))
		if err := p.WaitFor(timeoutContext(t, 10*time.Second), "ready"); err != nil {
			t.Fatal(err)
		}
		if err := p.Signal(syscall.SIGUSR1); err != nil {
			t.Fatal(err)
		}
		if err := p.WaitFor(timeoutContext(t, 10*time.Second), "again"); err != nil {
			t.Error(err)
		}
		p.Stop(t)
		if p.ExitCode() != 0 {
			t.Errorf("exit code %d after SIGTERM, want 0", p.ExitCode())
		}
	})
}

func TestProcessHasOwnProcessGroup(t *testing.T) {
	p := Start(t, sh("kill -TERM 0; sleep 1000")) // signals its process group, as Apache does
	if err := p.Wait(timeoutContext(t, 10*time.Second)); err == nil || p.ExitCode() != -1 {
		t.Errorf("got %v, want the process killed by the signal", err)
	}
}

func TestUntil(t *testing.T) {
	tries := 0
	third := func() error {
		tries++
		if tries < 3 {
			return errors.New("not yet")
		}
		return nil
	}
	if err := Until(t.Context(), third); err != nil || tries != 3 {
		t.Errorf("%v after %d tries, want success after 3", err, tries)
	}
	err := Until(timeoutContext(t, time.Millisecond), func() error { return errors.New("www2 is still there") })
	if err == nil || !strings.Contains(err.Error(), "www2 is still there") || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the last error and the context's error", err)
	}
}

// Cleanup must signal all of a test's child processes before it waits for any of them. To check
// this, the second process exits only after the first has received its signal.
func TestProgramsOnHostsStopTogether(t *testing.T) {
	Need(t, "root", "ip")
	h, first := New(t, 1).Host(1), filepath.Join(t.TempDir(), "first")
	t.Run("two programs", func(t *testing.T) {
		for _, last := range []string{"touch " + first, "while [ ! -e " + first + " ]; do sleep 0.05; done"} {
			p := h.Start(t, "sh", "-c", "trap '"+last+"; exit 0' TERM; echo ready; while :; do sleep 0.05; done")
			if err := p.WaitFor(timeoutContext(t, 10*time.Second), "ready"); err != nil {
				t.Fatal(err)
			}
		}
	})
}
