package sampler

import (
	"math"
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"

	"backhand/gossip/node"
)

// cpuPeriod is how a host's CPUs have spent a period, in seconds.
type cpuPeriod struct{ free, nice, busy, stolen float64 }

// cpuPeriodBetween returns the difference of two readings. I/O wait counts as free, since the CPU
// could do other work.
//
// Each counter's delta is clamped separately: iowait can decrease at any time (see proc(5)), and
// all counters can after a suspend or migration.
//
// The kernel counts only a niced task's user time as nice, although a job that copies files runs
// mostly in the kernel. So the system time is divided in the proportion of the user times.
func cpuPeriodBetween(before, after procfs.CPUStat) cpuPeriod {
	delta := func(before, after float64) float64 { return max(0, after-before) }
	// User and Nice already include Guest and GuestNice.
	user, nice := delta(before.User, after.User), delta(before.Nice, after.Nice)
	system := delta(before.System, after.System)
	nicedSystem := system * clampedRatio(nice, nice+user)
	return cpuPeriod{
		free:   delta(before.Idle, after.Idle) + delta(before.Iowait, after.Iowait),
		nice:   nice + nicedSystem,
		busy:   user + system - nicedSystem + delta(before.IRQ, after.IRQ) + delta(before.SoftIRQ, after.SoftIRQ),
		stolen: delta(before.Steal, after.Steal),
	}
}

func (p cpuPeriod) wanted() float64 { return p.nice + p.busy + p.stolen }
func (p cpuPeriod) total() float64  { return p.free + p.wanted() }

// useMeter measures a [node.HostUse] over successive periods.
type useMeter struct {
	use          node.HostUse
	ownTime      time.Duration // the CPU time of this process at the last update
	disk, memory pressureMeter
	pressureAt   time.Time
	isWaiting    bool              // the last pressure was not quiet
	diskTimes    map[string]uint64 // the busy milliseconds of each device, at pressureAt
}

// updateCPU adds a period. quotaUsed is the share of the CPU quota in use, or NaN without a quota.
func (m *useMeter) updateCPU(r *reading, p cpuPeriod, quotaUsed float64, ownTime, period time.Duration) {
	// A niced program gives way to requests, so its time is as good as free.
	m.use.Cores, m.use.CPU = r.cpus, clampedRatio(p.busy, p.total()-p.stolen)
	if !math.IsNaN(quotaUsed) {
		m.use.Cores = r.capacity
		m.use.CPU = max(quotaUsed, 1-(1-m.use.CPU)*r.cpus/r.capacity)
	}
	own := clampedRatio((ownTime - m.ownTime).Seconds(), period.Seconds()*m.use.Cores)
	m.use.CPU = max(0, m.use.CPU-own)
	m.ownTime = ownTime
	m.use.Stolen = updateStolenShare(m.use.Stolen, p, period)
}

// updateStolenShare returns the new mean of the share of the wanted CPU time that was stolen.
//
// Each wakeup of an idle host adds steal time, so a twentieth of its free time is ignored. A
// period counts as far as the host wanted its CPUs. So an idle host keeps its last value, and needs
// no visitor to find out again, but forgets it within about a minute.
func updateStolenShare(mean float64, p cpuPeriod, period time.Duration) float64 {
	const wantedMemory, idleMemory = 500 * time.Millisecond, time.Minute
	if p.total() == 0 {
		return 0
	}
	noise := min(p.stolen, p.free/20)
	stolen, wanted := p.stolen-noise, p.wanted()-noise
	seconds := min(period.Abs(), 5*time.Second).Seconds()
	weight := 1 - math.Exp(-wanted/p.total()*seconds/wantedMemory.Seconds())
	mean *= math.Exp(-seconds / idleMemory.Seconds())
	return mean + weight*(clampedRatio(stolen, wanted)-mean)
}

// While tasks wait for less than quietPressure of the time, the files of PSI are read only once per
// quietPressureInterval.
const (
	quietPressure         = 0.1
	quietPressureInterval = 5 * time.Second
)

// updatePressure measures the waiting for the disk and for memory, if that is due.
//
// PSI also counts a task that sleeps in io_uring, or whose I/O is throttled. Neither delays a page,
// so tasks count as waiting only for as long as a disk was busy.
func (m *useMeter) updatePressure(proc procfs.FS, disks blockdevice.FS, now time.Time) {
	period := now.Sub(m.pressureAt)
	if !m.isWaiting && period.Abs() < quietPressureInterval {
		return
	}
	m.pressureAt = now
	ioWait := m.disk.read(proc, "io", period)
	m.use.DiskWait = min(ioWait, m.readBusiestDisk(disks, period))
	m.use.MemoryWait = m.memory.read(proc, "memory", period)
	m.isWaiting = max(ioWait, m.use.MemoryWait) >= quietPressure
}

// readBusiestDisk returns the largest share of the period since the last call in which a device had
// I/O in progress. It returns 0 if the file is missing or invalid.
func (m *useMeter) readBusiestDisk(disks blockdevice.FS, period time.Duration) (busiest float64) {
	devices, _ := disks.ProcDiskstats()
	before := m.diskTimes
	m.diskTimes = make(map[string]uint64, len(devices))
	for _, d := range devices {
		m.diskTimes[d.DeviceName] = d.IOsTotalTicks
		if earlier, ok := before[d.DeviceName]; ok && d.IOsTotalTicks > earlier {
			busiest = max(busiest, clampedRatio(float64(d.IOsTotalTicks-earlier), float64(period.Milliseconds())))
		}
	}
	return busiest
}

// pressureMeter follows the total of one file of PSI. The kernel's averages would lag, and would
// stay high in a frozen file.
type pressureMeter struct {
	total   uint64 // in µs
	isKnown bool
}

// read returns the share of the period since the last call in which some task waited for the
// resource. It returns 0 if the file is missing or invalid.
func (m *pressureMeter) read(proc procfs.FS, resource string, period time.Duration) float64 {
	before := *m
	p, err := proc.PSIStatsForResource(resource)
	if err != nil || p.Some == nil {
		*m = pressureMeter{}
		return 0
	}
	*m = pressureMeter{p.Some.Total, true}
	if !before.isKnown || m.total < before.total {
		return 0
	}
	return clampedRatio(float64(m.total-before.total), float64(period.Microseconds()))
}

// sumAllowedCPUs returns the times of the CPUs that this process may run on. It returns the total
// if the file lists no others, as when a container shows only its own CPUs under new numbers.
func sumAllowedCPUs(s *procfs.Stat, allowed []int) (sum procfs.CPUStat) {
	if len(allowed) == 0 || len(allowed) >= len(s.CPU) {
		return s.CPUTotal
	}
	for _, number := range allowed {
		c, ok := s.CPU[int64(number)]
		if !ok {
			return s.CPUTotal
		}
		sum = procfs.CPUStat{
			User: sum.User + c.User, Nice: sum.Nice + c.Nice, System: sum.System + c.System,
			Idle: sum.Idle + c.Idle, Iowait: sum.Iowait + c.Iowait, IRQ: sum.IRQ + c.IRQ,
			SoftIRQ: sum.SoftIRQ + c.SoftIRQ, Steal: sum.Steal + c.Steal,
		}
	}
	return sum
}
