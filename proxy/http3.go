package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"backhand/gossip/node"
	"backhand/proxy/internal/codec/h3"
	"backhand/proxy/internal/codec/stream"
	"backhand/proxy/internal/routing/filter"
)

// http3State is a server's state for HTTP/3.
type http3State struct {
	enabled  atomic.Bool                 // ServerConfig.HTTP3, with TLS
	listener atomic.Pointer[h3.Listener] // nil unless ServeHTTP3 is running
	open     atomic.Int64                // connections
	faults   atomic.Uint64
}

// acceptsHTTP3 reports whether the server wants new HTTP/3 connections.
func (s *Server) acceptsHTTP3() bool { return s.http3.enabled.Load() && !s.closing.Load() }

// http3PollInterval is how often ServeHTTP3 checks whether it is still needed.
const http3PollInterval = 250 * time.Millisecond

// ServeHTTP3 serves HTTP/3 on a UDP socket, which it does not close. It returns nil once its last
// connection has ended after Shutdown or Close, or after SetConfig has cleared ServerConfig.HTTP3.
// Only one call may run at a time.
//
// Connection IDs have 7 bytes and start with idPrefix, so that a packet filter can steer clients
// among processes. resetKey must be secret and belong to this address only. If it survives a crash,
// clients learn at once that their connections are gone (RFC 9000, section 10.3).
func (s *Server) ServeHTTP3(conn net.PacketConn, idPrefix byte, resetKey [32]byte) error {
	ln, err := h3.Listen(conn, h3.ListenConfig{
		IDPrefix: idPrefix, ResetKey: resetKey, Budget: &s.h.connLimiter.streams,
		TLS:    func() *tls.Config { return s.cfg.Load().tls },
		Limits: func() *stream.Limits { return &s.h.site.Load().http2 },
		Admit:  s.admitHandshake,
		HandshakeFailed: func(client net.Addr, err error) {
			s.badTLS.Add(1)
			s.h.logLimited(slog.LevelDebug, "QUIC handshake failed", "client", client.String(), "err", err)
		},
	})
	if err != nil {
		return fmt.Errorf("serving HTTP/3 on %s: %w", conn.LocalAddr(), err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer ln.Close()
	s.http3.listener.Store(ln)
	defer s.http3.listener.Store(nil)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	wg.Go(func() {
		defer cancel()
		s.awaitHTTP3End(ctx, ln)
	})
	err = ln.Serve(ctx, s.handleQUICConn)
	if ctx.Err() == nil {
		return fmt.Errorf("serving HTTP/3 on %s: %w", conn.LocalAddr(), err)
	}
	return nil
}

// awaitHTTP3End returns when ln is no longer needed or ctx is done.
func (s *Server) awaitHTTP3End(ctx context.Context, ln *h3.Listener) {
	ticker := time.NewTicker(http3PollInterval)
	defer ticker.Stop()
	for stop := s.stop; s.acceptsHTTP3() || (ln.Handshakes() > 0 && !s.conns.isClosed()) || s.http3.open.Load() > 0; {
		select {
		case <-ticker.C:
		case <-stop:
			stop = nil
		case <-ctx.Done():
			return
		}
	}
}

// admitHandshake applies the connection limits before a QUIC handshake, so that a browser sees it
// fail and uses TCP. Nothing is reserved yet, because the client's address may be forged.
func (s *Server) admitHandshake(client netip.Addr, handshakes int) bool {
	if !s.acceptsHTTP3() {
		return false
	}
	s.accepted.Add(1)
	if !s.h.connLimiter.hasRoom(s, handshakes+1) {
		s.refusedByLimiter.Add(1)
		return false
	}
	cfg := s.cfg.Load()
	setting := s.conns.exceededLimit(client, cfg.MaxConns, cfg.MaxConnsPerAddr)
	if setting != "" {
		s.h.logLimited(slog.LevelWarn, "client rejected by a limit", "client", client.String(), "setting", setting)
	}
	return setting == ""
}

// h3Conn is an HTTP/3 client connection. It implements h3.Handler.
type h3Conn struct {
	s       *Server
	tracked *trackedConn
	quic    *quic.Conn
	engine  *h3.Conn
}

// handleQUICConn starts serving a connection after its handshake, or closes it at a limit.
func (s *Server) handleQUICConn(qc *quic.Conn) {
	cfg := s.cfg.Load()
	t := &trackedConn{client: h3.AddrPort(qc.RemoteAddr()), local: h3.AddrPort(qc.LocalAddr())}
	c := &h3Conn{s: s, tracked: t, quic: qc}
	account := s.h.connLimiter.streams.Open(node.ClientKey(t.client.Addr()))
	c.engine, t.http3 = h3.NewConn(qc, c, account), c
	t.engine.Store(c.engine)
	t.info = connInfo{
		peer: t.client.Addr(), peerPort: t.client.Port(), socketPeer: t.client.Addr(), local: t.local,
		tls: true, noHops: cfg.NoHops, proto: "HTTP/3.0", pinnedConns: &t.pinnedConns, listener: cfg.Name,
		cert: filter.NewClientCert(qc.ConnectionState().TLS.PeerCertificates), tlsServer: s,
	}
	s.h.connLimiter.open.Add(1) // admitHandshake has checked that it fits
	s.http3.open.Add(1)
	admitted := s.conns.add(t, cfg.MaxConns) && s.admitAddress(t, cfg)
	go func() {
		defer s.finishConn(t)
		defer s.http3.open.Add(-1)
		if !admitted {
			account.Close()
			h3.Close(qc, h3.ExcessiveLoad)
			return
		}
		c.engine.Serve()
	}()
}

// Serve handles one stream. Its headers pass through the HTTP/1 parser's checks.
func (c *h3Conn) Serve(st *h3.Stream) {
	if c.s.isLeaving() || !c.s.http3.enabled.Load() {
		c.engine.GoAway()
	}
	x := c.s.h.newExchange()
	defer x.release()
	x.isMultiplexed = true
	d := &h3Downstream{c: c, x: x, stream: st}
	if err := x.parseStreamRequest(st.HTTP1Headers()); err != nil {
		x.rejectMalformed(d, c.currentInfo(), err)
	} else {
		x.serve(d, c.currentInfo())
	}
	if !d.isTunnel && x.discardsUnreadBody() {
		st.DiscardBody(lingerIdleTimeout, lingerTotalTimeout)
	}
}

// currentInfo describes the connection for a new request. A QUIC client can move to another
// address, and access rules, bans and rate limits must then see that one.
func (c *h3Conn) currentInfo() *connInfo {
	client := h3.AddrPort(c.quic.RemoteAddr())
	if client == c.tracked.client {
		return &c.tracked.info
	}
	moved := c.tracked.info
	moved.peer = client.Addr()
	moved.peerPort = client.Port()
	moved.socketPeer = client.Addr()
	return &moved
}

// Limits returns the current site's limits, so a reload affects open connections.
func (c *h3Conn) Limits() *stream.Limits { return &c.s.h.site.Load().http2 }

// Fault implements h3.Handler.
func (c *h3Conn) Fault(err error) {
	c.s.http3.faults.Add(1)
	c.s.h.logLimited(slog.LevelDebug, "HTTP/3 stream or connection closed after a client error",
		"client", c.tracked.client.String(), "err", err)
}

// Panicked implements h3.Handler.
func (c *h3Conn) Panicked(r any) { c.s.logPanic(c.tracked, "an HTTP/3 request", r) }
