package setup

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// serverProcess is the main process of a running web server.
type serverProcess struct {
	procfs.Proc
	name string
}

// isInContainer reports whether the process sees other files than this one.
func (p serverProcess) isInContainer() bool {
	own, ownErr := os.Stat("/")
	other, err := os.Stat(fmt.Sprint("/proc/", p.PID, "/root"))
	return ownErr == nil && err == nil && !os.SameFile(own, other)
}

// adapt returns the server with commands for the configuration that the process was started with.
func (p serverProcess) adapt(server webServer) webServer {
	line, _ := p.CmdLine()                           // without it, the default configuration applies
	words := strings.Fields(strings.Join(line, " ")) // nginx joins them
	var options []string
	for i, word := range words[:max(len(words)-1, 0)] {
		if slices.Contains(server.configOptions, word) {
			options = append(options, word, words[i+1])
		}
	}
	program := server.configTestCommand[0]
	if exe, err := p.Executable(); err == nil && program == p.name { // it may not be in the PATH
		program = strings.TrimSuffix(exe, " (deleted)")
	}
	server.listFilesCommand = slices.Concat([]string{program}, options, server.listFilesCommand[1:])
	server.configTestCommand = slices.Concat([]string{program}, options, server.configTestCommand[1:])
	return server
}

// reload sends the signal, and waits until new workers have taken over. It needs no service manager.
func (p serverProcess) reload(ctx context.Context, signal syscall.Signal) error {
	old := p.listWorkers()
	if err := syscall.Kill(p.PID, signal); err != nil {
		return fmt.Errorf("reload %s: %w", p.name, err)
	}
	defer p.waitForExit(old)
	return retryUntilSuccess(ctx, func() error {
		if !slices.ContainsFunc(p.listWorkers(), func(pid int) bool { return !slices.Contains(old, pid) }) {
			return fmt.Errorf("%s has not reloaded: see its error log", p.name)
		}
		return nil
	})
}

// waitForExit waits until the old workers have ended, so that no request gets the old configuration.
// Those that outlast it have open connections, and have stopped accepting others.
func (p serverProcess) waitForExit(old []int) {
	isOld := func(pid int) bool { return slices.Contains(old, pid) }
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end) && slices.ContainsFunc(p.listWorkers(), isOld); {
		time.Sleep(25 * time.Millisecond)
	}
}

func (p serverProcess) listWorkers() (pids []int) {
	all, _ := procfs.AllProcs() // without them, reload fails
	for _, proc := range all {
		if stat, err := proc.Stat(); err == nil && stat.PPID == p.PID {
			pids = append(pids, proc.PID)
		}
	}
	return pids
}
