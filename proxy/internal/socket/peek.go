package socket

import "syscall"

// Seen is the result of peeking at a socket.
type Seen uint8

const (
	SeenNothing Seen = iota
	SeenData
	SeenEnd     // EOF or an error
	SeenUnknown // the connection is not a socket
)

// Look peeks at the underlying socket, even below TLS, without consuming data or blocking.
func (s *Stream) Look() Seen {
	if s.peeker == nil {
		raw := rawTCPConn(s.nc)
		if raw == nil {
			return SeenUnknown
		}
		s.peeker = newPeeker(raw)
	}
	return s.peeker.peek()
}

// peeker peeks at a socket. It is reused, because a closure passed to RawConn is allocated.
type peeker struct {
	raw      syscall.RawConn
	peekFunc func(fd uintptr)
	result   Seen
}

func newPeeker(raw syscall.RawConn) *peeker {
	p := &peeker{raw: raw}
	p.peekFunc = func(fd uintptr) { p.result = peek(fd) }
	return p
}

func (p *peeker) peek() Seen {
	if err := p.raw.Control(p.peekFunc); err != nil {
		return SeenEnd
	}
	return p.result
}
