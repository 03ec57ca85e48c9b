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

// dialFunc connects to host:port over TCP, from the given local address if that is valid.
type dialFunc func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)

// DialError means that a connection could not be established, so no request was sent.
type DialError struct{ err error }

// Error returns the underlying error's message, which includes the address.
func (e *DialError) Error() string { return e.err.Error() }

// Unwrap returns the underlying network error.
func (e *DialError) Unwrap() error { return e.err }

// Timeout reports whether the dial timed out.
func (e *DialError) Timeout() bool {
	n, ok := errors.AsType[net.Error](e.err)
	return (ok && n.Timeout()) || errors.Is(e.err, context.DeadlineExceeded)
}

// LacksResources reports whether a dial failed because this host ran out of file descriptors, local
// addresses or ports, or memory. Such an error says nothing about the member.
func LacksResources(err error) bool {
	return slices.ContainsFunc([]syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENOBUFS, syscall.ENOMEM,
	}, func(e syscall.Errno) bool { return errors.Is(err, e) })
}

// DialTCP connects to a member. from is the local address by which another agent recognizes and
// trusts this one. The addresses of a host name are tried in the resolver's order.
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

// dialUnix connects to a member's Unix socket. Unlike TCP, a full backlog fails immediately. That
// means the member is busy rather than down, so dialUnix retries.
func dialUnix(ctx context.Context, file string) (net.Conn, error) {
	for delay := time.Millisecond; ; delay = min(2*delay, 50*time.Millisecond) {
		if conn, err := new(net.Dialer).DialContext(ctx, "unix", file); !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
		select {
		case <-ctx.Done(): // the next dial returns the error
		case <-time.After(delay):
		}
	}
}

// tcpKeepAlive returns keep-alive settings that detect a dead host on an idle connection after 6 s.
// Loopback needs no special settings: only the server can die, and TCP reports that.
func tcpKeepAlive(addr string) net.KeepAliveConfig {
	if to, err := netip.ParseAddrPort(addr); err == nil && to.Addr().IsLoopback() {
		return net.KeepAliveConfig{}
	}
	return net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 3}
}

// LastResortDialTimeout is the minimum dial timeout when there is no other member to try. It allows
// for TCP retransmitting a lost SYN after 1 s, and again after 2 s or 3 s.
const LastResortDialTimeout = 4 * time.Second

// Dial connects, sends the PROXY header if any, and completes the TLS handshake, all within the
// connect timeout. A live but busy server may be slow to handshake, so if there is no other member
// to try, the handshake gets the response timeout.
func (p *Pool) Dial(ctx context.Context, s *Settings, w *ConnRequest) (net.Conn, error) {
	conn, a, err := p.dial(ctx, s, w)
	a.markClosed(false) // the caller will not report on the connection
	return conn, err
}

// dial is Dial for a pooled connection. It also returns the connection's arrival, which may be nil.
func (p *Pool) dial(ctx context.Context, s *Settings, w *ConnRequest) (net.Conn, *arrival, error) {
	limit := s.ConnectTimeout
	if w.LastResortTimeout > 0 {
		limit = max(limit, LastResortDialTimeout)
	}
	dialCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, a, err := p.connectTracked(dialCtx, s, w)
	if err != nil {
		return nil, nil, err
	}
	err = writeWithContext(dialCtx, conn, w.ProxyHeader)
	if err != nil {
		_ = conn.Close()
		return nil, nil, fmt.Errorf("PROXY header to %s: %w", p.Addr, err)
	}
	if s.tlsConfig == nil {
		return conn, a, nil
	}
	if w.LastResortTimeout > limit {
		p.set.deadHosts.watch(conn, nil)
		dialCtx, cancel = context.WithTimeout(ctx, w.LastResortTimeout)
		defer cancel()
	}
	tlsConn, err := p.handshake(dialCtx, s, conn, w.ServerName)
	if err != nil {
		_ = conn.Close()
		a.markClosed((&DialError{err}).Timeout())
		return nil, nil, err
	}
	a.markAccepted()
	return tlsConn, a, nil
}

// connectTracked connects to the member. The arrival is nil for the kinds of connections that
// are not watched: HTTP/2, those to agents, and those with a PROXY header, which are never shared.
func (p *Pool) connectTracked(ctx context.Context, s *Settings, w *ConnRequest) (net.Conn, *arrival, error) {
	connect := func() (net.Conn, error) {
		return p.connect(ctx, func(ctx context.Context, addr string) (net.Conn, error) {
			return p.set.Config.Dial(ctx, s.localAddr, addr)
		})
	}
	if p.H2C || w.PeerIsAgent || w.ProxyHeader != nil {
		conn, err := connect()
		return conn, nil, err
	}
	file, isSocket := node.SocketPath(p.Addr)
	if !isSocket {
		file = ""
	}
	return p.set.dialTracked(p, file, connect)
}

// isMemberFailure reports whether a dial error counts against the member. A timeout may be only a
// lost SYN, which TCP retransmits after a second. So it counts only if the dial had the extended
// timeout, or if it is a repeated timeout and no dial has succeeded since it started.
func (p *Pool) isMemberFailure(err error, w *ConnRequest, start time.Time) bool {
	switch {
	case LacksResources(err):
		return false
	case !(&DialError{err}).Timeout() || w.LastResortTimeout > 0:
		_, byName := errors.AsType[*ServerNameError](err)
		return !byName
	case p.lastDialSuccess.Load() >= node.Nanos(start):
		return false
	}
	return p.dialTimeouts.Add(1) > 1
}

func (p *Pool) recordDialSuccess(now time.Time) {
	p.lastDialSuccess.Store(node.Nanos(now))
	p.dialTimeouts.Store(0)
}

func writeWithContext(ctx context.Context, conn net.Conn, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetWriteDeadline(time.Unix(1, 0)) })
	_, err := conn.Write(b)
	if !stop() {
		return ctx.Err() // even if b was written, because the deadline now fails all writes
	}
	return err
}

// contextErr is like ctx.Err, but also reports a passed deadline whose timer has not fired yet,
// because package net checks the deadline itself.
func contextErr(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if d, ok := ctx.Deadline(); ok && !time.Now().Before(d) {
		return context.DeadlineExceeded
	}
	return nil
}
