package gossip

import (
	"errors"

	"golang.org/x/sys/unix"
)

// netlinkMonitor is an rtnetlink(7) socket that signals interface and address changes. The messages
// are not parsed; callers list the interfaces again. It is not safe for concurrent use.
type netlinkMonitor struct{ fd int }

// openNetlinkMonitor returns an inert monitor if netlink is unavailable, leaving periodic checks.
func openNetlinkMonitor() *netlinkMonitor {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return &netlinkMonitor{fd: -1}
	}
	groups := uint32(unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR)
	if unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}) != nil {
		_ = unix.Close(fd)
		return &netlinkMonitor{fd: -1}
	}
	return &netlinkMonitor{fd: fd}
}

// pollChanges reports whether anything has changed since the last call. It does not block.
func (n *netlinkMonitor) pollChanges() (changed bool) {
	if n.fd < 0 {
		return false
	}
	var b [1]byte // the rest of each message is discarded
	for range 1000 {
		_, _, err := unix.Recvfrom(n.fd, b[:], unix.MSG_DONTWAIT)
		switch {
		case err == nil, errors.Is(err, unix.ENOBUFS): // ENOBUFS: the socket buffer overflowed
			changed = true
		case errors.Is(err, unix.EINTR):
		default:
			return changed
		}
	}
	return changed
}

func (n *netlinkMonitor) close() {
	if n.fd >= 0 {
		_ = unix.Close(n.fd)
	}
}
