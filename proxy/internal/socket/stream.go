// Package socket reads and writes connections with as few system calls as can be, and without a buffer while they wait. It knows
// nothing of HTTP.
package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// Stream is a connection as bytes, of a client or to a member. What was read and not used yet is in a pooled buffer; a
// stream that waits holds none.
type Stream struct {
	// What each request needs stands together: of many connections none is at hand when its turn comes.

	readBuf      *Buffer               // what was read; nil: nothing
	raw          syscall.RawConn       // of what has a file descriptor; nil: it has none
	readFunc     func(fd uintptr) bool // readReady, bound once
	Least        int                   // bytes of the first buffer that is read into
	readErr      error
	readDeadline lazyDeadline // for reading

	request pendingRequest

	writeFunc    func(fd uintptr) // writeReady, bound once
	numWriteBufs int              // of pieces
	writeBufs    [3][]byte        // to be written by writeReady
	writeErr     error
	tlsWriter    *Wire     // of TLS on a Below; else nil
	Reader       Reader    // is told when whoever is written to takes less than there is; nil: nobody
	EndBy        time.Time // when writing ends in any case; zero: never

	nc           net.Conn
	tcp          *net.TCPConn // the same, if it is plain TCP
	writeTimeout *Patience    // nil: whoever is written to took all at once until now
	peeker       *peeker      // nil: nobody has looked yet
}

// Reader is told of the other end of a connection that it does not take at once what is written to it, and that it has.
type Reader interface{ WaitedFor(yes bool) }

// Conn returns the connection. Who sets its deadline for reading calls ForgetDeadline.
func (s *Stream) Conn() net.Conn { return s.nc }

// TCP returns the connection if it is plain TCP; else nil.
func (s *Stream) TCP() *net.TCPConn { return s.tcp }

// Begin makes the zero Stream one of that connection. It must not be copied from then on.
func (s *Stream) Begin(nc net.Conn) {
	s.nc, s.tlsWriter = nc, NewWire(nc)
	s.tcp, _ = nc.(*net.TCPConn)
	if sc, ok := nc.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			s.raw, s.readFunc, s.writeFunc = raw, s.readNonblocking, s.writeNonblocking
		}
	}
}

// Fill waits until there is more to read, and appends it to Data; the stream is not Full. A connection that was closed by the
// other end is io.EOF.
func (s *Stream) Fill() error {
	if b := s.readBuf; b != nil {
		if b.Empty() {
			b.r, b.w = 0, 0
		}
		if len(b.Space()) == 0 {
			return errBufferFull // what read 0 bytes would look like the end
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
		s.readBuf = NewBuffer(s.Least)
	}
	n, err := s.nc.Read(s.readBuf.Space())
	s.readBuf.w += n
	s.LetGo()
	if n > 0 {
		return nil
	}
	return err
}

var errBufferFull = errors.New("internal error: the read buffer is full")

// readNonblocking reads if there is something to read; else it returns false, which makes RawConn wait and call again. Only
// then is there need for a buffer.
func (s *Stream) readNonblocking(fd uintptr) bool {
	switch req := &s.request; req.stage {
	case stageToQueue:
		s.enqueueRequest(fd)
		return false
	case stageQueued:
		req.leaveBatch()
		if req.unsent != nil {
			return true // what has come is no answer to it
		}
	}
	b := s.readBuf
	if b == nil {
		b = NewBuffer(s.Least)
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

// syscallError returns the error of a system call as package net does.
//
//go:noinline
func (s *Stream) syscallError(call string, err error) error {
	return &net.OpError{Op: call, Net: "tcp", Addr: s.nc.RemoteAddr(), Err: os.NewSyscallError(call, err)}
}

// Write sends up to three pieces, in one system call if it can. idle is how long the other end may take for each 64 KiB.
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

// tryWrite sends of the first n pieces what needs no waiting, and leaves the rest in them.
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

// writeTLS sends the first n pieces through TLS.
func (s *Stream) writeTLS(n int, idle time.Duration) error {
	if all, err := s.tlsWriter.send(s.writeBufs[:n]...); all || err != nil {
		return err
	}
	transport := &s.tlsWriter.transport.stream
	transport.Reader, transport.EndBy = s.Reader, s.EndBy
	defer func() { transport.Reader = nil }()
	return s.tlsWriter.Drain(idle)
}

// writeBlocking sends bytes to one who does not take them at once.
func (s *Stream) writeBlocking(b []byte, idle time.Duration) error {
	if len(b) == 0 {
		return nil
	}
	if s.Reader != nil {
		s.Reader.WaitedFor(true)
		defer s.Reader.WaitedFor(false)
	}
	if s.writeTimeout == nil {
		s.writeTimeout = NewPatience(s.nc)
	}
	s.writeTimeout.Begin(idle, s.EndBy)
	defer s.writeTimeout.End()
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
