package pool

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// tcpRTOMaxMS is the socket option TCP_RTO_MAX_MS.
const tcpRTOMaxMS = 44

// setRemoteSockopts sets best-effort options for a remote peer or a bound source address.
func setRemoteSockopts(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// Zero-window probes back off to two minutes, which delays dead host detection. Linux 6.15
		// and later can cap the interval.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMaxMS, 3000) // ms
		// Otherwise each connection needs its own local port, however many members there are.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
	})
}
