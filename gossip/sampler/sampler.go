package sampler

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"backhand/gossip/node"
)

// Where Linux shows its figures.
const (
	ProcRoot   = "/proc"
	CgroupRoot = "/sys/fs/cgroup"
)

// A Sampler measures a host. Shares of time are of the time since the call before; now is when the figures are taken.
// With an error it returns what could be measured all the same, and for the rest the last figures that were good. Speed, SendLate
// and Dispatched are not its business and 0.
type Sampler interface {
	Sample(now time.Time) (node.Stats, error)
}

// Host is the Sampler of a Linux host. Its methods may be called at the same time by any number of goroutines.
type Host struct {
	proc     procfs.FS
	cgroups  fs.FS
	syscalls *hostSyscalls

	mu           sync.Mutex
	last         reading
	baselineCPU  procfs.CPUStat // where the share of idle time counts from
	baselineTime time.Time      // when that was; zero before the first Sample

	stealAverage float64 // see Distortion
}

// hostSyscalls is what the kernel says without a file.
type hostSyscalls struct {
	numCPU      func() int             // CPUs that this process may run on now
	loadAverage func() (float64, bool) // the load average of the last minute
}

// reading is one look at all files. What could not be read is as it was before; zero, if it never could.
type reading struct {
	stats                  node.Stats
	cpuTimes               procfs.CPUStat
	memTotal, memAvailable uint64 // of the machine
	limits                 limits
	systemdUnit            systemdUnit
	cpus, capacity         float64 // of the machine, and of this process
}

// minIdlePeriod is the shortest time over which idle time is measured. The kernel counts in ticks of 10 ms, so that the share
// over less is mostly chance. Beats that follow a change of state at once come that early.
const minIdlePeriod = 50 * time.Millisecond

// NewHost returns a Sampler over these file systems, usually [ProcRoot] and [CgroupRoot]. It reads them once, so that
// what cannot be measured is known at the start. Without control groups (cgroupRoot is missing) there are no limits.
//
// A host on which some figures cannot be read, since a service manager or a container hides them, is returned beside the error and
// measures the others. It is nil only where there is no proc file system at all.
func NewHost(procRoot, cgroupRoot string) (*Host, error) {
	proc, err := procfs.NewFS(procRoot)
	if err != nil {
		return nil, fmt.Errorf("host metrics need the proc file system at %q: %w", procRoot, err)
	}
	h := &Host{proc: proc, cgroups: os.DirFS(cgroupRoot), syscalls: &hostSyscalls{numCPU: currentNumCPU, loadAverage: currentLoadAverage}}
	err = h.takeFirstReading()
	return h, err
}

// takeFirstReading takes the first look.
func (h *Host) takeFirstReading() (err error) {
	h.last, err = h.readAll(reading{limits: noLimits()})
	h.last.stats.CPUIdle = h.last.idleFractionSince(procfs.CPUStat{}, 0)
	return err
}

// Sample measures the host. CPUIdle is the share of the time since the Sample before, or of that since boot for the
// first; within 50 ms, and where the counters stand still or have gone backwards, it stays what it was. Of a file that cannot be
// read or understood it returns the last figures that were good, and the error. Where there never were any, the load average
// comes from the kernel, the idle time from that, and memory is 0, not known.
func (h *Host) Sample(now time.Time) (node.Stats, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r, err := h.readAll(h.last)
	if period := now.Sub(h.baselineTime); period >= minIdlePeriod || period < 0 {
		r.stats.CPUIdle = r.idleFractionSince(h.baselineCPU, h.last.stats.CPUIdle)
		h.stealAverage = updateStealAverage(h.stealAverage, h.baselineCPU, r.cpuTimes, period)
		h.baselineCPU, h.baselineTime = r.cpuTimes, now
	}
	h.last = r
	return r.stats, err
}

// idleFractionSince returns the share of idle time since the counters stood so, or what it was.
func (r *reading) idleFractionSince(from procfs.CPUStat, previous float64) float64 {
	if r.cpuTimes == (procfs.CPUStat{}) { // it never could be read: not more is idle than the load leaves
		return max(0, 1-r.stats.Load1/r.cpus)
	}
	if share, ok := idleFraction(from, r.cpuTimes); ok {
		return share
	}
	return previous
}

// Capacity returns how many CPUs' worth of time this process may use: 1.5 under a quota of 150 %. It is what Stats.CPUs is
// rounded up from, as of the last Sample, and always above 0.
func (h *Host) Capacity() float64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last.capacity
}

// readAll looks at all files, and returns an error that names those that it could not readAll.
func (h *Host) readAll(last reading) (r reading, err error) {
	r = last
	for _, part := range []struct {
		name string
		read func(*reading) error
	}{
		{"load", h.readLoad},
		{"CPU time", h.readCPU},
		{"CPU pressure", h.readPressure},
		{"memory", h.readMemory},
		{"cgroup limits", h.readLimits},
	} {
		partErr := part.read(&r)
		switch {
		case partErr == nil:
		case err == nil:
			err = fmt.Errorf("%s of this host: %w", part.name, partErr)
		default:
			err = fmt.Errorf("%w; %s: %w", err, part.name, partErr)
		}
	}
	r.applyLimits(h.syscalls.numCPU())
	return r, err
}

// noMemoryLimit is what no machine has. Control groups of version 1 say that there is no limit by a number of that kind.
const noMemoryLimit = 1 << 60

// applyLimits cuts what the machine has to what this process gets of it.
func (r *reading) applyLimits(cpus int) {
	r.cpus = float64(cpus)
	r.capacity = min(r.cpus, r.limits.cpus)
	r.stats.CPUs = max(1, int(math.Ceil(r.capacity)))
	r.stats.MemTotal = min(r.memTotal, r.limits.memory)
	r.stats.MemAvailable = min(r.memAvailable, r.limits.memoryAvailable)
	if r.memTotal == 0 && r.limits.memory < noMemoryLimit {
		r.stats.MemTotal, r.stats.MemAvailable = r.limits.memory, r.limits.memoryAvailable
	}
}

func (h *Host) readLoad(r *reading) error {
	l, err := h.proc.LoadAvg()
	if err == nil && (!(l.Load1 >= 0) || math.IsInf(l.Load1, 1)) {
		err = fmt.Errorf("invalid load average %v", l.Load1)
	}
	if err != nil {
		if load, ok := h.syscalls.loadAverage(); ok {
			r.stats.Load1 = load
		}
		return err
	}
	r.stats.Load1 = l.Load1
	return nil
}

func (h *Host) readCPU(r *reading) error {
	s, err := h.proc.Stat()
	if err != nil {
		return err
	}
	if _, ok := idleFraction(procfs.CPUStat{}, s.CPUTotal); !ok {
		return errors.New(`no CPU times in the "cpu" line of the file "stat"`)
	}
	r.cpuTimes = s.CPUTotal
	return nil
}

// readPressure leaves 0 where the kernel has no PSI: it is older than 4.20, or has it switched off (psi=0), or a container
// hides the file.
func (h *Host) readPressure(r *reading) error {
	p, err := h.proc.PSIStatsForResource("cpu")
	if errors.Is(err, procfs.ErrFileRead) {
		r.stats.Pressure = 0
		return nil
	}
	if err != nil {
		return err
	}
	r.stats.Pressure = 0
	if p.Some != nil {
		r.stats.Pressure = clampedRatio(p.Some.Avg10, 100)
	}
	return nil
}

func (h *Host) readMemory(r *reading) error {
	m, err := h.proc.Meminfo()
	if err != nil {
		return err
	}
	if m.MemTotalBytes == nil || m.MemAvailableBytes == nil {
		return errors.New(`want MemTotal and MemAvailable in the file "meminfo" (Linux 3.14 or newer)`)
	}
	r.memTotal, r.memAvailable = *m.MemTotalBytes, min(*m.MemTotalBytes, *m.MemAvailableBytes)
	return nil
}

func (h *Host) readLimits(r *reading) error {
	l, own, err := readOwnLimits(h.proc, h.cgroups)
	if err == nil {
		r.limits, r.systemdUnit = l, own
	}
	return err
}

// idleFraction returns the share of the time between two readings in which the CPUs had nothing to run, and false if no time
// passed. Waiting for a disk is idleFraction: the CPU could do something else. Time that a hypervisor gave to others is not.
//
// Each counter counts for itself: iowait may fall at any time (proc(5)), and after a suspend or a move to another machine
// all may.
func idleFraction(before, after procfs.CPUStat) (float64, bool) {
	delta := func(before, after float64) float64 { return max(0, after-before) }
	free := delta(before.Idle, after.Idle) + delta(before.Iowait, after.Iowait)
	// Guest and GuestNice are in User and Nice already.
	busy := delta(before.User, after.User) + delta(before.Nice, after.Nice) +
		delta(before.System, after.System) + delta(before.IRQ, after.IRQ) +
		delta(before.SoftIRQ, after.SoftIRQ) + delta(before.Steal, after.Steal)
	if total := free + busy; total > 0 {
		return clampedRatio(free, total), true
	}
	return 0, false
}

// clampedRatio returns part/whole, from 0 to 1 whatever the kernel says.
func clampedRatio(part, whole float64) float64 {
	s := part / whole
	if !(s > 0) { // NaN too
		return 0
	}
	return min(1, s)
}
