//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Do runs f on a thread in the host's network namespace, where sockets that f opens remain. f must
// not exit its goroutine (t.Fatal), and goroutines that it starts run outside the namespace.
func (h *Host) Do(f func() error) error {
	done := make(chan error, 1)
	go func() { done <- h.runInNamespace(f) }()
	return <-done
}

func (h *Host) runInNamespace(f func() error) error {
	runtime.LockOSThread() // unless its namespace is restored, the thread exits with the goroutine
	originalNS, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer originalNS.Close()
	ns, err := os.Open("/run/netns/" + h.Namespace)
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter the network namespace of %s: %w", h.Name, err)
	}
	err = f()
	if unix.Setns(int(originalNS.Fd()), unix.CLONE_NEWNET) == nil {
		runtime.UnlockOSThread()
	}
	return err
}

// errNotNumericAddr rejects hostnames. A lab has no DNS, and Go would query the machine's resolver
// from another goroutine.
var errNotNumericAddr = errors.New("want an IP address and a port")

// Dial connects from this host, as [net.Dialer] does. The address must be numeric.
func (h *Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return openInNamespace(h, "dial", address, func() (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, address)
	})
}

// Listen listens for connections on this host. The address must be numeric.
func (h *Host) Listen(ctx context.Context, network, address string) (net.Listener, error) {
	return openInNamespace(h, "listen", address, func() (net.Listener, error) {
		return (&net.ListenConfig{}).Listen(ctx, network, address)
	})
}

// ListenPacket opens a datagram socket on this host with SO_REUSEADDR, so that it can share a port
// such as an agent's gossip port. The address must be numeric.
func (h *Host) ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error) {
	return openInNamespace(h, "listen", address, func() (net.PacketConn, error) {
		return (&net.ListenConfig{Control: setReuseAddr}).ListenPacket(ctx, network, address)
	})
}

// Interface returns the host's network interface, for joining a group with x/net/ipv4.
func (h *Host) Interface() (*net.Interface, error) {
	var ifi *net.Interface
	err := h.Do(func() (err error) {
		ifi, err = net.InterfaceByName(h.Dev)
		return err
	})
	return ifi, err
}

// HTTPClient returns a client that connects from this host. URLs need numeric hosts; set
// Request.Host to send a name. The client follows no redirects and times out after 30 s.
func (h *Host) HTTPClient(t testing.TB) *http.Client {
	transport := &http.Transport{DialContext: h.Dial, DisableCompression: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{
		Transport:     transport,
		Timeout:       30 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func openInNamespace[T any](h *Host, verb, address string, open func() (T, error)) (T, error) {
	var socket T
	if _, err := netip.ParseAddrPort(address); err != nil {
		return socket, fmt.Errorf("%s %q at %s: %w", verb, address, h.Name, errNotNumericAddr)
	}
	err := h.Do(func() (err error) {
		socket, err = open()
		return err
	})
	return socket, err
}

func setReuseAddr(_, _ string, c syscall.RawConn) error {
	var err error
	return errors.Join(c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	}), err)
}
