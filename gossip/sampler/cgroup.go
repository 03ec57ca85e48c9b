package sampler

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
)

// limits are the resource limits that cgroups impose on a process.
type limits struct {
	cpus            float64 // CPU quota in CPUs; +Inf if unlimited
	memory          uint64  // bytes; MaxUint64 if unlimited
	memoryAvailable uint64  // bytes still available; MaxUint64 if unlimited
	quotaDir        string  // the cgroup that sets cpus; "" if none does, or the agent's own service
}

func noLimits() limits {
	return limits{cpus: math.Inf(1), memory: math.MaxUint64, memoryAvailable: math.MaxUint64}
}

// tightest returns the minimum of each limit.
func (l limits) tightest(o limits) limits {
	if o.cpus < l.cpus {
		l.cpus, l.quotaDir = o.cpus, o.quotaDir
	}
	l.memory, l.memoryAvailable = min(l.memory, o.memory), min(l.memoryAvailable, o.memoryAvailable)
	return l
}

// readOwnLimits returns this process's limits, from the groups that it is in now.
func readOwnLimits(proc procfs.FS, cgroups fs.FS) (limits, systemdUnit, error) {
	self, err := proc.Self()
	if err != nil {
		return limits{}, systemdUnit{}, err
	}
	groups, err := self.Cgroups()
	if errors.Is(err, fs.ErrNotExist) {
		return noLimits(), systemdUnit{}, nil // the kernel has no cgroups
	}
	if err != nil {
		return limits{}, systemdUnit{}, err
	}
	l, err := readCgroupLimits(cgroups, groups)
	return l, readSystemdUnit(cgroups, groups), err
}

// readCgroupLimits returns the tightest limits among the groups and their ancestors. It omits the
// memory limit of this process's own systemd service, which does not apply to the web server.
//
// A missing group is not an error. A container sees its own group as the file system root, while
// /proc/self/cgroup may give its path on the host. Walking up to the root still finds the limits.
func readCgroupLimits(fsys fs.FS, groups []procfs.Cgroup) (limits, error) {
	all := noLimits()
	for _, g := range groups {
		read := limitReaderFor(g)
		if read == nil {
			continue
		}
		for dir := range cgroupAncestors(mountDir(fsys, g), g.Path) {
			l, err := read(fsys, dir)
			if err != nil {
				return limits{}, err
			}
			if path.Ext(g.Path) == ".service" && dir == path.Join(mountDir(fsys, g), g.Path) {
				l.memory, l.memoryAvailable = math.MaxUint64, math.MaxUint64
			} else {
				l.quotaDir = dir
			}
			all = all.tightest(l)
		}
	}
	return all, nil
}

// limitReaderFor returns a function that reads g's limits, or nil if g limits no CPU or memory.
func limitReaderFor(g procfs.Cgroup) func(fs.FS, string) (limits, error) {
	cpu, memory := slices.Contains(g.Controllers, "cpu"), slices.Contains(g.Controllers, "memory")
	switch {
	case g.HierarchyID == 0 && len(g.Controllers) == 0:
		return readLimitsV2
	case cpu && memory:
		return func(fsys fs.FS, dir string) (limits, error) {
			c, errC := readCPULimitV1(fsys, dir)
			m, errM := readMemoryLimitV1(fsys, dir)
			return c.tightest(m), errors.Join(errC, errM)
		}
	case cpu:
		return readCPULimitV1
	case memory:
		return readMemoryLimitV1
	}
	return nil
}

// mountDir returns the conventional mount directory of g's hierarchy.
func mountDir(fsys fs.FS, g procfs.Cgroup) string {
	exists := func(name string) bool {
		_, err := fs.Stat(fsys, name)
		return err == nil
	}
	if len(g.Controllers) == 0 { // cgroup v2, alone or alongside v1
		if exists("cgroup.controllers") {
			return "."
		}
		return "unified"
	}
	all := strings.Join(g.Controllers, ",")
	// A container may have only one of "cpu,cpuacct" and its symlink "cpu".
	for _, name := range append([]string{all}, g.Controllers...) {
		if exists(name) {
			return name
		}
	}
	return all
}

// cgroupAncestors yields the directories of a group and its ancestors, up to the mount point.
func cgroupAncestors(mount, group string) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		// A group outside our namespace appears as /../name. Clean keeps the path in the mount.
		for g := path.Clean("/" + group); yield(path.Join(mount, g)) && g != "/"; g = path.Dir(g) {
		}
	}
}

// readLimitsV2 reads a v2 cgroup (Documentation/admin-guide/cgroup-v2.rst).
func readLimitsV2(fsys fs.FS, dir string) (limits, error) {
	text, err := readCgroupFile(fsys, dir, "cpu.max", "max")
	if err != nil {
		return limits{}, err
	}
	l := noLimits()
	l.cpus, err = parseCPUMax(text)
	if err != nil {
		return limits{}, fmt.Errorf("%s/cpu.max: %w", dir, err)
	}
	// Above memory.high the kernel does not kill processes, but throttles them to a near halt.
	for _, file := range []string{"memory.max", "memory.high"} {
		m, err := readMemoryLimit(fsys, dir, memoryFiles{file, "memory.current", ""})
		if err != nil {
			return limits{}, err
		}
		l = l.tightest(m)
	}
	return l, nil
}

// readCPULimitV1 reads a v1 cpu cgroup (Documentation/scheduler/sched-bwc.rst).
func readCPULimitV1(fsys fs.FS, dir string) (limits, error) {
	l := noLimits()
	quota, err := readCgroupFile(fsys, dir, "cpu.cfs_quota_us", "-1")
	if err != nil {
		return limits{}, err
	}
	period, err := readCgroupFile(fsys, dir, "cpu.cfs_period_us", "100000")
	if err != nil {
		return limits{}, err
	}
	l.cpus, err = parseQuota(quota, period)
	if err != nil {
		return limits{}, fmt.Errorf("%s/cpu.cfs_quota_us: %w", dir, err)
	}
	return l, nil
}

// readMemoryLimitV1 reads a v1 memory cgroup (Documentation/admin-guide/cgroup-v1/memory.rst).
func readMemoryLimitV1(fsys fs.FS, dir string) (limits, error) {
	return readMemoryLimit(fsys, dir, memoryFiles{"memory.limit_in_bytes", "memory.usage_in_bytes", "total_"})
}

// memoryFiles names a cgroup's limit and usage files, and the prefix of its keys in memory.stat.
type memoryFiles struct{ limit, usage, statPrefix string }

// readMemoryLimit returns a cgroup's memory limit. As in the machine's MemAvailable, page cache
// does not count as used, because the kernel reclaims it.
func readMemoryLimit(fsys fs.FS, dir string, f memoryFiles) (limits, error) {
	l := noLimits()
	limit, err := readByteCount(fsys, dir, f.limit, "max")
	if err != nil || limit >= noMemoryLimit {
		return l, err
	}
	usage, err := readByteCount(fsys, dir, f.usage, "0")
	if err != nil {
		return l, err
	}
	stat, err := readCgroupFile(fsys, dir, "memory.stat", "")
	if err != nil {
		return l, err
	}
	for _, key := range []string{"inactive_file", "active_file"} {
		cache, err := parseMemoryStat(stat, f.statPrefix+key)
		if err != nil {
			return l, fmt.Errorf("%s/memory.stat: %w", dir, err)
		}
		usage -= min(usage, cache)
	}
	l.memory = limit
	l.memoryAvailable = limit - min(limit, usage)
	return l, nil
}

func readByteCount(fsys fs.FS, dir, name, absent string) (uint64, error) {
	text, err := readCgroupFile(fsys, dir, name, absent)
	if err != nil {
		return 0, err
	}
	n, err := parseBytes(text)
	if err != nil {
		return 0, fmt.Errorf("%s/%s: %w", dir, name, err)
	}
	return n, nil
}

// readCgroupFile returns the trimmed contents of a cgroup file, or absent if it does not exist.
func readCgroupFile(fsys fs.FS, dir, name, absent string) (string, error) {
	b, err := fs.ReadFile(fsys, path.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return absent, nil
	}
	return strings.TrimSpace(string(b)), err
}

// parseCPUMax converts "MAX PERIOD", both in µs, to a number of CPUs, or +Inf if MAX is "max". A
// missing period means the kernel's default of 100 ms.
func parseCPUMax(s string) (float64, error) {
	quota, period, ok := strings.Cut(s, " ")
	if !ok {
		period = "100000"
	}
	if quota == "max" {
		quota = "-1"
	}
	return parseQuota(quota, period)
}

// parseQuota converts a quota and period in µs to a number of CPUs, or +Inf for a quota of -1.
func parseQuota(quota, period string) (float64, error) {
	q, errQ := strconv.ParseInt(quota, 10, 64)
	p, errP := strconv.ParseInt(period, 10, 64)
	switch {
	case errQ != nil || errP != nil || p <= 0 || q < -1 || q == 0:
		return 0, fmt.Errorf("quota %q and period %q, want microseconds", quota, period)
	case q == -1:
		return math.Inf(1), nil
	}
	return float64(q) / float64(p), nil
}

// parseBytes parses a number of bytes. It returns MaxUint64 for "max".
func parseBytes(s string) (uint64, error) {
	if s == "max" {
		return math.MaxUint64, nil
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%.40q, want a number of bytes", s)
	}
	return n, nil
}

// parseMemoryStat returns the value of the line "name bytes", or 0 if there is no such line.
func parseMemoryStat(s, name string) (uint64, error) {
	for line := range strings.Lines(s) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return parseBytes(strings.TrimSpace(value))
		}
	}
	return 0, nil
}
