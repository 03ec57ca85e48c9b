package main

import (
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"text/template"
	"time"

	"backhand/contrib/internal/proc"
)

//go:embed conf
var confFiles embed.FS

// writeConfig writes the named template of the directory conf to path.
func writeConfig[T any](path, name string, data T) error {
	t, err := template.ParseFS(confFiles, "conf/"+name)
	if err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(t.Execute(f, data), f.Close())
}

// runScript returns a shell script's output. If it fails, the error includes its messages.
func runScript(script string) ([]byte, error) {
	out, err := exec.Command("sh", "-ec", script).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%s: %w: %s%s", script, err, out, exit.Stderr)
	}
	return out, err
}

// processStack holds the running servers and jobs, in the order in which they started.
type processStack []*proc.Process

// start runs argv in a cgroup and in its own process group.
func (s *processStack) start(name string, g cgroup, argv ...string) error {
	cmd := exec.Command("sh", g.shellArgs(argv)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	p, err := proc.Start(name, cmd, name+".out")
	if err == nil {
		*s = append(*s, p)
	}
	return err
}

func (s *processStack) lastPID() int { return (*s)[len(*s)-1].Cmd.Process.Pid }

// stopAfter kills all but the first n processes.
func (s *processStack) stopAfter(n int) {
	for _, p := range (*s)[n:] {
		_ = syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGKILL) // it may already have exited
	}
	for _, p := range (*s)[n:] {
		<-p.Exited
	}
	*s = (*s)[:n]
}

// measureBalancers returns the mean resident memory of the load balancers, in MiB.
func (s *processStack) measureBalancers() (float64, error) {
	var sizes []float64
	for _, p := range *s {
		_, role, _ := strings.Cut(p.Name(), "-")
		if !slices.Contains([]string{"agent", "haproxy", "cache"}, role) {
			continue
		}
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.Cmd.Process.Pid))
		if err != nil {
			return 0, err
		}
		var total, resident int
		if _, err := fmt.Sscan(string(text), &total, &resident); err != nil {
			return 0, err
		}
		sizes = append(sizes, float64(resident*os.Getpagesize())/(1<<20))
	}
	return mean(sizes), nil
}

func (s *processStack) checkRunning() (err error) {
	for _, p := range *s {
		err = errors.Join(err, p.CheckRunning())
	}
	return err
}

// waitFor repeats check until it succeeds, a process exits, or a minute has passed.
func (s *processStack) waitFor(check func() error) (err error) {
	for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(50 * time.Millisecond) {
		if err := s.checkRunning(); err != nil {
			return err
		}
		err = check()
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("not ready after a minute: %w", err)
}
