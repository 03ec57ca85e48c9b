package sampler

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// currentNumCPU asks anew each time, since CPUs are added to machines that run: the runtime's number is that of its start.
func currentNumCPU() int {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil || set.Count() == 0 {
		return runtime.NumCPU()
	}
	return set.Count()
}

func currentLoadAverage() (float64, bool) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0, false
	}
	return float64(info.Loads[0]) / (1 << 16), true
}

// threadCPUTime returns for how long the thread of the caller has run.
func threadCPUTime() (time.Duration, bool) {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		return 0, false
	}
	return time.Duration(t.Nano()), true
}
