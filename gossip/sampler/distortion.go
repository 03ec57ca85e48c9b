package sampler

import (
	"cmp"
	"io/fs"
	"math"
	"path"
	"time"

	"github.com/prometheus/procfs"
)

// Distortion describes conditions under which host metrics misstate the web server's capacity.
type Distortion struct {
	// Unit is this process's systemd service if it has tighter limits than the host, or else "".
	// Container and slice limits are ignored because they may apply to the web server too.
	Unit   string
	CPUs   float64 // the unit's CPU quota, or 0 if unlimited
	Memory uint64  // the unit's memory limit in bytes, or 0 if unlimited; Sample ignores it

	Stolen float64 // fraction of CPU time stolen by the hypervisor, averaged over about 1 min
}

// Distortion returns the distortion as of the last Sample.
func (h *Host) Distortion() Distortion {
	h.mu.Lock()
	defer h.mu.Unlock()
	d, own := Distortion{Stolen: h.stealAverage}, h.last.systemdUnit
	if own.name != "" && own.cpus < h.last.cpus {
		d.Unit, d.CPUs = own.name, own.cpus
	}
	if own.name != "" && own.memory < cmp.Or(h.last.memTotal, noMemoryLimit) {
		d.Unit, d.Memory = own.name, own.memory
	}
	return d
}

// systemdUnit is a systemd service and its own limits.
type systemdUnit struct {
	name string
	limits
}

// readSystemdUnit returns the systemd service that the cgroups belong to, if any.
func readSystemdUnit(fsys fs.FS, groups []procfs.Cgroup) systemdUnit {
	u := systemdUnit{limits: noLimits()}
	for _, g := range groups {
		if read := limitReaderFor(g); read != nil && path.Ext(g.Path) == ".service" {
			if l, err := read(fsys, path.Join(mountDir(fsys, g), path.Clean("/"+g.Path))); err == nil {
				u = systemdUnit{path.Base(g.Path), u.tightest(l)}
			}
		}
	}
	return u
}

// updateStealAverage updates the moving average of CPU steal. A sample's weight is capped, because
// a migrated or suspended host reports one long period as entirely stolen.
func updateStealAverage(average float64, before, after procfs.CPUStat, period time.Duration) float64 {
	total := func(s procfs.CPUStat) float64 {
		return s.User + s.Nice + s.System + s.Idle + s.Iowait + s.IRQ + s.SoftIRQ + s.Steal
	}
	weight := 1 - math.Exp(-min(period.Abs(), 5*time.Second).Minutes())
	return average + weight*(clampedRatio(after.Steal-before.Steal, total(after)-total(before))-average)
}
