package sampler

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// currentCPUs returns the numbers of the CPUs in this process's affinity mask. It queries the
// kernel, since runtime.NumCPU misses CPUs added after startup.
func currentCPUs() []int {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil || set.Count() == 0 {
		return slices.Repeat([]int{-1}, runtime.NumCPU()) // their numbers are unknown
	}
	numbers := make([]int, 0, set.Count())
	for i := 0; len(numbers) < cap(numbers); i++ {
		if set.IsSet(i) {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

// processCPUTime returns the CPU time used by this process, or 0 if it is unknown.
func processCPUTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t); err != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

func currentLoadAverage() (float64, bool) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0, false
	}
	return float64(info.Loads[0]) / (1 << 16), true
}

// threadCPUTime returns the CPU time used by the calling thread.
func threadCPUTime() (time.Duration, bool) {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		return 0, false
	}
	return time.Duration(t.Nano()), true
}

// unpolledDir is like [os.DirFS], but does not register files with the runtime's poller. Cgroup
// files support polling, so each one that os opens would wake another thread.
type unpolledDir string

func (d unpolledDir) Open(name string) (fs.File, error) {
	if !fs.ValidPath(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	fd, err := unix.Open(filepath.Join(string(d), name), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}
