package sampler

import (
	"io/fs"
	"math"
	"path"
	"time"

	"github.com/prometheus/procfs"
)

// Distortion is what makes the figures of a host say something else than how much its web server can do.
type Distortion struct {
	// Unit is the service of systemd that this process is, if that has limits which the rest of the host has not; else "". The
	// limits of a container or a slice may well be the web server's, too.
	Unit   string
	CPUs   float64 // that the unit may use; 0: as many as there are
	Memory uint64  // bytes, likewise

	Stolen float64 // share of the CPUs' time that the hypervisor gave to others, over about the last minute
}

// Distortion returns it, as of the last Sample.
func (h *Host) Distortion() Distortion {
	h.mu.Lock()
	defer h.mu.Unlock()
	d, own := Distortion{Stolen: h.stealAverage}, h.last.systemdUnit
	if own.name != "" && own.cpus < h.last.cpus {
		d.Unit, d.CPUs = own.name, own.cpus
	}
	if own.name != "" && own.memory < h.last.memTotal {
		d.Unit, d.Memory = own.name, own.memory
	}
	return d
}

// systemdUnit is a service of systemd with its own limits.
type systemdUnit struct {
	name string
	limits
}

// readSystemdUnit returns the service that the groups are, if they are one.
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

// updateStealAverage brings the average of stolen time up to date. One sample weighs little, however long it took: a host that was moved or
// suspended has lost all of it, once.
func updateStealAverage(average float64, before, after procfs.CPUStat, period time.Duration) float64 {
	total := func(s procfs.CPUStat) float64 {
		return s.User + s.Nice + s.System + s.Idle + s.Iowait + s.IRQ + s.SoftIRQ + s.Steal
	}
	weight := 1 - math.Exp(-min(period.Abs(), 5*time.Second).Minutes())
	return average + weight*(clampedRatio(after.Steal-before.Steal, total(after)-total(before))-average)
}
