package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// tcpBytesAcked returns the total number of bytes that the peer has acknowledged, or 0 if unknown.
func tcpBytesAcked(raw syscall.RawConn) (n uint64) {
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			n = info.Bytes_acked
		}
	})
	return n
}
