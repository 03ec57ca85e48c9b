package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// cgroupTree creates and removes the cgroups of one run.
type cgroupTree struct {
	version int
	mounts  []string // v1: the cpu and cpuacct hierarchies, which may be the same
	prefix  string
}

func newCgroupTree(prefix string) cgroupTree {
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		return cgroupTree{2, []string{"/sys/fs/cgroup"}, prefix}
	}
	return cgroupTree{1, []string{"/sys/fs/cgroup/cpu", "/sys/fs/cgroup/cpuacct"}, prefix}
}

// createHost creates a top-level cgroup with 32 times the usual weight, so that it gets its quota
// even on a busy machine.
func (t cgroupTree) createHost(name string, cores float64) (cgroup, error) {
	g, err := cgroup{t.version, t.mounts}.mkdir(t.prefix + "-" + name)
	if err == nil {
		err = g.setQuota(cores)
	}
	if err != nil {
		return g, err
	}
	if t.version == 2 {
		return g, g.write("cpu.weight", "3200")
	}
	return g, g.write("cpu.shares", "32768")
}

// remove removes all cgroups of the run. Their processes must have exited.
func (t cgroupTree) remove() (err error) {
	for _, mount := range t.mounts {
		for _, pattern := range []string{"-*/*", "-*"} {
			paths, _ := filepath.Glob(filepath.Join(mount, t.prefix+pattern))
			for _, path := range paths {
				if info, e := os.Stat(path); e == nil && info.IsDir() {
					err = errors.Join(err, os.Remove(path))
				}
			}
		}
	}
	return err
}

// cgroup has either processes or children, as cgroup v2 requires.
type cgroup struct {
	version int
	dirs    []string // one for each mount
}

func (g cgroup) createChild(name string) (cgroup, error) {
	if g.version == 2 {
		if err := g.write("cgroup.subtree_control", "+cpu"); err != nil {
			return cgroup{}, err
		}
	}
	return g.mkdir(name)
}

func (g cgroup) mkdir(name string) (cgroup, error) {
	child := cgroup{g.version, g.paths(name)}
	for _, dir := range child.dirs {
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
			return cgroup{}, err
		}
	}
	return child, nil
}

func (g cgroup) paths(name string) (paths []string) {
	for _, dir := range g.dirs {
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths
}

func (g cgroup) write(name, value string) error {
	return os.WriteFile(filepath.Join(g.dirs[0], name), []byte(value), 0o644)
}

// setQuota limits the cgroup to a number of real cores. The period is 16 ms, or longer if the quota
// would be below the kernel's minimum of 1 ms.
func (g cgroup) setQuota(cores float64) error {
	micros := max(16000, math.Ceil(1000/cores))
	quota, period := fmt.Sprintf("%.0f", cores*micros), fmt.Sprintf("%.0f", micros)
	if g.version == 2 {
		return g.write("cpu.max", quota+" "+period)
	}
	return errors.Join(g.clearQuota(),
		g.write("cpu.cfs_period_us", period), g.write("cpu.cfs_quota_us", quota))
}

func (g cgroup) clearQuota() error {
	if g.version == 2 {
		return g.write("cpu.max", "max")
	}
	return g.write("cpu.cfs_quota_us", "-1")
}

// readUsage returns the CPU seconds that the cgroup and its children have used.
func (g cgroup) readUsage() (float64, error) {
	name, perSecond := "cpuacct.usage", 1e9
	if g.version == 2 {
		name, perSecond = "cpu.stat", 1e6
	}
	text, err := os.ReadFile(filepath.Join(g.dirs[len(g.dirs)-1], name))
	if err != nil {
		return 0, err
	}
	line, _, _ := strings.Cut(string(text), "\n")
	used, err := strconv.ParseFloat(strings.TrimPrefix(line, "usage_usec "), 64)
	return used / perSecond, err
}

// joinFiles returns the files to which a single-threaded process writes 0 to join the cgroup.
// Moving another process takes a kernel lock that can stall a busy machine for a minute.
func (g cgroup) joinFiles() []string {
	if g.version == 2 {
		return g.paths("cgroup.procs")
	}
	return g.paths("tasks")
}

// shellArgs returns the arguments with which sh joins the cgroup and executes argv.
func (g cgroup) shellArgs(argv []string) []string {
	const script = `for file in $0; do echo 0 >"$file"; done; exec "$@"`
	return slices.Concat([]string{"-ec", script, strings.Join(g.joinFiles(), " ")}, argv)
}
