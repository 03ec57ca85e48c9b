package socket

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// peek checks a socket for input. It never blocks, so it can bypass the scheduler, and it costs a
// third of poll(2). It avoids syscall.Recvfrom, which allocates an address.
func peek(fd uintptr) PeekResult {
	var b [1]byte
	n, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&b)), 1,
		syscall.MSG_PEEK|syscall.MSG_DONTWAIT, 0, 0)
	switch {
	case errno == syscall.EAGAIN:
		return PeekEmpty
	case errno == 0 && n > 0:
		return PeekData
	}
	return PeekClosed
}

// peekAll sets Revents for each socket that has pending input or is closed.
func peekAll(sockets []unix.PollFd) {
	if len(sockets) > 1 {
		var noWait unix.Timespec
		_, _, errno := syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&sockets[0])), uintptr(len(sockets)),
			uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
		if errno == 0 {
			return
		}
	}
	for i := range sockets {
		if peek(uintptr(sockets[i].Fd)) != PeekEmpty {
			sockets[i].Revents = unix.POLLIN
		}
	}
}
