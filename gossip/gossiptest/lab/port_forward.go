//go:build linux

package lab

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// Forward lets a program outside the lab, such as a browser, connect into it. It returns a loopback
// address that forwards connections through this host to the numeric address until the test ends.
func (h *Host) Forward(t testing.TB, address string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("forward to %s at %s: %v", address, h.Name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { h.forwardConn(ctx, in.(*net.TCPConn), address) })
		}
	})
	t.Cleanup(func() {
		cancel()
		ln.Close()
		wg.Wait()
	})
	return ln.Addr().String()
}

// forwardConn copies data in both directions until both are closed or ctx ends.
func (h *Host) forwardConn(ctx context.Context, in *net.TCPConn, address string) {
	defer in.Close()
	conn, err := h.Dial(ctx, "tcp", address)
	if err != nil {
		return // the client sees its connection close
	}
	out := conn.(*net.TCPConn)
	defer out.Close()
	stop := context.AfterFunc(ctx, func() {
		in.Close()
		out.Close()
	})
	defer stop()
	var wg sync.WaitGroup
	for _, direction := range [][2]*net.TCPConn{{in, out}, {out, in}} {
		wg.Go(func() {
			_, _ = io.Copy(direction[1], direction[0])
			_ = direction[1].CloseWrite()
			_ = direction[0].CloseRead()
		})
	}
	wg.Wait()
}
