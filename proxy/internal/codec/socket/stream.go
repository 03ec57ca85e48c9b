// Package socket reads and writes connections with as few system calls as possible, and holds no
// buffer while a connection waits. It is independent of HTTP.
package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// Stream is a buffered connection to a client or a member. Unconsumed input is kept in a pooled
// buffer, which a waiting stream does not hold.
type Stream struct {
	// Fields that every request uses come first: with many connections, they are rarely in cache.

	readBuf       *Buffer               // nil if nothing is buffered
	raw           syscall.RawConn       // nil if the connection has no file descriptor
	readFunc      func(fd uintptr) bool // readNonblocking, bound once to avoid allocation
	MinReadBuffer int                   // initial size of the read buffer
	readErr       error
	readDeadline  lazyDeadline

	request pendingRequest

	writeFunc     func(fd uintptr) // writeNonblocking, bound once to avoid allocation
	numWriteBufs  int
	sendFlags     uint32    // see HoldUntilClose
	writeBufs     [3][]byte // input and remainder of writeNonblocking
	writeErr      error
	tlsWriter     *NonblockingWriter // non-nil if the connection is, or wraps, a TLSTransport
	WriteObserver WriteObserver      // notified when a write blocks; may be nil
	WriteDeadline time.Time          // absolute write deadline; zero means none

	nc           net.Conn
	tcp          *net.TCPConn  // nc, if it is plain TCP
	writeTimeout *WriteTimeout // created when a write first blocks
	peeker       *peeker       // created on first use

	topUpFunc func(fd uintptr) // bound on first use
}

// WriteObserver is an observer that is notified when a write starts and stops waiting for the peer.
type WriteObserver interface{ SetWriteBlocked(yes bool) }

// Conn returns the connection. After setting its read deadline directly, call ForgetDeadline.
func (s *Stream) Conn() net.Conn { return s.nc }

// TCP returns the connection if it is plain TCP, or else nil.
func (s *Stream) TCP() *net.TCPConn { return s.tcp }

// Init initializes a zero Stream with nc. The Stream must not be copied afterwards.
func (s *Stream) Init(nc net.Conn) {
	s.nc, s.tlsWriter = nc, NewNonblockingWriter(nc)
	s.tcp, _ = nc.(*net.TCPConn)
	if sc, ok := nc.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			s.raw = raw
			s.readFunc = s.readNonblocking
			s.writeFunc = s.writeNonblocking
		}
	}
}

// Fill blocks until input arrives and appends it to Data. The stream must not be Full. It returns
// io.EOF if the peer has closed the connection.
func (s *Stream) Fill() error {
	if b := s.readBuf; b != nil {
		if b.Empty() {
			b.r, b.w = 0, 0
		}
		if len(b.Space()) == 0 {
			return errBufferFull // a zero-length read would look like EOF
		}
	}
	if s.raw != nil {
		s.readErr = nil
		if err := s.raw.Read(s.readFunc); err != nil {
			return err
		}
		return s.readErr
	}
	if s.readBuf == nil {
		s.readBuf = NewBuffer(s.MinReadBuffer)
	}
	n, err := s.nc.Read(s.readBuf.Space())
	s.readBuf.w += n
	s.ReleaseIfEmpty()
	if n > 0 {
		return nil
	}
	return err
}

var errBufferFull = errors.New("internal error: the read buffer is full")

// readNonblocking is the RawConn read callback. If there is no input it returns false, which makes
// RawConn wait and call it again. It keeps a buffer only if it has read something.
func (s *Stream) readNonblocking(fd uintptr) bool {
	switch req := &s.request; req.stage {
	case stageToQueue:
		s.enqueueRequest(fd)
		return false
	case stageQueued:
		req.leaveBatch()
		if req.unsent != nil {
			return true // the request was not fully sent, so the input is not its response
		}
	}
	b := s.readBuf
	if b == nil {
		b = NewBuffer(s.MinReadBuffer)
	}
	n, err := receive(fd, b.Space())
	switch {
	case n > 0:
		b.w += n
		s.readBuf = b
		return true
	case s.readBuf == nil:
		b.Release()
	}
	if err == syscall.EAGAIN {
		return false
	}
	if err == nil {
		s.readErr = io.EOF
	} else {
		s.readErr = s.syscallError("read", err)
	}
	return true
}

// syscallError wraps a system call error as package net does.
//
//go:noinline
func (s *Stream) syscallError(call string, err error) error {
	return &net.OpError{Op: call, Net: "tcp", Addr: s.nc.RemoteAddr(), Err: os.NewSyscallError(call, err)}
}

// Write sends up to three slices, in one system call if possible. idle is the timeout per 64 KiB.
func (s *Stream) Write(idle time.Duration, pieces ...[]byte) error {
	n := copy(s.writeBufs[:len(pieces)], pieces)
	defer clear(s.writeBufs[:])
	if s.tlsWriter != nil {
		return s.writeTLS(n, idle)
	}
	if err := s.tryWrite(n); err != nil {
		return err
	}
	for _, p := range s.writeBufs[:n] {
		if err := s.writeBlocking(p, idle); err != nil {
			return err
		}
	}
	return nil
}

// tryWrite writes as much of the first n writeBufs as it can without blocking, and advances them.
func (s *Stream) tryWrite(n int) error {
	if s.raw == nil {
		return nil
	}
	s.numWriteBufs, s.writeErr = n, nil
	if err := s.raw.Control(s.writeFunc); err != nil {
		return err
	}
	if s.writeErr != nil {
		return s.syscallError("write", s.writeErr)
	}
	return nil
}

func (s *Stream) writeTLS(n int, idle time.Duration) error {
	if all, err := s.tlsWriter.send(s.writeBufs[:n]...); all || err != nil {
		return err
	}
	transport := &s.tlsWriter.transport.stream
	transport.WriteObserver, transport.WriteDeadline = s.WriteObserver, s.WriteDeadline
	defer func() { transport.WriteObserver = nil }()
	return s.tlsWriter.Drain(idle)
}

// writeBlocking writes b under the write timeout, waiting for a slow peer.
func (s *Stream) writeBlocking(b []byte, idle time.Duration) error {
	if len(b) == 0 {
		return nil
	}
	if s.WriteObserver != nil {
		s.WriteObserver.SetWriteBlocked(true)
		defer s.WriteObserver.SetWriteBlocked(false)
	}
	if s.writeTimeout == nil {
		s.writeTimeout = NewWriteTimeout(s.nc)
	}
	s.writeTimeout.Start(idle, s.WriteDeadline)
	defer s.writeTimeout.Stop()
	for len(b) > 0 {
		if err := s.writeTimeout.Renew(time.Now()); err != nil {
			return err
		}
		n, err := s.nc.Write(b[:min(len(b), minProgressBytes)])
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
