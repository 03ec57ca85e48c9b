package pool

import (
	"context"
	"net"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	_ "backhand/gossip/gossiptest/lab" // keeps t.TempDir short enough for a socket
)

func TestDialUnixWaitsOnFullBacklog(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s")
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: file})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	raw, _ := ln.SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), 0) }) // a backlog of one
	first, err := dialUnix(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	soon, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := dialUnix(soon, file); !(&DialError{err}).Timeout() {
		t.Errorf("got %v, want a timeout", err)
	}
}
