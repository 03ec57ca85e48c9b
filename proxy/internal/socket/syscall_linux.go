//go:build !race

package socket

import (
	"syscall"
	"unsafe"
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
