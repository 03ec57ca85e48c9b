// Package busyunit finds the systemd unit that uses most of a host's CPU time.
//
// It reads the cgroup file system, which needs no privilege and works in a service with
// ProtectControlGroups=yes.
package busyunit

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

const (
	// A Finder reads the files once per minPeriod, or once per namedPeriod if it has a name.
	minPeriod, namedPeriod = 500 * time.Millisecond, 5 * time.Second
	// maxGroups limits the cgroups in one reading. A busy host has a few hundred.
	maxGroups = 2000
)

// A Finder compares successive readings of the cgroups. It is not safe for concurrent use.
type Finder struct {
	Cgroups fs.FS // the mount point of the cgroup file systems
	Root    fs.FS // the root directory, for the names of containers

	used        map[string]time.Duration // by path; nil while there is no other work
	readAt      time.Time
	wasBusy     float64 // the share of the CPUs in use at the last call
	group, name string
}

// Name returns the unit, slice or container behind the host's other work, or "" if none stands out.
// work and foreign, which is [node.Snapshot.ForeignCPU], are from the previous beat. It reads
// nothing unless other programs take the CPUs, and needs two calls to find a name.
func (f *Finder) Name(work node.OtherWork, foreign float64, stats *node.Stats, now time.Time) string {
	busy := max(1-stats.CPUIdle, f.wasBusy)
	f.wasBusy = 1 - stats.CPUIdle
	if work.Kind != "cpu" || f.Cgroups == nil {
		f.used, f.group, f.name = nil, "", ""
		return ""
	}
	period := now.Sub(f.readAt)
	if f.used != nil && (period < minPeriod || (f.name != "" && period < namedPeriod)) {
		return f.name
	}
	before := f.used
	f.used, f.readAt = readGroups(f.Cgroups), now
	shareOf := func(group string) float64 {
		if earlier, ok := before[group]; ok {
			return (f.used[group] - earlier).Seconds() / period.Seconds() / stats.Use.Cores
		}
		return 0
	}

	// The group must use more than the requests and the niced programs can, or else it might be one
	// of them. A group uses at least as much as any within it, so the longest path is the most precise.
	const margin = 0.05
	least, longest := max(foreign/2, busy-foreign)+margin, ""
	for group := range f.used {
		if shareOf(group) > least && len(group) > len(longest) {
			longest = group
		}
	}
	if longest == "system.slice" { // that slice has all services
		longest = ""
	}
	switch {
	case longest != "" && longest != f.group:
		f.group, f.name = longest, f.nameGroup(longest)
	case longest == "" && shareOf(f.group) <= work.Share/2: // otherwise requests merely hide it
		f.group, f.name = "", ""
	}
	return f.name
}

// A hierarchy is a place in which the kernel may count the CPU time of cgroups.
type hierarchy struct {
	mount, file, prefix string
	unit                time.Duration
}

// readGroups returns the CPU time of each slice, service and scope, from the first hierarchy that
// has any. It never returns nil.
func readGroups(cgroups fs.FS) map[string]time.Duration {
	used := map[string]time.Duration{}
	for _, h := range []hierarchy{
		{".", "cpu.stat", "usage_usec ", time.Microsecond},
		{"unified", "cpu.stat", "usage_usec ", time.Microsecond},
		{"cpuacct", "cpuacct.usage", "", time.Nanosecond},
	} {
		h.addGroups(cgroups, used)
		if len(used) > 0 {
			break
		}
	}
	return used
}

// addGroups descends only into slices, because a service arranges its own cgroups.
func (h hierarchy) addGroups(cgroups fs.FS, used map[string]time.Duration) {
	left := maxGroups
	for dirs := []string{""}; len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		entries, _ := fs.ReadDir(cgroups, path.Join(h.mount, dirs[0])) // a unit may end at any time
		for _, e := range entries {
			kind := path.Ext(e.Name())
			if left == 0 || !e.IsDir() || (kind != ".slice" && kind != ".service" && kind != ".scope") {
				continue
			}
			left--
			group := path.Join(dirs[0], e.Name())
			if d, ok := h.readUsage(cgroups, group); ok {
				used[group] = d
			}
			if kind == ".slice" {
				dirs = append(dirs, group)
			}
		}
	}
}

func (h hierarchy) readUsage(cgroups fs.FS, group string) (time.Duration, bool) {
	text, _ := fs.ReadFile(cgroups, path.Join(h.mount, group, h.file)) // "" if it is missing
	line, _, _ := strings.Cut(string(text), "\n")
	n, err := strconv.ParseInt(strings.TrimPrefix(line, h.prefix), 10, 64)
	return time.Duration(n) * h.unit, err == nil
}
