package pool

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const hasTCPInfo = true

// readTCPInfo returns a connection's TCP state and whether the connection is still open.
func readTCPInfo(raw syscall.RawConn) (p tcpInfo, open bool) {
	err := raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		p = tcpInfo{
			hasUnackedData: info.Unacked > 0, unackedProbes: int(info.Probes),
			sinceLastSend: time.Duration(info.Last_data_sent) * time.Millisecond,
			sinceLastAck:  time.Duration(info.Last_ack_recv) * time.Millisecond,
		}
	})
	return p, err == nil
}
