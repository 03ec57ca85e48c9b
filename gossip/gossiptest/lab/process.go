//go:build linux

package lab

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Process is a child process that is stopped when the test ends.
type Process struct {
	cmd           *exec.Cmd
	out           outputBuffer
	done          chan struct{} // closed when the process has exited
	err           error         // result of Wait, valid after done is closed
	terminateOnce sync.Once
}

// stopTimeout is the time between SIGTERM and SIGKILL. maxLoggedOutput limits the output that is
// logged when a test fails.
const (
	stopTimeout     = 15 * time.Second
	maxLoggedOutput = 64 << 10
)

// Start starts cmd in its own process group and captures its combined output. When the test ends,
// the process gets SIGTERM. If it still runs after 15 s, its group gets SIGKILL and the test fails.
// The output is logged if the test failed. Do not create cmd with t.Context(), which is canceled
// before cleanup and would kill the process.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	allowRerun(t)
	p := &Process{cmd: cmd, done: make(chan struct{})}
	p.out.written = make(chan struct{})
	cmd.Stdout, cmd.Stderr = &p.out, &p.out
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true // Apache signals its whole process group when it exits
	if cmd.WaitDelay == 0 {
		cmd.WaitDelay = 5 * time.Second // for children that keep the output open
	}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start %s: %v", p, err)
	}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	t.Cleanup(func() {
		p.Stop(t)
		if t.Failed() {
			t.Logf("%s, %v:\n%s", p, p.cmd.ProcessState, tail(p.Output(), maxLoggedOutput))
		}
	})
	return p
}

// String returns the command line.
func (p *Process) String() string { return strings.Join(p.cmd.Args, " ") }

// Pid returns the process's id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends a signal. It returns an error if the process has exited.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// terminate sends SIGTERM once. A second SIGTERM would abort an agent's graceful shutdown.
func (p *Process) terminate() {
	p.terminateOnce.Do(func() { _ = p.Signal(syscall.SIGTERM) }) // it may have exited
}

// Stop sends SIGTERM and waits for the process to exit, unless it already has.
func (p *Process) Stop(t testing.TB) {
	t.Helper()
	p.terminate()
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-p.done:
	case <-timer.C:
		t.Errorf("%s did not exit within %v of SIGTERM; killed", p, stopTimeout)
		_ = syscall.Kill(-p.Pid(), syscall.SIGKILL)
		<-p.done
	}
}

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits for the process to exit and returns the result of [exec.Cmd.Wait].
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return fmt.Errorf("%s is still running: %w", p, context.Cause(ctx))
	}
}

// ExitCode returns the exit code, or -1 if the process is running or was killed by a signal.
func (p *Process) ExitCode() int {
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode()
	default:
		return -1
	}
}

// Output returns the process's output so far.
func (p *Process) Output() string {
	text, _ := p.out.snapshot()
	return text
}

// WaitFor waits until the output contains substring. It fails if the process exits first.
func (p *Process) WaitFor(ctx context.Context, substring string) error {
	for {
		ended := false
		select {
		case <-p.done:
			ended = true // checked before reading, so that the final output is not missed
		default:
		}
		text, written := p.out.snapshot()
		if strings.Contains(text, substring) {
			return nil
		}
		if ended {
			return fmt.Errorf("%s exited (%v) without printing %q; output:\n%s", p, p.err, substring, tail(text, maxLoggedOutput))
		}
		select {
		case <-written:
		case <-p.done:
		case <-ctx.Done():
			return fmt.Errorf("%s has not printed %q: %w; output:\n%s", p, substring, context.Cause(ctx), tail(text, maxLoggedOutput))
		}
	}
}

// outputBuffer collects output and notifies waiters of each write.
type outputBuffer struct {
	mu      sync.Mutex
	text    bytes.Buffer
	written chan struct{} // closed and replaced at every write
}

func (o *outputBuffer) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	close(o.written)
	o.written = make(chan struct{})
	return o.text.Write(b)
}

func (o *outputBuffer) snapshot() (text string, written <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String(), o.written
}

func tail(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return fmt.Sprintf("[%d bytes omitted]", len(s)-limit) + s[len(s)-limit:]
}
