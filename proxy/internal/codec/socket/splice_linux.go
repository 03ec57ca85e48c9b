package socket

import (
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// pipeSize is the most that one system call moves.
const pipeSize = 1 << 20

// pipe is an empty kernel pipe. It is closed when the pool drops it.
type pipe struct {
	fds     [2]int
	cleanup runtime.Cleanup
}

var pipePool sync.Pool

// getPipe returns nil if the process is out of file descriptors.
func getPipe() *pipe {
	if p, ok := pipePool.Get().(*pipe); ok {
		return p
	}
	p := new(pipe)
	if unix.Pipe2(p.fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		return nil
	}
	_, _ = unix.FcntlInt(uintptr(p.fds[0]), unix.F_SETPIPE_SZ, pipeSize) // a smaller one works too
	p.cleanup = runtime.AddCleanup(p, closePipe, p.fds)
	return p
}

func closePipe(fds [2]int) { _, _ = unix.Close(fds[0]), unix.Close(fds[1]) }

// ErrNoPipe means that SpliceTo has moved nothing, because it could not open a pipe.
var ErrNoPipe = errors.New("no pipe for splicing")

// SpliceTo moves up to limit bytes from a TCP stream that is not Buffered to out. It returns early
// at the end of the input. Unlike those of out.ReadFrom, its system calls bypass the scheduler,
// which would hand the processor to another thread during each of them.
func (s *Stream) SpliceTo(out *net.TCPConn, limit int64) (written int64, err error) {
	to, err := out.SyscallConn()
	if err != nil {
		return 0, err
	}
	p := getPipe()
	if p == nil {
		return 0, ErrNoPipe
	}
	var n, inPipe int64
	var errno syscall.Errno
	fill := func(fd uintptr) bool {
		n, errno = splice(fd, uintptr(p.fds[1]), min(limit-written, pipeSize))
		return errno != syscall.EAGAIN
	}
	drain := func(fd uintptr) bool {
		n, errno = splice(uintptr(p.fds[0]), fd, inPipe)
		return errno != syscall.EAGAIN
	}
	for written < limit {
		if inPipe == 0 {
			err = s.raw.Read(fill)
		} else {
			err = to.Write(drain)
		}
		if err == nil && errno != 0 {
			err = os.NewSyscallError("splice", errno)
		}
		if err != nil || n == 0 {
			break
		}
		if inPipe == 0 {
			inPipe = n
		} else {
			inPipe, written = inPipe-n, written+n
		}
	}
	if inPipe == 0 {
		pipePool.Put(p)
	} else { // its contents must not reach another client
		p.cleanup.Stop()
		closePipe(p.fds)
	}
	return written, err
}

// splice never blocks, because the sockets and the pipe are non-blocking.
func splice(from, to uintptr, n int64) (int64, syscall.Errno) {
	for {
		moved, _, errno := syscall.RawSyscall6(unix.SYS_SPLICE, from, 0, to, 0, uintptr(n), unix.SPLICE_F_NONBLOCK)
		if errno != syscall.EINTR {
			return int64(moved), errno
		}
	}
}
