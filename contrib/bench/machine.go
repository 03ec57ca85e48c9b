package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"unsafe"
)

type cpuSet [16]uint64 // 1,024 cores

func (s *cpuSet) size() uintptr { return unsafe.Sizeof(*s) }

// allowedCores returns the calling thread's CPU affinity.
func allowedCores() (list []int, err error) {
	var set cpuSet
	_, _, e := syscall.RawSyscall(syscall.SYS_SCHED_GETAFFINITY, 0, set.size(), uintptr(unsafe.Pointer(&set)))
	if e != 0 {
		return nil, fmt.Errorf("sched_getaffinity: %w", e)
	}
	for i := range 64 * len(set) {
		if set[i/64]&(1<<(i%64)) != 0 {
			list = append(list, i)
		}
	}
	return list, nil
}

// pinThread sets the CPU affinity of a thread; tid 0 is the calling thread.
func pinThread(tid int, list ...int) error {
	var set cpuSet
	for _, core := range list {
		set[core/64] |= 1 << (core % 64)
	}
	_, _, e := syscall.RawSyscall(syscall.SYS_SCHED_SETAFFINITY, uintptr(tid), set.size(), uintptr(unsafe.Pointer(&set)))
	if e != 0 {
		return fmt.Errorf("cores %v: sched_setaffinity: %w", list, e)
	}
	return nil
}

// pinProcess sets the CPU affinity of all threads of this process. New threads inherit it.
func pinProcess(list ...int) error {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, t := range tasks {
		tid, err := strconv.Atoi(t.Name())
		if err != nil {
			continue
		}
		if err := pinThread(tid, list...); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}

// raiseFileLimit raises the open file limit, which children inherit, and returns the new limit.
func raiseFileLimit(want uint64) uint64 {
	limit := syscall.Rlimit{Cur: want, Max: want}
	if syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		return want
	}
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	limit.Cur = min(want, limit.Max)
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	return limit.Cur
}

// portAllocator hands out TCP ports below the ephemeral range that are free on all of 127/8.
type portAllocator struct{ next int }

const firstPort, lastPort = 18101, 28100

func (p *portAllocator) allocate() (int, error) {
	if p.next == 0 { // start at random, because ports are bound later and another run may want them
		p.next = firstPort + rand.IntN(lastPort-firstPort-1000)
	}
	for ; p.next < lastPort; p.next++ {
		// Listening on the wildcard address fails if the port is in use on any address.
		ln, err := net.Listen("tcp4", fmt.Sprintf("0.0.0.0:%d", p.next))
		if err != nil {
			continue
		}
		ln.Close()
		p.next++
		return p.next - 1, nil
	}
	return 0, fmt.Errorf("no port from %d to %d is free", firstPort, lastPort)
}

// makeLogDir creates the access log directory, on tmpfs if possible to avoid measuring the disk.
func makeLogDir(tmp string) (dir, location string, err error) {
	const tmpfs = 0x01021994
	var fs syscall.Statfs_t
	if syscall.Statfs("/dev/shm", &fs) == nil && fs.Type == tmpfs {
		if dir, err := os.MkdirTemp("/dev/shm", "backhand-bench-"); err == nil {
			return dir, "tmpfs", os.Chmod(dir, 0o777|os.ModeSticky)
		}
	}
	dir = filepath.Join(tmp, "logs")
	return dir, "a file in " + tmp, errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o777|os.ModeSticky))
}
