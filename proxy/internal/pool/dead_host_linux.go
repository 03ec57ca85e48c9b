package pool

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const canFeelPulse = true

// feelPulse returns what TCP knows of a connection, and whether it is open.
func feelPulse(raw syscall.RawConn) (p pulse, open bool) {
	err := raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		p = pulse{
			underWay: info.Unacked > 0, probes: int(info.Probes),
			sent:  time.Duration(info.Last_data_sent) * time.Millisecond,
			heard: time.Duration(info.Last_ack_recv) * time.Millisecond,
		}
	})
	return p, err == nil
}
