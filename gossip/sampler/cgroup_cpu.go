package sampler

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

// quotaUsage is the CPU time that the cgroup with this process's CPU quota has used. /proc/stat
// cannot tell whether a container has exhausted its quota, because it covers the whole machine.
type quotaUsage struct {
	dir  string // of the cgroup; "" if the machine's counters apply
	used time.Duration
}

// readQuotaUsage reads the counter of the cgroup in dir. It returns the zero value if there is
// none.
func readQuotaUsage(fsys fs.FS, dir string) quotaUsage {
	_, group, _ := strings.Cut(dir, "/")
	for _, counter := range []struct {
		file, prefix string
		unit         time.Duration
	}{
		{path.Join(dir, "cpu.stat"), "usage_usec ", time.Microsecond},
		// Cgroup v1 counts in another controller, which may have its own mount.
		{path.Join(dir, "cpuacct.usage"), "", time.Nanosecond},
		{path.Join("cpuacct", group, "cpuacct.usage"), "", time.Nanosecond},
	} {
		text, _ := fs.ReadFile(fsys, counter.file) // a missing file has no lines
		for line := range strings.Lines(string(text)) {
			value, ok := strings.CutPrefix(strings.TrimSpace(line), counter.prefix)
			if n, err := strconv.ParseInt(value, 10, 64); ok && err == nil {
				return quotaUsage{dir, time.Duration(n) * counter.unit}
			}
		}
	}
	return quotaUsage{}
}

// idleFractionSince returns the unused share of a quota of cpus during the period since the earlier
// reading. It returns false unless both readings are of the same cgroup.
func (u quotaUsage) idleFractionSince(earlier quotaUsage, period time.Duration, cpus float64) (float64, bool) {
	if u.dir == "" || u.dir != earlier.dir {
		return 0, false
	}
	return 1 - clampedRatio((u.used-earlier.used).Seconds(), period.Seconds()*cpus), true
}
