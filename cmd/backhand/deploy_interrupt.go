package main

import (
	"maps"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// The deploy command stays in the process group of deploy, so that prompts, Ctrl-Z and pipelines
// work as they do without deploy. That group may include the caller, so it cannot be signaled as a
// whole. An interrupt finds the command's processes in /proc instead.

// deployRunVariable marks the processes of one command, even after their parents have exited.
const deployRunVariable = "BACKHAND_DEPLOY_RUN"

const interruptPollInterval = 100 * time.Millisecond

// processSet holds running processes by ID.
type processSet map[int]processInfo

func listProcesses() processSet {
	all := processSet{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if p := readProcess(pid); p.start != "" {
				all[pid] = p
			}
		}
	}
	return all
}

// addDescendants adds the descendants of the processes in s.
func (s processSet) addDescendants(all processSet) {
	for size := 0; size != len(s); {
		size = len(s)
		for pid, p := range all {
			if _, isChild := s[p.parent]; isChild {
				s[pid] = p
			}
		}
	}
}

func hasEnvironmentEntry(pid int, entry string) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	environment, _ := p.Environ() // another user's is unreadable
	return slices.Contains(environment, entry)
}

// terminateCommand sends SIGTERM to a command and all its processes, and waits until they have
// ended. It spares daemons, which have left both their parent and the session, and the programs
// that a process starts in order to clean up. It calls waiting whenever the remaining ones change.
func terminateCommand(command processSet, marker string, waiting func(pids []int)) {
	session, signaled := readProcess(os.Getpid()).session, processSet{}
	var reported []int
	for found := maps.Clone(command); ; found = (processSet{}) {
		all := listProcesses()
		hasEnded := func(pid int, p processInfo) bool { return p.start == "" || all[pid].start != p.start }
		maps.DeleteFunc(found, hasEnded)
		maps.DeleteFunc(signaled, hasEnded)
		cleaningUp := maps.Clone(signaled)
		cleaningUp.addDescendants(all)
		for pid, p := range all {
			if _, ok := cleaningUp[pid]; !ok && p.session == session && hasEnvironmentEntry(pid, marker) {
				found[pid] = p
			}
		}
		found.addDescendants(all)
		maps.Copy(signaled, found)
		if len(signaled) == 0 {
			return
		}
		if pids := slices.Sorted(maps.Keys(signaled)); !slices.Equal(pids, reported) {
			reported = pids
			waiting(pids)
		}
		// Parents usually have lower IDs. They go first, or a script would run its next line.
		for _, pid := range slices.Sorted(maps.Keys(found)) {
			_ = syscall.Kill(pid, syscall.SIGTERM) // another user's process is only waited for
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
		time.Sleep(interruptPollInterval)
	}
}
