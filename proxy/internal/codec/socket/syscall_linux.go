//go:build !race

package socket

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// receive and send are non-blocking, so they can bypass the scheduler. They avoid read(2) and
// write(2), whose pass through the kernel's file layer costs a fifteenth of a whole request, and
// syscall.Recvfrom and Sendto, which allocate an address.
func receive(fd uintptr, p []byte) (int, error) {
	return socketSyscall(syscall.SYS_RECVFROM, fd, p, syscall.MSG_DONTWAIT)
}

func send(fd uintptr, p []byte, flags uintptr) (int, error) {
	return socketSyscall(syscall.SYS_SENDTO, fd, p, flags|syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL)
}

// sendPieces is send for up to three slices.
func sendPieces(fd uintptr, pieces [][]byte, flags uintptr) (int, error) {
	var iov [3]unix.Iovec
	for i, p := range pieces {
		iov[i].Base = unsafe.SliceData(p)
		iov[i].SetLen(len(p))
	}
	msg := unix.Msghdr{Iov: &iov[0]}
	msg.SetIovlen(len(pieces))
	flags |= syscall.MSG_DONTWAIT | syscall.MSG_NOSIGNAL
	n, _, errno := syscall.RawSyscall(syscall.SYS_SENDMSG, fd, uintptr(unsafe.Pointer(&msg)), flags)
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}

// socketSyscall calls recvfrom or sendto. Like read and write, it returns -1 on error.
func socketSyscall(call, fd uintptr, p []byte, flags uintptr) (int, error) {
	for {
		n, _, errno := syscall.RawSyscall6(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), flags, 0, 0)
		switch errno {
		case 0:
			return int(n), nil
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return -1, syscall.EAGAIN // converting a constant to error does not allocate
		}
		return -1, errno
	}
}
