package socket

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// newStreamPair returns a stream over TCP, and the other end of it.
func newStreamPair(t *testing.T) (*Stream, net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	s := new(Stream)
	s.Init(near)
	return s, far
}

// waitReadable waits until data is readable.
func waitReadable(t *testing.T, s *Stream) {
	t.Helper()
	_ = s.nc.SetReadDeadline(time.Now().Add(10 * time.Second))
	if err := s.raw.Read(func(fd uintptr) bool { return peek(fd) != PeekEmpty }); err != nil {
		t.Fatal(err)
	}
	_ = s.nc.SetReadDeadline(time.Time{})
}

// RoundTrip must not send a request on a reused connection if the peer has closed it or has sent
// unsolicited data. Such data would be mistaken for the response.
func TestRoundTripOnReusedConn(t *testing.T) {
	const request = "request"
	silent := func(net.Conn) {}
	says := func(c net.Conn) { _, _ = io.WriteString(c, "HTTP/1.1 408 Request Timeout\r\n\r\n") }
	closes := func(c net.Conn) { _ = c.(*net.TCPConn).CloseWrite() }
	for _, row := range []struct {
		name string
		does func(net.Conn)
		late bool // the read deadline has already passed
		want error
	}{
		{"idle", silent, false, nil},
		{"idle, deadline passed", silent, true, nil},
		{"unsolicited data", says, false, ErrStaleConn},
		{"unsolicited data, deadline passed", says, true, ErrStaleConn},
		{"closed", closes, false, ErrStaleConn},
		{"closed, deadline passed", closes, true, ErrStaleConn},
	} {
		t.Run(row.name, func(t *testing.T) {
			c, m := newStreamPair(t)
			row.does(m)
			if row.want != nil {
				waitReadable(t, c)
			}
			deadline := time.Now().Add(10 * time.Second)
			if row.late {
				deadline = LongAgo
			}
			if err := c.nc.SetReadDeadline(deadline); err != nil {
				t.Fatal(err)
			}
			got := make(chan string, 1)
			go func() {
				b := make([]byte, len(request))
				n, _ := io.ReadFull(m, b)
				got <- string(b[:n])
				if n > 0 {
					_, _ = io.WriteString(m, "answer")
				}
			}()
			out := NewBuffer(DefaultBufferSize)
			out.w = copy(out.b, request)
			err := c.RoundTrip(out, true, time.Second)
			if row.late && err != nil && TimedOut(err) {
				err = nil // the request was sent, but the response timed out
			}
			_ = c.nc.(*net.TCPConn).CloseWrite()
			want := request
			if row.want != nil {
				want = ""
			}
			if sent := <-got; !errors.Is(err, row.want) || sent != want {
				t.Errorf("the error is %v, want %v; %q was sent, want %q", err, row.want, sent, want)
			}
			if c.request.unsent != nil {
				t.Error("the stream still references the request")
			}
		})
	}
}
