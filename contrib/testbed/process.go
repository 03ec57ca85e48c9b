package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"backhand/contrib/internal/proc"
)

const stopTimeout = 8 * time.Second // from SIGTERM to SIGKILL

// process is a program started for a measurement, in its own process group.
type process struct {
	name       string
	role       string // category for CPU accounting and shutdown order
	cmd        *exec.Cmd
	outputPath string // file for stdout and stderr
	exited     chan struct{}
}

// processSet holds the processes of one measurement.
type processSet struct {
	dir string
	all []*process
}

func (p *processSet) start(name, role string, cmd *exec.Cmd) (*process, error) {
	x := &process{name: name, role: role, cmd: cmd, outputPath: filepath.Join(p.dir, name+".out"), exited: make(chan struct{})}
	out, err := os.Create(x.outputPath)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stderr = out
	if cmd.Stdout == nil {
		cmd.Stdout = out
	}
	// Setpgid, because Apache signals its whole group; Pdeathsig, so that no child is orphaned.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go func() {
		_ = cmd.Wait()
		close(x.exited)
	}()
	p.all = append(p.all, x)
	return x, nil
}

// checkRunning returns an error if any process other than except has exited.
func (p *processSet) checkRunning(except *process) error {
	var errs []error
	for _, x := range p.all {
		select {
		case <-x.exited:
			if x != except {
				errs = append(errs, fmt.Errorf("%s exited (%v): %s", x.name, x.cmd.ProcessState, x.outputTail()))
			}
		default:
		}
	}
	return errors.Join(errs...)
}

func (x *process) outputTail() string {
	text, _ := os.ReadFile(x.outputPath)
	return strings.TrimSpace(string(text[max(0, len(text)-1000):]))
}

// stop stops all processes, from the client to the origins, so that no upstream vanishes in use.
func (p *processSet) stop() {
	for _, role := range []string{roleLoad, roleFronts, roleAgents, roleOrigins} {
		var wait sync.WaitGroup
		for _, x := range p.all {
			if x.role == role {
				wait.Go(x.stop)
			}
		}
		wait.Wait()
	}
	p.all = nil
}

func (x *process) stop() {
	_ = x.cmd.Process.Signal(syscall.SIGTERM) // it may already have exited
	t := time.NewTimer(stopTimeout)
	defer t.Stop()
	select {
	case <-x.exited:
	case <-t.C:
	}
	_ = syscall.Kill(-x.cmd.Process.Pid, syscall.SIGKILL) // the rest of its process group
	<-x.exited
}

const (
	roleFronts  = "fronts"
	roleAgents  = "agents" // member agents
	roleOrigins = "origins"
	roleLoad    = "load"
)

// cpuTimes returns the CPU seconds of each role, from /proc.
func (p *processSet) cpuTimes() map[string]float64 {
	role, used := map[int]string{}, map[string]float64{}
	for _, x := range p.all {
		role[x.cmd.Process.Pid] = x.role
		select {
		case <-x.exited:
			used[x.role] += (x.cmd.ProcessState.UserTime() + x.cmd.ProcessState.SystemTime()).Seconds()
		default:
		}
	}
	all, _ := proc.ReadAllStats()
	for _, s := range all {
		if r := role[s.Group]; r != "" {
			used[r] += s.User + s.System
		}
	}
	return used
}
