package pool

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"
	"time"

	"backhand/proxy/internal/certtest"
	"backhand/proxy/internal/codec/socket"
)

// memberPair returns a connection from a pool, and the member's end of it.
func memberPair(t *testing.T, kind string) (*Conn, net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	cert, roots := certtest.New(t)
	accepted := make(chan net.Conn, 1)
	dial := func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
		if kind == "pipe" {
			a, b := net.Pipe()
			accepted <- b
			return a, nil
		}
		c, err := DialTCP(ctx, from, addr)
		if err != nil {
			return nil, err
		}
		m, err := ln.Accept()
		if err == nil && kind == "TLS" {
			s := tls.Server(m, &tls.Config{Certificates: []tls.Certificate{cert}})
			go func() { _ = s.Handshake() }()
			m = s
		}
		accepted <- m
		return c, err
	}
	ps := NewSet(Config{Dial: dial})
	d := Destination{Addr: ln.Addr().String(), TLS: kind == "TLS", Kind: ToOrigin}
	p := ps.PoolFor(d, &Options{TLS: &tls.Config{RootCAs: roots}}, 10*time.Second)
	c, err := p.Open(t.Context(), ConnRequest{}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	m := <-accepted
	t.Cleanup(func() { c.Drop(); _ = m.Close() })
	return c, m
}

// waitReadable waits until data is readable on c. It does nothing if c is not a socket.
func waitReadable(t *testing.T, c *Conn) {
	t.Helper()
	for end := time.Now().Add(10 * time.Second); c.Peek() == socket.PeekEmpty; runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatal("nothing arrives")
		}
	}
}

func TestClosedByPeer(t *testing.T) {
	closes := func(m net.Conn) { _ = m.Close() }
	writes := func(m net.Conn) { go func() { _, _ = io.WriteString(m, "x") }() }
	for _, kind := range []string{"TCP", "TLS", "pipe"} {
		for _, row := range []struct {
			name string
			does func(net.Conn)
			want bool
		}{
			{"that is silent", nil, false},
			{"that closed", closes, true},
			{"that was reset", func(m net.Conn) {
				if s, ok := m.(*tls.Conn); ok {
					m = s.NetConn()
				}
				if tcp, ok := m.(*net.TCPConn); ok {
					_ = tcp.SetLinger(0)
				}
				_ = m.Close()
			}, true},
			{"that sent something", writes, true},
		} {
			t.Run(kind+" "+row.name, func(t *testing.T) {
				c, m := memberPair(t, kind)
				if kind == "TLS" { // simulates the state after a first response, when session tickets have been read
					go func() { _, _ = io.WriteString(m, "1") }()
					if _, err := io.ReadFull(c.Conn(), make([]byte, 1)); err != nil {
						t.Fatal(err)
					}
				}
				c.uses = 1
				if c.ClosedByPeer() {
					t.Fatal("a new connection is reported as closed")
				}
				if row.does != nil {
					row.does(m)
					waitReadable(t, c)
				}
				got := c.ClosedByPeer()
				for try := 0; kind == "pipe" && got != row.want && try < 10000; try++ {
					got = c.ClosedByPeer() // the peer's goroutine may not have run yet
				}
				if got != row.want {
					t.Errorf("closed: %v, want %v", got, row.want)
				}
				if row.does == nil {
					writes(m)
					if _, err := io.ReadFull(c.Conn(), make([]byte, 1)); err != nil {
						t.Errorf("read after ClosedByPeer: %v", err)
					}
				}
			})
		}
	}
}

func TestClosedByPeerOfANewTLSConnection(t *testing.T) {
	c, m := memberPair(t, "TLS")
	if err := m.(*tls.Conn).Handshake(); err != nil { // without the handshake, closing would send a reset
		t.Fatal(err)
	}
	waitReadable(t, c)
	if c.ClosedByPeer() {
		t.Error("session tickets made the connection look closed")
	}
	c.tlsConfig = (&tls.Config{SessionTicketsDisabled: true})
	if !c.ClosedByPeer() {
		t.Error("without session tickets, a record such as close_notify must count as closed")
	}
}

func TestClosedByPeerReadsNothing(t *testing.T) {
	c, m := memberPair(t, "TCP")
	if c.ClosedByPeer() {
		t.Fatal("an open connection is reported as closed")
	}
	if _, err := io.WriteString(m, "x"); err != nil {
		t.Fatal(err)
	}
	waitReadable(t, c)
	b := make([]byte, 1)
	if !c.ClosedByPeer() || c.TCP() == nil {
		t.Fatal("ClosedByPeer did not see the unexpected data on a TCP connection")
	}
	if n, err := c.Conn().Read(b); n != 1 || err != nil {
		t.Errorf("read %d, %v; want the peeked byte", n, err)
	}
	// ClosedByPeer must give the right result even if the read deadline has passed.
	_ = c.Conn().SetReadDeadline(time.Unix(1, 0))
	if _, err := c.Conn().Read(b); !errors.Is(err, os.ErrDeadlineExceeded) || c.ClosedByPeer() {
		t.Errorf("got %v, want a timeout and an open connection", err)
	}
}
