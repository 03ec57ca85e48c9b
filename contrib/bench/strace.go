package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// measureSyscalls counts system calls with strace, which slows the proxy but barely changes its
// calls per request. A short run is subtracted from a long one to exclude connection setup.
func (b *bench) measureSyscalls(ctx context.Context, srv *server, t test, s *sample) error {
	if _, err := exec.LookPath("strace"); err != nil {
		b.addNote("not counting system calls: strace is not installed: install the Debian package strace")
		return nil
	}
	if _, err := b.runLoad(ctx, srv, t.spec, b.warmup, s); err != nil {
		return err
	}
	short, n, err := b.runTracedLoad(ctx, srv, t, b.opt.duration/2, s)
	if err != nil {
		return err
	}
	long, m, err := b.runTracedLoad(ctx, srv, t, 2*b.opt.duration, s)
	if err != nil {
		return err
	}
	if m <= n || len(short) == 0 || len(long) == 0 {
		return nil
	}
	s.Calls = syscallsPerRequest(short, long, m-n)
	for _, c := range s.Calls {
		s.Values["calls"] += c
	}
	return nil
}

// syscallsPerRequest returns, by name, the long run's extra calls divided by its extra requests.
func syscallsPerRequest(short, long map[string]int, requests int) map[string]float64 {
	calls := map[string]float64{}
	for name, n := range long {
		if d := n - short[name]; d > 0 {
			calls[name] = float64(d) / float64(requests)
		}
	}
	return calls
}

// runTracedLoad runs a load under strace and returns the system call and request counts. It returns
// no counts if tracing is not permitted.
func (b *bench) runTracedLoad(ctx context.Context, srv *server, t test, secs time.Duration, s *sample) (map[string]int, int, error) {
	pids, err := srv.account.pids()
	if err != nil {
		return nil, 0, err
	}
	tr, err := attachStrace(ctx, pids, filepath.Join(b.dir, "strace"))
	if err != nil {
		b.addNote(fmt.Sprintf("not counting system calls: %v", err))
		return nil, 0, nil
	}
	s.Load, err = b.runLoad(ctx, srv, t.spec, secs, s)
	text, detached := tr.detach()
	return parseCalls(text), s.Load.Requests, errors.Join(err, detached)
}

// tracer is a running strace -c.
type tracer struct {
	cmd        *exec.Cmd
	outputPath string
	exited     chan error // receives the last line of stderr when strace exits
}

// attachStrace starts counting the system calls of all threads of pids, and returns once attached.
func attachStrace(ctx context.Context, pids []int, out string) (*tracer, error) {
	args := []string{"-f", "-c", "-o", out}
	for _, pid := range pids {
		args = append(args, "-p", strconv.Itoa(pid))
	}
	cmd := exec.CommandContext(ctx, "strace", args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
	cmd.WaitDelay = stopTimeout
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t := &tracer{cmd: cmd, outputPath: out, exited: make(chan error, 1)}
	attached := make(chan struct{})
	go func() {
		pending, last := len(pids), ""
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			last = lines.Text()
			if strings.Contains(last, " attached") && pending > 0 {
				pending--
				if pending == 0 {
					close(attached)
				}
			}
		}
		_ = cmd.Wait() // strace normally exits by SIGINT
		t.exited <- errors.New(last)
	}()
	select {
	case <-attached:
		return t, nil
	case err := <-t.exited:
		return nil, err
	case <-time.After(readyTimeout):
		_ = cmd.Process.Kill()
		return nil, errors.Join(errors.New("strace did not attach"), <-t.exited)
	}
}

// detach stops strace and returns its summary table.
func (t *tracer) detach() (string, error) {
	if err := t.cmd.Process.Signal(syscall.SIGINT); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return "", err
	}
	<-t.exited
	text, err := os.ReadFile(t.outputPath)
	return string(text), err
}

// parseCalls parses strace -c output: % time, seconds, usecs/call, calls, optional errors, name.
func parseCalls(table string) map[string]int {
	calls := map[string]int{}
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) < 5 || f[len(f)-1] == "total" {
			continue
		}
		if n, err := strconv.Atoi(f[3]); err == nil {
			calls[f[len(f)-1]] += n
		}
	}
	return calls
}
