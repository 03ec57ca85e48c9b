package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"backhand/contrib/internal/proc"
)

// cpuUsage is CPU time in seconds.
type cpuUsage struct{ total, user, system float64 }

// since returns the CPU time used since an earlier reading. User time is computed as a share of the
// total, because the total is exact while the kernel may only sample the split.
func (u cpuUsage) since(before cpuUsage) (total, user float64) {
	total = u.total - before.total
	du, ds := u.user-before.user, u.system-before.system
	if du+ds > 0 {
		user = total * du / (du + ds)
	}
	return total, user
}

// cpuClockID returns the clock of a process's CPU time, as clock_getcpuclockid does.
func cpuClockID(pid int) int { return ^pid<<3 | 2 }

// readProcessCPU returns the exact CPU seconds of one process, or 0 if it has exited.
func readProcessCPU(pid int) float64 {
	var t syscall.Timespec
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, uintptr(cpuClockID(pid)), uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano()).Seconds()
}

// cpuAccount tracks a server's processes and their CPU time, including that of exited processes.
type cpuAccount interface {
	usage() (cpuUsage, error)
	pids() ([]int, error)
	cgroup() string // cgroup for the launcher to join, or ""
	close()
}

// findCpuacctDir returns a writable directory of the cgroup v1 cpuacct controller, or "".
func findCpuacctDir() string {
	mounts, err := os.ReadFile("/proc/mounts")
	if err != nil {
		return ""
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return ""
	}
	for _, dir := range parseCpuacct(string(mounts), string(own)) {
		probe, err := os.MkdirTemp(dir, "backhand-bench-")
		if err != nil {
			continue
		}
		_, err = cgroupAccount(probe).usage()
		os.Remove(probe)
		if err == nil {
			return dir
		}
	}
	return ""
}

// parseCpuacct returns the directories to try: this process's own group, then the root.
func parseCpuacct(mounts, own string) (dirs []string) {
	root := ""
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) > 3 && f[2] == "cgroup" && listContains(f[3], "cpuacct") {
			root = f[1]
		}
	}
	if root == "" {
		return nil
	}
	for line := range strings.Lines(own) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && listContains(f[1], "cpuacct") {
			dirs = append(dirs, filepath.Join(root, f[2]))
		}
	}
	if len(dirs) == 0 || dirs[0] != root {
		dirs = append(dirs, root)
	}
	return dirs
}

func listContains(list, word string) bool {
	for w := range strings.SplitSeq(list, ",") {
		if w == word {
			return true
		}
	}
	return false
}

// cgroupAccount is the directory of a cpuacct group.
type cgroupAccount string

func newCgroupAccount(parent, name string) (cpuAccount, error) {
	dir := filepath.Join(parent, fmt.Sprintf("backhand-bench-%d-%s", os.Getpid(), name))
	return cgroupAccount(dir), os.Mkdir(dir, 0o755)
}

func (c cgroupAccount) usage() (u cpuUsage, err error) {
	for _, f := range []struct {
		name string
		to   *float64
	}{{"cpuacct.usage", &u.total}, {"cpuacct.usage_user", &u.user}, {"cpuacct.usage_sys", &u.system}} {
		text, err := os.ReadFile(filepath.Join(string(c), f.name))
		if err != nil {
			return cpuUsage{}, err
		}
		ns, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
		if err != nil {
			return cpuUsage{}, fmt.Errorf("%s: %w", f.name, err)
		}
		*f.to = float64(ns) / 1e9
	}
	return u, nil
}

func (c cgroupAccount) pids() (list []int, err error) {
	text, err := os.ReadFile(filepath.Join(string(c), "cgroup.procs"))
	for f := range strings.FieldsSeq(string(text)) {
		if pid, err := strconv.Atoi(f); err == nil {
			list = append(list, pid)
		}
	}
	return list, err
}

func (c cgroupAccount) cgroup() string { return string(c) }

// close removes the group, retrying until the kernel has released its processes.
func (c cgroupAccount) close() {
	for range 40 {
		if err := os.Remove(string(c)); err == nil || errors.Is(err, fs.ErrNotExist) {
			return
		}
		time.Sleep(25 * time.Millisecond)
	}
}

// procAccount reads CPU time from /proc for all processes of the given sessions.
type procAccount struct{ sessionLeaders *[]int }

func (p procAccount) usage() (u cpuUsage, err error) {
	all, err := p.stats()
	for _, s := range all {
		u.user += s.User
		u.system += s.System
	}
	u.total = u.user + u.system
	return u, err
}

func (p procAccount) pids() (list []int, err error) {
	all, err := p.stats()
	for pid := range all {
		list = append(list, pid)
	}
	return list, err
}

func (p procAccount) cgroup() string { return "" }

func (p procAccount) close() {}

// stats returns the sessions' processes and their descendants, by PID.
func (p procAccount) stats() (map[int]proc.Stat, error) {
	all, err := proc.ReadAllStats()
	if err != nil {
		return nil, err
	}
	ours := map[int]proc.Stat{}
	for grown := true; grown; {
		grown = false
		for pid, s := range all {
			_, known := ours[pid]
			_, child := ours[s.Parent]
			if !known && (child || p.hasSession(s.Session)) {
				ours[pid], grown = s, true
			}
		}
	}
	return ours, nil
}

func (p procAccount) hasSession(session int) bool {
	return slices.Contains(*p.sessionLeaders, session)
}

// readMemory returns the total RSS and PSS (shared pages counted once) of the processes, in KiB.
func readMemory(pids []int) (rss, pss int) {
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if err != nil {
			continue // the process has exited
		}
		r, p := parseRollup(string(text))
		rss, pss = rss+r, pss+p
	}
	return rss, pss
}

func parseRollup(text string) (rss, pss int) {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		switch f[0] {
		case "Rss:":
			rss, _ = strconv.Atoi(f[1])
		case "Pss:":
			pss, _ = strconv.Atoi(f[1])
		}
	}
	return rss, pss
}
