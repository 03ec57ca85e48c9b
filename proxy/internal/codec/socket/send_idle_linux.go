package socket

import (
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// SendIdleTime returns how long ago the peer last let TCP send data, and whether the kernel holds
// data that the peer has not received. Without TCP, the time is the maximum.
func SendIdleTime(nc net.Conn) (idle time.Duration, backlog bool) {
	idle = math.MaxInt64
	if raw := rawTCPConn(nc); raw != nil {
		_ = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				idle = time.Duration(info.Last_data_sent) * time.Millisecond
				backlog = info.Notsent_bytes > 0 || info.Unacked > 0
			}
		})
	}
	return idle, backlog
}
