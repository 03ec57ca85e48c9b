package load

import (
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// preciseTimer sleeps on a timerfd, because time.Sleep wakes up to a millisecond late.
type preciseTimer struct {
	file *os.File
	fd   uintptr
}

func newPreciseTimer() (*preciseTimer, error) {
	const clockMonotonic = 1
	fd, _, e := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if e != 0 {
		return nil, fmt.Errorf("create a timer: %w", e)
	}
	// The descriptor is non-blocking, so the runtime polls it.
	return &preciseTimer{os.NewFile(fd, "timer"), fd}, nil
}

func (t *preciseTimer) close() { t.file.Close() }

func (t *preciseTimer) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	setting := [2]syscall.Timespec{{}, syscall.NsecToTimespec(int64(d))}
	if _, _, e := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, t.fd, 0, uintptr(unsafe.Pointer(&setting)), 0, 0, 0); e != 0 {
		return fmt.Errorf("set a timer: %w", e)
	}
	var expired [8]byte
	_, err := t.file.Read(expired[:])
	return err
}
