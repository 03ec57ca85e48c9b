package sampler

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"

	"backhand/gossip/node"
)

// Standard mount points of procfs and the cgroup file system.
const (
	ProcRoot   = "/proc"
	CgroupRoot = "/sys/fs/cgroup"
)

// A Sampler measures a host at time now. Time fractions cover the period since the previous call.
// On error, Sample returns what it could measure and the last good values for the rest. It leaves
// Speed, SendLate and Dispatched zero.
type Sampler interface {
	Sample(now time.Time) (node.Stats, error)
	// Distortion says what makes the samples misleading, if anything.
	Distortion() Distortion
}

// Host is the Sampler for a Linux host. It is safe for concurrent use.
type Host struct {
	proc     procfs.FS
	disks    blockdevice.FS
	cgroups  fs.FS
	syscalls *hostSyscalls

	// These are remembered between two calls of Sample.
	mu           sync.Mutex
	last         reading
	baselineCPU  procfs.CPUStat // counters from which idle time is measured
	baselineCPUs []int          // whose counters those are
	baselineUse  quotaUsage     // under a CPU quota
	baselineTime time.Time      // when baselineCPU was read; zero before the first Sample

	stealAverage float64 // see Distortion
	useMeter     useMeter

	diskMeter diskMeter // has its own lock, so that Sample never waits for a disk
}

// hostSyscalls provides the metrics that come from system calls rather than files.
type hostSyscalls struct {
	allowedCPUs func() []int           // numbers of the CPUs that this process may currently run on
	loadAverage func() (float64, bool) // one-minute load average
	ownCPUTime  func() time.Duration   // used by this process so far
}

// reading is one snapshot of all files. Unreadable values keep their previous value, or zero.
type reading struct {
	stats                  node.Stats
	cpuTimes               procfs.CPUStat
	memTotal, memAvailable uint64 // for the whole machine
	limits                 limits
	limitsAt               time.Time // when limits was read
	slowAt                 time.Time // likewise for load, pressure and memory
	takenAt                time.Time
	systemdUnit            systemdUnit
	allowedCPUs            []int
	cpus, capacity         float64 // CPUs of the machine, and this process's share of them
}

// minIdlePeriod is the shortest period over which idle time is measured. The kernel counts in 10 ms
// ticks, so shorter periods, as before a beat triggered by a state change, are mostly noise.
const minIdlePeriod = 50 * time.Millisecond

// NewHost returns a Sampler for the given file systems, usually [ProcRoot] and [CgroupRoot]. It
// reads them once to detect problems at startup. If cgroupRoot is missing, no limits apply.
//
// If a service manager or container hides some metrics, NewHost returns both an error and a Host
// that measures the rest. The Host is nil only if there is no proc file system at all.
func NewHost(procRoot, cgroupRoot string) (*Host, error) {
	proc, procErr := procfs.NewFS(procRoot)
	disks, err := blockdevice.NewFS(procRoot, procRoot) // nothing is read from sysfs
	if err := cmp.Or(procErr, err); err != nil {
		return nil, fmt.Errorf("host metrics need the proc file system at %q: %w", procRoot, err)
	}
	h := &Host{proc: proc, disks: disks, cgroups: unpolledDir(cgroupRoot), syscalls: &hostSyscalls{
		allowedCPUs: currentCPUs, loadAverage: currentLoadAverage, ownCPUTime: processCPUTime,
	}}
	err = h.takeFirstReading()
	return h, err
}

func (h *Host) takeFirstReading() (err error) {
	h.last, err = h.readAll(reading{limits: noLimits()}, time.Time{})
	h.last.stats.CPUIdle = h.last.idleFractionSince(procfs.CPUStat{}, 0)
	return err
}

// Sample measures the host. CPUIdle covers the time since the previous Sample, or since boot for
// the first. It is unchanged if less than 50 ms have passed or the counters have not advanced. If a
// file cannot be read or parsed, Sample returns its last good values and an error. Without any, the
// load comes from sysinfo(2), idle time is estimated from the load, and memory is 0 (unknown).
func (h *Host) Sample(now time.Time) (node.Stats, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r, err := h.readAll(h.last, now)
	if period := now.Sub(h.baselineTime); period >= minIdlePeriod || period < 0 {
		h.measurePeriod(&r, period)
	}
	h.last = r
	return r.stats, err
}

// measurePeriod sets the metrics of r for the period since the baseline, and starts the next.
func (h *Host) measurePeriod(r *reading, period time.Duration) {
	isFirst := h.baselineTime.IsZero()
	if !isFirst && !slices.Equal(r.allowedCPUs, h.baselineCPUs) {
		h.baselineCPU = r.cpuTimes // the counters of other CPUs cannot be compared
	}
	r.stats.CPUIdle = r.idleFractionSince(h.baselineCPU, h.last.stats.CPUIdle)
	var usage quotaUsage
	if r.limits.quotaDir != "" && r.capacity < r.cpus {
		usage = readQuotaUsage(h.cgroups, r.limits.quotaDir)
	}
	spent, quotaUsed := cpuPeriodBetween(h.baselineCPU, r.cpuTimes), math.NaN()
	if idle, ok := usage.idleFractionSince(h.baselineUse, period, r.capacity); ok {
		r.stats.CPUIdle, quotaUsed = idle, 1-idle
		if spent.total() > 0 { // a quota is of no use on a full machine
			r.stats.CPUIdle = min(idle, spent.free/spent.total()*r.cpus/r.capacity)
		}
	}
	if isFirst {
		spent = cpuPeriod{} // the time since boot says nothing about the present
	}
	h.useMeter.updateCPU(r, spent, quotaUsed, h.syscalls.ownCPUTime(), period)
	h.useMeter.updatePressure(h.proc, h.disks, r.takenAt)
	r.stats.Use = h.useMeter.use
	h.stealAverage = updateStealAverage(h.stealAverage, h.baselineCPU, r.cpuTimes, period)
	h.baselineCPU, h.baselineCPUs = r.cpuTimes, r.allowedCPUs
	h.baselineUse, h.baselineTime = usage, r.takenAt
}

// idleFractionSince returns the idle fraction since from, or previous if no time was counted.
func (r *reading) idleFractionSince(from procfs.CPUStat, previous float64) float64 {
	if r.cpuTimes == (procfs.CPUStat{}) { // never readable; estimate from the load average
		return max(0, 1-r.stats.Load1/r.cpus)
	}
	if share, ok := idleFraction(from, r.cpuTimes); ok {
		return share
	}
	return previous
}

// While restingIdle of its CPU time is idle, a host's load, pressure and memory hardly change, and
// are read once per restingInterval. Each file of procfs that is opened wakes a second thread.
const restingIdle, restingInterval = 0.9, 5 * time.Second

// readAll reads the metrics that are due. The error names those that could not be read.
func (h *Host) readAll(last reading, now time.Time) (r reading, err error) {
	r = last
	r.takenAt = now
	r.allowedCPUs = h.syscalls.allowedCPUs()
	read := func(name string, readPart func(*reading) error) {
		switch partErr := readPart(&r); {
		case partErr == nil:
		case err == nil:
			err = fmt.Errorf("%s of this host: %w", name, partErr)
		default:
			err = fmt.Errorf("%w; %s: %w", err, name, partErr)
		}
	}
	read("CPU time", h.readCPU)
	isIdle := err == nil && min(last.stats.CPUIdle, r.idleFractionSince(last.cpuTimes, 1)) >= restingIdle
	if !isIdle || last.slowAt.IsZero() || now.Sub(last.slowAt).Abs() >= restingInterval {
		read("load", h.readLoad)
		read("CPU pressure", h.readPressure)
		read("memory", h.readMemory)
		r.slowAt = now
	}
	read("cgroup limits", h.readLimits)
	if err != nil {
		r.slowAt = time.Time{} // the next sample must report the error too
	}
	r.applyLimits(len(r.allowedCPUs))
	return r, err
}

// noMemoryLimit exceeds any machine's memory. Cgroup v1 reports such a value for "unlimited".
const noMemoryLimit = 1 << 60

// applyLimits caps the machine's CPUs and memory at this process's cgroup limits.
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
	r.cpuTimes = sumAllowedCPUs(&s, r.allowedCPUs)
	return nil
}

// readPressure reads CPU pressure (PSI). It reports 0 if the kernel is older than 4.20, PSI is
// disabled (psi=0), or a container hides the file.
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

// limitsInterval is how long cgroup limits are cached. They rarely change, and reading them takes
// dozens of system calls.
const limitsInterval = 5 * time.Second

// readLimits reads the cgroup limits if they are due. With a memory limit they always are, because
// they include the memory that is still available.
func (h *Host) readLimits(r *reading) error {
	isFresh := !r.limitsAt.IsZero() && r.takenAt.Sub(r.limitsAt).Abs() < limitsInterval
	if isFresh && r.limits.memory >= noMemoryLimit {
		return nil
	}
	l, own, err := readOwnLimits(h.proc, h.cgroups)
	if err == nil {
		r.limits = l
		r.systemdUnit = own
		r.limitsAt = r.takenAt
	}
	return err
}

// idleFraction returns the fraction of CPU time that was idle between two readings, or false if no
// time passed. Steal time is not idle.
func idleFraction(before, after procfs.CPUStat) (float64, bool) {
	p := cpuPeriodBetween(before, after)
	return clampedRatio(p.free, p.total()), p.total() > 0
}

// clampedRatio returns part/whole, clamped to the range [0, 1].
func clampedRatio(part, whole float64) float64 {
	s := part / whole
	if !(s > 0) { // also catches NaN
		return 0
	}
	return min(1, s)
}
