package socket

import "syscall"

// PeekResult is the result of peeking at a socket.
type PeekResult uint8

const (
	PeekEmpty PeekResult = iota
	PeekData
	PeekClosed      // EOF or an error
	PeekUnsupported // the connection is not a socket
)

// Peek peeks at the underlying socket, even below TLS, without consuming data or blocking.
func (s *Stream) Peek() PeekResult {
	if s.peeker == nil {
		raw := rawTCPConn(s.nc)
		if raw == nil {
			return PeekUnsupported
		}
		s.peeker = newPeeker(raw)
	}
	return s.peeker.peek()
}

// peeker peeks at a socket. It is reused, because a closure passed to RawConn is allocated.
type peeker struct {
	raw      syscall.RawConn
	peekFunc func(fd uintptr)
	result   PeekResult
}

func newPeeker(raw syscall.RawConn) *peeker {
	p := &peeker{raw: raw}
	p.peekFunc = func(fd uintptr) { p.result = peek(fd) }
	return p
}

func (p *peeker) peek() PeekResult {
	if err := p.raw.Control(p.peekFunc); err != nil {
		return PeekClosed
	}
	return p.result
}
