package pool

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// tcpRTOMaxMS is the socket option TCP_RTO_MAX_MS.
const tcpRTOMaxMS = 44

// setRemoteSockopts sets up a socket before it connects to another host, or from an address of ours. Neither option is vital.
func setRemoteSockopts(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// A window that is closed is probed less and less often, after a while every two minutes, and only then is it seen that
		// the host is gone. Linux 6.15 and later let that be bounded.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMaxMS, 3000) // ms
		// Else each connection would need a port of its own on this address, however many members there are.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
	})
}
