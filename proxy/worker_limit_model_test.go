package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// workerServer models a web server at localOriginAddr. A request for /DURATION takes that long.
type workerServer struct {
	workers     int  // number of workers, each tied to one connection until it closes; 0: no limit
	apache      bool // send Apache's Server header, and close after 100 requests
	eventLoop   bool // a request blocks all other work
	ignoresEOF  bool // keep a connection open after the client has half-closed it
	acceptDelay time.Duration
	tls         *tls.Config

	backlog chan *queuedConn
	loop    chan struct{} // holds a value while the event loop is blocked

	conns, probes, lastRequests atomic.Int64 // conns excludes the probes, which send nothing
	open                        atomic.Int64 // connections that the client has not closed
}

// start runs the server until the test ends.
func (s *workerServer) start(l *lab) {
	s.backlog, s.loop = make(chan *queuedConn, 4096), make(chan struct{}, 1)
	done := l.t.Context().Done()
	for range max(s.workers, 1) {
		go func() {
			for {
				select {
				case c := <-s.backlog:
					if s.workers > 0 {
						s.serve(c)
					} else {
						go s.serve(c)
					}
				case <-done:
					return
				}
			}
		}()
	}
}

// work simulates a request that takes the duration d. If the server is an event loop, all its other
// requests are blocked meanwhile.
func (s *workerServer) work(d time.Duration, then func()) {
	if s.eventLoop {
		s.loop <- struct{}{}
		defer func() { <-s.loop }()
	}
	time.Sleep(d)
	then()
}

func (s *workerServer) serve(queued *queuedConn) {
	var c net.Conn = queued
	defer s.work(0, func() { _ = queued.Close() })
	time.Sleep(s.acceptDelay)
	if s.tls != nil {
		c = tls.Server(c, s.tls)
	}
	r := bufio.NewReader(c)
	for n := 1; ; n++ {
		req, err := http.ReadRequest(r)
		if err != nil {
			if n == 1 {
				s.probes.Add(1)
			}
			if n == 1 && s.ignoresEOF {
				time.Sleep(4 * time.Second)
			}
			return
		}
		if n == 1 {
			s.conns.Add(1)
		}
		header, last := "", req.Close || (s.apache && n == 100)
		if req.Close {
			s.lastRequests.Add(1)
		}
		if last {
			header = "Connection: close\r\n"
		} else if s.apache {
			header = "Server: Apache/2.4\r\n"
		}
		d, _ := time.ParseDuration(req.URL.Path[strings.LastIndex(req.URL.Path, "/")+1:])
		s.work(d, func() { _, _ = io.WriteString(c, "HTTP/1.1 204 No Content\r\n"+header+"\r\n") })
		if last {
			return
		}
	}
}

// dial connects to the server. As with TCP, it succeeds and buffers data even before the server
// accepts the connection.
func (s *workerServer) dial(context.Context, netip.Addr, string) (net.Conn, error) {
	near, far := net.Pipe()
	c := &queuedConn{Conn: far, data: make(chan []byte, 16), eof: make(chan struct{})}
	s.backlog <- c
	s.open.Add(1)
	return &halfClosingConn{Conn: near, peer: c, onClose: sync.OnceFunc(func() { s.open.Add(-1) })}, nil
}

// queuedConn is the server's end of a simulated connection. It queues incoming data until the
// server reads it.
type queuedConn struct {
	net.Conn
	data   chan []byte
	eof    chan struct{}
	unread []byte
}

// Read reads from the connection, and fails if Apache's keep-alive timeout passes first.
func (c *queuedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		select {
		case c.unread = <-c.data:
		case <-c.eof:
			return 0, io.EOF
		case <-time.After(5 * time.Second):
			return 0, os.ErrDeadlineExceeded
		}
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// halfClosingConn is the client's end of a simulated connection. It can close its sending side
// alone, as TCP can.
type halfClosingConn struct {
	net.Conn
	peer        *queuedConn
	writeClosed atomic.Bool
	onClose     func()
}

func (c *halfClosingConn) Write(b []byte) (int, error) {
	c.peer.data <- append([]byte(nil), b...)
	return len(b), nil
}

func (c *halfClosingConn) CloseWrite() error {
	if !c.writeClosed.Swap(true) {
		close(c.peer.eof)
	}
	return nil
}

func (c *halfClosingConn) Close() error {
	c.onClose()
	_ = c.CloseWrite()
	return c.Conn.Close()
}

func (c *halfClosingConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(localOriginAddr))
}
