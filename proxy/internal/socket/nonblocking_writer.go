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
	conn             net.Conn // TLS, or below itself
	transport        *Below
	pendingPlaintext *Buffer // that TLS has not taken; nil: nothing
	pendingRecords   *Buffer // that the socket has not taken; nil: nothing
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
	b.hasWriter = true
	return &Wire{conn: nc, transport: b}
}

// Read waits for bytes.
func (w *Wire) Read(p []byte) (int, error) { return w.conn.Read(p) }

// Send takes all of p, sends what can be sent without waiting, and reports whether that was all. If not, Drain is next.
func (w *Wire) Send(p []byte) (all bool, err error) { return w.send(p) }

func (w *Wire) send(pieces ...[]byte) (all bool, err error) {
	n := 0
	for _, p := range pieces {
		n += len(p)
	}
	if free := w.transport.startBuffering(n); !free {
		w.pendingPlaintext = NewBuffer(n)
		for _, p := range pieces {
			w.pendingPlaintext = w.pendingPlaintext.Append(p)
		}
		return false, nil
	}
	for _, p := range pieces {
		if _, err := w.conn.Write(p); err != nil {
			return false, err
		}
	}
	s := &w.transport.stream
	defer clear(s.writeBufs[:])
	for w.pendingRecords = w.transport.takeRecords(); w.pendingRecords != nil; w.nextRecords() {
		s.writeBufs[0] = w.pendingRecords.Data()
		if err := s.tryWrite(1); err != nil {
			return false, err
		}
		if w.pendingRecords.Take(w.pendingRecords.Len() - len(s.writeBufs[0])); !w.pendingRecords.Empty() {
			return false, nil
		}
	}
	return true, nil
}

func (w *Wire) nextRecords() {
	w.pendingRecords.Release()
	w.pendingRecords = w.transport.takeRecords()
}

// Drain sends the rest. idle is how long the other end may take for each 64 KiB.
func (w *Wire) Drain(idle time.Duration) error {
	if plain := w.pendingPlaintext; plain != nil {
		w.pendingPlaintext = nil
		_, err := w.conn.Write(plain.Data())
		if plain.Release(); err != nil {
			return err
		}
		w.nextRecords()
	}
	for ; w.pendingRecords != nil; w.nextRecords() {
		if err := w.transport.stream.writeBlocking(w.pendingRecords.Data(), idle); err != nil {
			return err
		}
	}
	return nil
}

// CloseWrite says that nothing more is sent, as far as that can be said.
func (w *Wire) CloseWrite() {
	if tc, ok := w.conn.(*tls.Conn); ok {
		_ = tc.CloseWrite()
	}
	_ = w.transport.CloseWrite()
}

// maxShutdownBytes is how many bytes it takes at most to say good bye in HTTP/2, TLS and TCP.
const maxShutdownBytes = 256

// Delivered reports whether the other end's system has all that was sent, as far as that can be known. lastWords do not count: a
// client that has gone to sleep never takes them.
func (w *Wire) Delivered() bool {
	left := 0
	if s := &w.transport.stream; s.tcp != nil {
		_ = s.raw.Control(func(fd uintptr) { left, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return left <= maxShutdownBytes
}

// Close closes the socket, without a word of TLS, for which it might have to wait.
func (w *Wire) Close() error { return w.transport.Close() }

// GiveAway returns the connection to one who writes to it by himself from now on, with deadlines of his own. Nobody uses it meanwhile.
func (s *Stream) GiveAway() net.Conn {
	if s.tlsWriter != nil {
		s.tlsWriter.transport.hasWriter = false
	}
	_ = s.nc.SetDeadline(time.Time{})
	return s.nc
}
