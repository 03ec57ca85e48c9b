package socket

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// TLSTransport is the client connection underneath crypto/tls. It reads with raw socket calls, and
// buffers the records that a [NonblockingWriter] writes to send them in one system call. For the
// PROXY protocol, it can replay bytes that were already read and override the socket's addresses.
type TLSTransport struct {
	net.Conn
	stream        Stream // wraps Conn
	prefetched    []byte
	remote, local netip.AddrPort
	certificate   *tls.Certificate

	readFunc func(fd uintptr) bool // readNonblocking, bound once to avoid allocation
	readBuf  []byte
	readN    int
	readErr  error

	mu            sync.Mutex
	hasWriter     bool    // an attached NonblockingWriter sets write deadlines
	buffering     bool    // writes go to records
	inDirectWrite bool    // TLS is writing on its own initiative, and may be blocked
	records       *Buffer // buffered TLS records; nil if there are none
}

// NewTLSTransport wraps nc. early holds bytes already read from it. Unspecified addresses are nc's.
func NewTLSTransport(nc net.Conn, early []byte, remote, local netip.AddrPort) *TLSTransport {
	b := &TLSTransport{Conn: nc, prefetched: early, remote: remote, local: local}
	b.stream.Init(nc)
	b.readFunc = b.readNonblocking
	return b
}

// SetCertificate lets a tls.Config.GetCertificate report its choice, which crypto/tls does not
// reveal. The certificate must have a Leaf.
func (b *TLSTransport) SetCertificate(c *tls.Certificate) { b.certificate = c }

// TakeCertificate returns the argument of SetCertificate, or nil, and releases it.
func (b *TLSTransport) TakeCertificate() (c *tls.Certificate) {
	c, b.certificate = b.certificate, nil
	return c
}

// NetConn returns the underlying connection.
func (b *TLSTransport) NetConn() net.Conn { return b.Conn }

// RemoteAddr returns the client's address.
func (b *TLSTransport) RemoteAddr() net.Addr { return addrOr(b.remote, b.Conn.RemoteAddr()) }

// LocalAddr returns the address to which the client connected, which may select a certificate.
func (b *TLSTransport) LocalAddr() net.Addr { return addrOr(b.local, b.Conn.LocalAddr()) }

func addrOr(a netip.AddrPort, other net.Addr) net.Addr {
	if !a.IsValid() || a.Addr().IsUnspecified() {
		return other
	}
	return net.TCPAddrFromAddrPort(a)
}

// Read returns the prefetched bytes first. It is not safe for concurrent use.
func (b *TLSTransport) Read(p []byte) (int, error) {
	if len(b.prefetched) > 0 {
		n := copy(p, b.prefetched)
		b.prefetched = b.prefetched[n:]
		if len(b.prefetched) == 0 {
			b.prefetched = nil
		}
		return n, nil
	}
	if b.stream.raw == nil || len(p) == 0 {
		return b.Conn.Read(p)
	}
	b.readBuf = p
	err := b.stream.raw.Read(b.readFunc)
	b.readBuf = nil
	switch {
	case err != nil:
		return 0, err
	case b.readErr != nil:
		return 0, b.stream.syscallError("read", b.readErr)
	case b.readN == 0:
		return 0, io.EOF
	}
	return b.readN, nil
}

func (b *TLSTransport) readNonblocking(fd uintptr) bool {
	b.readN, b.readErr = receive(fd, b.readBuf)
	return b.readErr != syscall.EAGAIN
}

// TLS also writes during reads: alerts, and key updates that a client can request at will. These
// constants limit how long such a write may block, and how much may queue behind a blocked one.
const (
	directWriteTimeout = 5 * time.Second
	maxTLSReplyBytes   = 2 << 10
)

var errTLSReplyOverflow = errors.New("the client triggers TLS replies faster than it reads them")

// Write sends p, or buffers it while a [NonblockingWriter] is writing.
func (b *TLSTransport) Write(p []byte) (int, error) {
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

// startBuffering starts collecting the records for n bytes; the first ones hold 1 KiB, and each
// adds at most 100 bytes. It reports whether TLS accepts a write without blocking.
func (b *TLSTransport) startBuffering(n int) (free bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buffering, b.records = true, NewBuffer(n+min(n/8, 2<<10)+n/128+512)
	return !b.inDirectWrite
}

// takeRecords returns the buffered records. If there are none, it returns nil and stops buffering.
func (b *TLSTransport) takeRecords() *Buffer {
	b.mu.Lock()
	defer b.mu.Unlock()
	records := b.records
	b.records, b.buffering = nil, records != nil
	return records
}

// CloseWrite half-closes the connection, if it supports that.
func (b *TLSTransport) CloseWrite() error { return HalfClose(b.Conn) }

// HalfClose shuts down the writing side of nc, or returns errors.ErrUnsupported.
func HalfClose(nc net.Conn) error {
	if cw, ok := nc.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return errors.ErrUnsupported
}
