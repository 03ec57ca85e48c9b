package pool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"backhand/gossip/node"
)

// dialFunc makes a TCP connection from an address, if it is valid, to host:port.
type dialFunc func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)

// DialError says that a connection could not be made, so that nothing was sent.
type DialError struct{ err error }

// Error names the address, as those of package net do.
func (e *DialError) Error() string { return e.err.Error() }

// Unwrap returns the error of the network.
func (e *DialError) Unwrap() error { return e.err }

// Timeout reports whether it took too long.
func (e *DialError) Timeout() bool {
	n, ok := errors.AsType[net.Error](e.err)
	return ok && n.Timeout() || errors.Is(e.err, context.DeadlineExceeded)
}

// LacksResources reports whether a connection could not be made for want of something on this host, so that it says
// nothing of the member: file descriptors, of ours or of all processes; an address or port to dial from; memory.
func LacksResources(err error) bool {
	return slices.ContainsFunc([]syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENOBUFS, syscall.ENOMEM,
	}, func(e syscall.Errno) bool { return errors.Is(err, e) })
}

// DialTCP connects to a member: to another agent from our own address, by which it believes us. Of a name with several
// addresses, they are tried in the resolver's order.
func DialTCP(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: tcpKeepAlive(addr)}
	to, err := netip.ParseAddrPort(addr)
	if err != nil || !to.Addr().IsLoopback() {
		d.Control = setRemoteSockopts
	}
	if err == nil && from.IsValid() && to.Addr().Is4() == from.Is4() {
		d.LocalAddr, d.Control = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), setRemoteSockopts
	}
	return d.DialContext(ctx, "tcp", addr)
}

// dialUnix connects to a member at a Unix socket. One whose queue is full says so at once, where TCP would wait: it is busy, not gone.
func dialUnix(ctx context.Context, file string) (net.Conn, error) {
	for delay := time.Millisecond; ; delay = min(2*delay, 50*time.Millisecond) {
		if conn, err := new(net.Dialer).DialContext(ctx, "unix", file); !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
		select {
		case <-ctx.Done(): // which the next dial says
		case <-time.After(delay):
		}
	}
}

// tcpKeepAlive returns how TCP asks for a member that says nothing while nothing is under way: one whose host is gone is
// noticed after 6 s. On this host, only the server itself can go, and then TCP says so.
func tcpKeepAlive(addr string) net.KeepAliveConfig {
	if to, err := netip.ParseAddrPort(addr); err == nil && to.Addr().IsLoopback() {
		return net.KeepAliveConfig{}
	}
	return net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 3}
}

// PatientDial is for how long a connection is waited for where nobody else can be asked. TCP sends again what got lost on
// the way after 1 s, 2 s or 3 s, and later.
const PatientDial = 4 * time.Second

// Dial makes a connection within the time for it: TCP, the PROXY header, if there is one, and TLS. A server that is busy may
// take long for the latter, though its host is there: if nobody else can be asked, it has as long as for an answer.
func (p *Pool) Dial(ctx context.Context, s *Settings, w *Want) (net.Conn, error) {
	limit := s.Connect
	if w.Patience > 0 {
		limit = max(limit, PatientDial)
	}
	dialCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	dial := p.set.Config.Dial
	if dial == nil {
		dial = DialTCP
	}
	conn, err := p.connect(dialCtx, func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, s.localAddr, addr) })
	if err != nil {
		return nil, err
	}
	if err = writeWithContext(dialCtx, conn, w.Header); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("PROXY header to %s: %w", p.Addr, err)
	}
	if s.tlsConfig == nil {
		return conn, nil
	}
	if w.Patience > limit {
		p.set.deadHosts.watch(conn, nil)
		dialCtx, cancel = context.WithTimeout(ctx, w.Patience)
		defer cancel()
	}
	tlsConn, err := p.handshake(dialCtx, s, conn, w.Name)
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return tlsConn, nil
}

// isMemberFailure reports whether a dial that failed says something of the member. One that took too long need not: a SYN may have been
// lost, which TCP sends again only after a second. It does if nobody has got through since it began, and it is not the only
// one, or had the time.
func (p *Pool) isMemberFailure(err error, w *Want, start time.Time) bool {
	switch {
	case LacksResources(err):
		return false
	case !(&DialError{err}).Timeout() || w.Patience > 0:
		_, byName := errors.AsType[*NameError](err)
		return !byName
	case p.lastDialSuccess.Load() >= node.Nanos(start):
		return false
	}
	return p.dialTimeouts.Add(1) > 1
}

// recordDialSuccess notes that a connection was made.
func (p *Pool) recordDialSuccess(now time.Time) {
	p.lastDialSuccess.Store(node.Nanos(now))
	p.dialTimeouts.Store(0)
}

// writeWithContext writes b before ctx ends.
func writeWithContext(ctx context.Context, conn net.Conn, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetWriteDeadline(time.Unix(1, 0)) })
	_, err := conn.Write(b)
	if !stop() {
		return ctx.Err() // even if it was written: from now on writing fails
	}
	return err
}

// contextErr returns with what a context has contextErr, or nil. One whose deadline has passed has contextErr, even if its timer is
// late: package net goes by the deadline.
func contextErr(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if d, ok := ctx.Deadline(); ok && !time.Now().Before(d) {
		return context.DeadlineExceeded
	}
	return nil
}
