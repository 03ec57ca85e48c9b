package listeners

import (
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"backhand/agent/internal/process/hostnet"
)

// listenTCP opens a listener with package net's default TCP keep-alive settings. On Linux, accepted
// connections inherit them, which saves four system calls each.
func listenTCP(network hostnet.Network, addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAlive: -1, Control: func(_, _ string, c syscall.RawConn) error {
		return control(c, enableKeepAlive)
	}}
	return network.Listen(&lc, "tcp", addr)
}

func enableKeepAlive(fd int) error {
	return errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 15), // seconds
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 15),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, 9),
	)
}
