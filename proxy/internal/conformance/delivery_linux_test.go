//go:build long

package conformance

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// waitForDelivery waits until the peer's kernel has received everything written to c.
func waitForDelivery(c *net.TCPConn) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	for end := time.Now().Add(stepTimeout); time.Now().Before(end); {
		left := 0
		if raw.Control(func(fd uintptr) { left, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }) != nil || err != nil || left == 0 {
			return
		}
	}
}
