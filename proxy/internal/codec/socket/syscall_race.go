//go:build race

package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// receive and send are non-blocking. In race builds they use read and write, which the race
// detector treats as synchronization.
func receive(fd uintptr, p []byte) (int, error) { return ignoringEINTR(syscall.Read, int(fd), p) }

func send(fd uintptr, p []byte, _ uintptr) (int, error) {
	return ignoringEINTR(syscall.Write, int(fd), p)
}

func ignoringEINTR(do func(int, []byte) (int, error), fd int, p []byte) (int, error) {
	for {
		n, err := do(fd, p)
		if err != syscall.EINTR {
			return n, err
		}
	}
}

func sendPieces(fd uintptr, pieces [][]byte, _ uintptr) (int, error) {
	return unix.Writev(int(fd), pieces)
}
