package socket

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Below is a client's socket as crypto/tls gets it. It reads past Go's layer of files, and keeps the records that a Wire has
// written, so that they leave with one system call. Some of its bytes may have been read already, and its ends may be others than
// those of the socket.
type Below struct {
	net.Conn
	stream        Stream // the same, for writing
	prefetched    []byte
	remote, local netip.AddrPort

	readFunc func(fd uintptr) bool // readReady, bound once
	readBuf  []byte
	readN    int
	readErr  error

	mu            sync.Mutex
	hasWriter     bool    // a Wire writes, and nobody else sets deadlines for that
	buffering     bool    // it does so now
	inDirectWrite bool    // TLS is writing by itself, and may be stuck
	records       *Buffer // nil: nothing is
}

// NewBelow returns one on any connection. An address that is unspecified stays that of the connection.
func NewBelow(nc net.Conn, early []byte, remote, local netip.AddrPort) *Below {
	b := &Below{Conn: nc, prefetched: early, remote: remote, local: local}
	b.stream.Begin(nc)
	b.readFunc = b.readNonblocking
	return b
}

// NetConn returns the socket.
func (b *Below) NetConn() net.Conn { return b.Conn }

// RemoteAddr is the client's.
func (b *Below) RemoteAddr() net.Addr { return addrOr(b.remote, b.Conn.RemoteAddr()) }

// LocalAddr is the address to which the client has connected: a certificate may be for it.
func (b *Below) LocalAddr() net.Addr { return addrOr(b.local, b.Conn.LocalAddr()) }

func addrOr(a netip.AddrPort, other net.Addr) net.Addr {
	if !a.IsValid() || a.Addr().IsUnspecified() {
		return other
	}
	return net.TCPAddrFromAddrPort(a)
}

// Read returns the early bytes first. It is called by one goroutine at a time.
func (b *Below) Read(p []byte) (int, error) {
	if len(b.prefetched) > 0 {
		n := copy(p, b.prefetched)
		if b.prefetched = b.prefetched[n:]; len(b.prefetched) == 0 {
			b.prefetched = nil
		}
		return n, nil
	}
	if b.stream.raw == nil || len(p) == 0 {
		return b.Conn.Read(p)
	}
	b.readBuf = p
	err := b.stream.raw.Read(b.readFunc)
	switch b.readBuf = nil; {
	case err != nil:
		return 0, err
	case b.readErr != nil:
		return 0, b.stream.syscallError("read", b.readErr)
	case b.readN == 0:
		return 0, io.EOF
	}
	return b.readN, nil
}

func (b *Below) readNonblocking(fd uintptr) bool {
	b.readN, b.readErr = receive(fd, b.readBuf)
	return b.readErr != syscall.EAGAIN
}

// TLS also writes by itself, while it is read: alerts, and that it has changed its keys, for which a client may ask at will. That
// has so much time, and behind a write that is stuck so much room.
const (
	directWriteTimeout = 5 * time.Second
	maxTLSReplyBytes   = 2 << 10
)

var errTLSReplyOverflow = errors.New("the client triggers TLS replies faster than it reads them")

// Write sends bytes, or keeps them for the Wire.
func (b *Below) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.buffering {
		if b.hasWriter {
			_ = b.SetWriteDeadline(time.Now().Add(directWriteTimeout))
		}
		b.inDirectWrite = true
		b.mu.Unlock()
		defer func() { b.mu.Lock(); b.inDirectWrite = false }()
		return b.Conn.Write(p)
	}
	if b.records == nil {
		b.records = NewBuffer(maxTLSReplyBytes)
	}
	if len(p) > len(b.records.Space()) {
		return 0, errTLSReplyOverflow
	}
	b.records.Add(copy(b.records.Space(), p))
	return len(p), nil
}

// startBuffering has the records of n bytes kept. The first of a connection have 1 KiB, and none takes more than 100 bytes for itself.
// It reports whether TLS can be written to without waiting.
func (b *Below) startBuffering(n int) (free bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buffering, b.records = true, NewBuffer(n+min(n/8, 2<<10)+n/128+512)
	return !b.inDirectWrite
}

// takeRecords returns what was kept. If that is nothing, no more is.
func (b *Below) takeRecords() *Buffer {
	b.mu.Lock()
	defer b.mu.Unlock()
	records := b.records
	b.records, b.buffering = nil, records != nil
	return records
}

// CloseWrite says that nothing more is sent, where the connection can say so.
func (b *Below) CloseWrite() error { return HalfClose(b.Conn) }

// HalfClose says that nothing more is sent, or returns errors.ErrUnsupported.
func HalfClose(nc net.Conn) error {
	if cw, ok := nc.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return errors.ErrUnsupported
}
