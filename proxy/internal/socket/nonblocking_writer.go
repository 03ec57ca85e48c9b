package socket

import (
	"crypto/tls"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Wire writes to a Below, through TLS or without, in two steps: what needs no waiting, and the rest. TLS alone cannot: it is of no use
// after a write that was cut short. One goroutine writes at a time.
type Wire struct {
	above net.Conn // TLS, or below itself
	below *Below
	plain *Buffer // that TLS has not taken; nil: nothing
	rest  *Buffer // that the socket has not taken; nil: nothing
}

// NewWire returns the wire of a Below, or of TLS on one whose handshake is done; of any other connection nil.
func NewWire(nc net.Conn) *Wire {
	under := nc
	if tc, ok := nc.(*tls.Conn); ok {
		under = tc.NetConn()
	}
	b, ok := under.(*Below)
	if !ok {
		return nil
	}
	b.wired = true
	return &Wire{above: nc, below: b}
}

// Read waits for bytes.
func (w *Wire) Read(p []byte) (int, error) { return w.above.Read(p) }

// Send takes all of p, sends what can be sent without waiting, and reports whether that was all. If not, Drain is next.
func (w *Wire) Send(p []byte) (all bool, err error) { return w.send(p) }

func (w *Wire) send(pieces ...[]byte) (all bool, err error) {
	n := 0
	for _, p := range pieces {
		n += len(p)
	}
	if free := w.below.hold(n); !free {
		w.plain = NewBuffer(n)
		for _, p := range pieces {
			w.plain = w.plain.Append(p)
		}
		return false, nil
	}
	for _, p := range pieces {
		if _, err := w.above.Write(p); err != nil {
			return false, err
		}
	}
	s := &w.below.socket
	defer clear(s.pieces[:])
	for w.rest = w.below.take(); w.rest != nil; w.next() {
		s.pieces[0] = w.rest.Data()
		if err := s.writeAtOnce(1); err != nil {
			return false, err
		}
		if w.rest.Take(w.rest.Len() - len(s.pieces[0])); !w.rest.Empty() {
			return false, nil
		}
	}
	return true, nil
}

func (w *Wire) next() {
	w.rest.Release()
	w.rest = w.below.take()
}

// Drain sends the rest. idle is how long the other end may take for each 64 KiB.
func (w *Wire) Drain(idle time.Duration) error {
	if plain := w.plain; plain != nil {
		w.plain = nil
		_, err := w.above.Write(plain.Data())
		if plain.Release(); err != nil {
			return err
		}
		w.next()
	}
	for ; w.rest != nil; w.next() {
		if err := w.below.socket.writeSlowly(w.rest.Data(), idle); err != nil {
			return err
		}
	}
	return nil
}

// CloseWrite says that nothing more is sent, as far as that can be said.
func (w *Wire) CloseWrite() {
	if tc, ok := w.above.(*tls.Conn); ok {
		_ = tc.CloseWrite()
	}
	_ = w.below.CloseWrite()
}

// lastWords is how many bytes it takes at most to say good bye in HTTP/2, TLS and TCP.
const lastWords = 256

// Delivered reports whether the other end's system has all that was sent, as far as that can be known. lastWords do not count: a
// client that has gone to sleep never takes them.
func (w *Wire) Delivered() bool {
	left := 0
	if s := &w.below.socket; s.tcp != nil {
		_ = s.raw.Control(func(fd uintptr) { left, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return left <= lastWords
}

// Close closes the socket, without a word of TLS, for which it might have to wait.
func (w *Wire) Close() error { return w.below.Close() }

// GiveAway returns the connection to one who writes to it by himself from now on, with deadlines of his own. Nobody uses it meanwhile.
func (s *Stream) GiveAway() net.Conn {
	if s.wire != nil {
		s.wire.below.wired = false
	}
	_ = s.nc.SetDeadline(time.Time{})
	return s.nc
}
