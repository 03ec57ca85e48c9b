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
	socket        Stream // the same, for writing
	early         []byte
	remote, local netip.AddrPort

	ready func(fd uintptr) bool // readReady, bound once
	into  []byte
	got   int
	err   error

	mu      sync.Mutex
	wired   bool    // a Wire writes, and nobody else sets deadlines for that
	holding bool    // it does so now
	aside   bool    // TLS is writing by itself, and may be stuck
	held    *Buffer // nil: nothing is
}

// NewBelow returns one on any connection. An address that is unspecified stays that of the connection.
func NewBelow(nc net.Conn, early []byte, remote, local netip.AddrPort) *Below {
	b := &Below{Conn: nc, early: early, remote: remote, local: local}
	b.socket.Begin(nc)
	b.ready = b.readReady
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
	if len(b.early) > 0 {
		n := copy(p, b.early)
		if b.early = b.early[n:]; len(b.early) == 0 {
			b.early = nil
		}
		return n, nil
	}
	if b.socket.raw == nil || len(p) == 0 {
		return b.Conn.Read(p)
	}
	b.into = p
	err := b.socket.raw.Read(b.ready)
	switch b.into = nil; {
	case err != nil:
		return 0, err
	case b.err != nil:
		return 0, b.socket.systemError("read", b.err)
	case b.got == 0:
		return 0, io.EOF
	}
	return b.got, nil
}

func (b *Below) readReady(fd uintptr) bool {
	b.got, b.err = receive(fd, b.into)
	return b.err != syscall.EAGAIN
}

// TLS also writes by itself, while it is read: alerts, and that it has changed its keys, for which a client may ask at will. That
// has so much time, and behind a write that is stuck so much room.
const (
	asideTime = 5 * time.Second
	asideRoom = 2 << 10
)

var errAside = errors.New("the client triggers TLS replies faster than it reads them")

// Write sends bytes, or keeps them for the Wire.
func (b *Below) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.holding {
		if b.wired {
			_ = b.SetWriteDeadline(time.Now().Add(asideTime))
		}
		b.aside = true
		b.mu.Unlock()
		defer func() { b.mu.Lock(); b.aside = false }()
		return b.Conn.Write(p)
	}
	if b.held == nil {
		b.held = NewBuffer(asideRoom)
	}
	if len(p) > len(b.held.Space()) {
		return 0, errAside
	}
	b.held.Add(copy(b.held.Space(), p))
	return len(p), nil
}

// hold has the records of n bytes kept. The first of a connection have 1 KiB, and none takes more than 100 bytes for itself.
// It reports whether TLS can be written to without waiting.
func (b *Below) hold(n int) (free bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holding, b.held = true, NewBuffer(n+min(n/8, 2<<10)+n/128+512)
	return !b.aside
}

// take returns what was kept. If that is nothing, no more is.
func (b *Below) take() *Buffer {
	b.mu.Lock()
	defer b.mu.Unlock()
	held := b.held
	b.held, b.holding = nil, held != nil
	return held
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
