package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"backhand/contrib/internal/proc"
)

const stopTimeout = 8 * time.Second // from SIGTERM to SIGKILL

// process is a program started for a measurement, in its own process group.
type process struct {
	*proc.Process
	role string // category for CPU accounting and shutdown order
}

// processSet holds the processes of one measurement.
type processSet struct {
	dir string
	all []*process
}

func (p *processSet) start(name, role string, cmd *exec.Cmd) (*process, error) {
	// Setpgid, because Apache signals its whole group; Pdeathsig, so that no child is orphaned.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	output := filepath.Join(p.dir, name+".out")
	_ = os.Remove(output) // from an earlier measurement, if any
	started, err := proc.Start(name, cmd, output)
	if err != nil {
		return nil, err
	}
	x := &process{started, role}
	p.all = append(p.all, x)
	return x, nil
}

// checkRunning returns an error if any process other than except has exited.
func (p *processSet) checkRunning(except *process) error {
	var errs []error
	for _, x := range p.all {
		if x != except {
			errs = append(errs, x.CheckRunning())
		}
	}
	return errors.Join(errs...)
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

func (p *process) stop() {
	_ = p.Cmd.Process.Signal(syscall.SIGTERM) // it may already have exited
	t := time.NewTimer(stopTimeout)
	defer t.Stop()
	select {
	case <-p.Exited:
	case <-t.C:
	}
	_ = syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGKILL) // the rest of its process group
	<-p.Exited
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
		role[x.Cmd.Process.Pid] = x.role
		select {
		case <-x.Exited:
			used[x.role] += (x.Cmd.ProcessState.UserTime() + x.Cmd.ProcessState.SystemTime()).Seconds()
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
