package demo

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"

	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip"
)

func TestCrashClosesAllSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const addr = "10.0.0.1:80"
		lan := hostnettest.New(1)
		n := &crashableNetwork{Network: lan.Boot(netip.MustParseAddr("10.0.0.1"))}
		front := lan.Boot(netip.MustParseAddr("10.0.0.2"))
		dial := func() (net.Conn, error) { return front.Dial(t.Context(), new(net.Dialer), "tcp", addr) }
		ln, err := n.Listen(new(net.ListenConfig), "tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := dial()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ln.Accept(); err != nil {
			t.Fatal(err)
		}
		beats, err := n.OpenGroup(gossip.SocketConfig{Destination: multicastGroup(1)})
		if err != nil {
			t.Fatal(err)
		}

		n.crash()
		if err := beats.Send([]byte("leaving")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("sending a beat: got %v, want %v", err, net.ErrClosed)
		}
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("reading from an open connection: got %v, want EOF", err)
		}
		if _, err := n.Listen(new(net.ListenConfig), "tcp", addr); err == nil {
			t.Error("the agent can reopen its listener")
		}
		if _, err := dial(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("connecting: got %v, want %v", err, syscall.ECONNREFUSED)
		}
	})
}
