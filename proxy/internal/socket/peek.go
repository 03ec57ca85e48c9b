package socket

import "syscall"

// Seen is what a look at a socket showed.
type Seen uint8

// What there is to be seen.
const (
	SeenNothing Seen = iota
	SeenData
	SeenEnd     // or an error
	SeenUnknown // it is no socket
)

// Look tells what the socket has received, also below TLS, without reading it or waiting.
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

// peeker looks at what a socket has received without reading it. It is made once a connection, since a function that is given to
// RawConn is allocated.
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

// peek does not wait.
func (p *peeker) peek() Seen {
	if err := p.raw.Control(p.peekFunc); err != nil {
		return SeenEnd
	}
	return p.result
}
