package socket

import (
	"crypto/tls"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// NonblockingWriter writes to a [TLSTransport] in a non-blocking Send and a blocking Drain.
// crypto/tls alone cannot, because a partial write breaks it. Writes must not be concurrent.
type NonblockingWriter struct {
	conn             net.Conn // the TLS connection, or transport itself
	transport        *TLSTransport
	pendingPlaintext *Buffer // not yet passed to TLS; may be nil
	pendingRecords   *Buffer // not yet accepted by the socket; may be nil
}

// NewNonblockingWriter returns nil unless nc is a [TLSTransport] or established TLS on one.
func NewNonblockingWriter(nc net.Conn) *NonblockingWriter {
	under := nc
	if tc, ok := nc.(*tls.Conn); ok {
		under = tc.NetConn()
	}
	b, ok := under.(*TLSTransport)
	if !ok {
		return nil
	}
	b.hasWriter = true
	return &NonblockingWriter{conn: nc, transport: b}
}

// Read blocks until data arrives.
func (w *NonblockingWriter) Read(p []byte) (int, error) { return w.conn.Read(p) }

// Send accepts all of p, writes what it can without blocking, and reports whether that was all. If
// not, the caller must call Drain next.
func (w *NonblockingWriter) Send(p []byte) (all bool, err error) { return w.send(p) }

func (w *NonblockingWriter) send(pieces ...[]byte) (all bool, err error) {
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
		w.pendingRecords.Take(w.pendingRecords.Len() - len(s.writeBufs[0]))
		if !w.pendingRecords.Empty() {
			return false, nil
		}
	}
	return true, nil
}

func (w *NonblockingWriter) nextRecords() {
	w.pendingRecords.Release()
	w.pendingRecords = w.transport.takeRecords()
}

// Drain writes what Send left over. idle is the timeout per 64 KiB.
func (w *NonblockingWriter) Drain(idle time.Duration) error {
	if plain := w.pendingPlaintext; plain != nil {
		w.pendingPlaintext = nil
		_, err := w.conn.Write(plain.Data())
		plain.Release()
		if err != nil {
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

// CloseWrite half-closes TLS and the socket, where supported.
func (w *NonblockingWriter) CloseWrite() {
	if tc, ok := w.conn.(*tls.Conn); ok {
		_ = tc.CloseWrite()
	}
	_ = w.transport.CloseWrite()
}

// maxShutdownBytes is the most that the closing messages of HTTP/2, TLS and TCP take together.
const maxShutdownBytes = 256

// Delivered reports whether the peer's kernel appears to have received all data. It ignores the
// last maxShutdownBytes, which a suspended client never acknowledges.
func (w *NonblockingWriter) Delivered() bool {
	left := 0
	if s := &w.transport.stream; s.tcp != nil {
		_ = s.raw.Control(func(fd uintptr) { left, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return left <= maxShutdownBytes
}

// Close closes the socket without a TLS close_notify, which could block.
func (w *NonblockingWriter) Close() error { return w.transport.Close() }

// Hijack hands the connection to a caller that writes to it and sets deadlines directly from now
// on. The stream must not be in use during the call.
func (s *Stream) Hijack() net.Conn {
	if s.tlsWriter != nil {
		s.tlsWriter.transport.hasWriter = false
	}
	_ = s.nc.SetDeadline(time.Time{})
	return s.nc
}
