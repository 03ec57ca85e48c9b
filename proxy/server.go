package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/proxyprotocol"
	"backhand/proxy/internal/socket"
)

// ServerConfig says how the connections of one listener are served. A reload may replace it.
type ServerConfig struct {
	// Name is that of the listener in the site, which says what becomes of its requests.
	Name string
	// NoHops is for a listener at which no hop is believed, whoever claims to send it.
	NoHops bool
	// TLS makes the listener speak TLS. NextProtos is filled in. nil: plain text.
	TLS *tls.Config
	// MinTLS is the lowest version of TLS, where that is higher than the one in TLS.
	MinTLS uint16
	// AskFor has clients asked for a certificate of these authorities. The handshake goes well with any, or none: it is for
	// routes to demand one. nil: nobody is asked.
	AskFor *x509.CertPool
	// ProxyFrom reports whose connections begin with a header of the PROXY protocol, version 1 or 2, which says who the
	// client is. Of others such a header is no HTTP. The address of a Unix socket is 0.0.0.0. nil: nobody's.
	ProxyFrom func(netip.Addr) bool

	// MaxConns is the most connections at once. One more is accepted and closed at once, so that a health check sees it,
	// and who waits in the kernel's queue is not kept waiting. 0: no limit.
	MaxConns int
	// MaxConnsPerAddr is the most connections at once from one address: that of the client, where a PROXY header names
	// it. It does not count connections of Unix sockets, nor those that a proxy opens for itself (LOCAL). 0: no limit.
	MaxConnsPerAddr int
}

// Stats is what became of the connections of a server. All but Open only grow.
type Stats struct {
	Open     int    // now
	Accepted uint64 // those that were refused included

	RefusedConns   uint64 // closed at once: more than MaxConns, or than there is Room for
	RefusedPerAddr uint64 // closed: more than MaxConnsPerAddr
	BadProxy       uint64 // closed: no valid PROXY header came in time, where there was to be one
	BadTLS         uint64 // closed: the TLS handshake went wrong, or took too long
	BadHTTP2       uint64 // mistakes of clients in HTTP/2 that ended a stream or a connection
	AcceptErrors   uint64 // no connection could be accepted: no file descriptor, no memory
	Panics         uint64 // mistakes of ours that ended a request or a connection
}

// Server serves the connections of one listener.
type Server struct {
	h     *Handler
	cfg   atomic.Pointer[serverConfig]
	http2 h2.Server
	conns connSet

	// serveStream answers a request that has come over HTTP/2. Tests replace it.
	serveStream func(x *exchange, f downstream, a *connInfo)

	markedLeaving atomic.Bool // SetLeaving
	closing       atomic.Bool // Shutdown or Close was called
	stop          chan struct{}

	mu         sync.Mutex
	ln         net.Listener   // nil before Serve
	acceptLoop sync.WaitGroup // Serve
	stopped    bool           // stop is closed

	accepted, refusedByLimiter, badProxy, badTLS, acceptErrors, panics atomic.Uint64
}

// serverConfig is a ServerConfig made ready.
type serverConfig struct {
	ServerConfig
	tls *tls.Config
}

// NewServer returns a server that answers as h does.
func (h *Handler) NewServer(cfg ServerConfig) *Server {
	s := &Server{h: h, stop: make(chan struct{})}
	s.conns.all, s.conns.perAddr = map[*trackedConn]struct{}{}, map[netip.Addr]int{}
	s.conns.wakeShutdown = make(chan struct{}, 1)
	s.serveStream = (*exchange).serve
	s.SetConfig(cfg)
	return s
}

// SetConfig replaces the configuration. Connections that are there keep theirs, also if they are more than the new
// limits let in.
func (s *Server) SetConfig(cfg ServerConfig) {
	next := &serverConfig{ServerConfig: cfg}
	old := s.cfg.Load()
	switch {
	case cfg.TLS == nil:
	case old != nil && old.TLS == cfg.TLS && old.MinTLS == cfg.MinTLS && old.AskFor.Equal(cfg.AskFor):
		next.tls = old.tls // with the keys of its session tickets
	default:
		next.tls = cfg.TLS.Clone()
		next.tls.NextProtos = []string{protoHTTP2, "http/1.1", "http/1.0"} // who offers nothing of these is refused (RFC 7301)
		next.tls.MinVersion = max(next.tls.MinVersion, cfg.MinTLS)
		if cfg.AskFor != nil {
			next.tls.ClientAuth, next.tls.ClientCAs = tls.RequestClientCert, cfg.AskFor
		}
	}
	s.cfg.Store(next)
}

// SetLeaving says that this host is about to go, or that it stays after all. While it leaves, connections are still
// accepted, and served, but clients are told to make no further use of them: Connection: close, or GOAWAY.
func (s *Server) SetLeaving(leaving bool) {
	s.markedLeaving.Store(leaving)
	if leaving {
		for _, t := range s.conns.list() {
			t.goAway()
		}
	}
}

// isLeaving reports whether clients are to make no further use of their connections.
func (s *Server) isLeaving() bool { return s.markedLeaving.Load() || s.closing.Load() }

// Stats returns what became of the connections so far.
func (s *Server) Stats() Stats {
	st := Stats{
		Accepted: s.accepted.Load(), BadProxy: s.badProxy.Load(), BadTLS: s.badTLS.Load(),
		AcceptErrors: s.acceptErrors.Load(), Panics: s.panics.Load(),
	}
	for _, n := range s.http2.Faults {
		st.BadHTTP2 += n
	}
	s.conns.stats(&st)
	st.RefusedConns += s.refusedByLimiter.Load()
	return st
}

// Serve serves connections until ln is closed, by Shutdown or Close, which is no error. It may be called once, and
// closes ln in any case. It does not wait for its connections: Shutdown and Close do.
func (s *Server) Serve(ln net.Listener) error {
	defer ln.Close()
	if !s.setListener(ln) {
		return nil
	}
	defer s.acceptLoop.Done()
	s.h.connLimiter.servers.Store(s, nil)
	defer s.h.connLimiter.servers.Delete(s)
	wait := acceptBackoff{log: func(err error, times int) {
		s.h.cfg.Log.Warn("cannot accept connections; retrying", "listen", ln.Addr().String(), "err",
			err,
			"times", times)
	}}
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			wait.reset()
			s.handleConn(nc)
		case s.closing.Load():
			return nil
		case !isTemporaryAcceptError(err):
			return fmt.Errorf("accepting connections on %s: %w", ln.Addr(), err)
		default:
			s.acceptErrors.Add(1)
			s.h.pools.FreeFiles(err)
			if !wait.wait(s.stop, err) {
				return nil
			}
		}
	}
}

// setListener notes the listener. It returns false if it is not wanted any more.
func (s *Server) setListener(ln net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ln = ln
	if !s.stopped {
		s.acceptLoop.Add(1)
	}
	return !s.stopped
}

// isTemporaryAcceptError reports whether accepting may go well after an error: accept(2).
func isTemporaryAcceptError(err error) bool {
	for _, e := range [...]syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, // we, or this host, have too much open
		syscall.ECONNABORTED, syscall.ECONNRESET, syscall.EINTR, syscall.EAGAIN, syscall.EPERM, // the last by a firewall
		syscall.ENETDOWN, syscall.EPROTO, syscall.ENOPROTOOPT, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
		syscall.EOPNOTSUPP, syscall.ENETUNREACH, syscall.ETIMEDOUT, // of the connection, not of the listener
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// The waits between attempts to accept, and how often they are logged.
const (
	minAcceptDelay    = 5 * time.Millisecond
	maxAcceptDelay    = time.Second
	acceptLogInterval = time.Minute
)

// acceptBackoff is the waiting while nothing can be accepted.
type acceptBackoff struct {
	log        func(err error, times int)
	delay      time.Duration // 0: the last attempt went well
	failures   int           // since it was logged
	lastLogged time.Time
}

func (p *acceptBackoff) reset() { p.delay = 0 }

// wait waits. It returns false if stop was closed.
func (p *acceptBackoff) wait(stop <-chan struct{}, err error) bool {
	p.failures++
	if now := time.Now(); p.lastLogged.IsZero() || now.Sub(p.lastLogged) >= acceptLogInterval {
		p.log(err, p.failures)
		p.lastLogged, p.failures = now, 0
	}
	p.delay = min(max(2*p.delay, minAcceptDelay), maxAcceptDelay)
	t := time.NewTimer(p.delay)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}

// closeListener closes the listener, for good.
func (s *Server) closeListener() error {
	s.closing.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return nil
	}
	s.stopped = true
	close(s.stop)
	if s.ln == nil {
		return nil
	}
	if err := s.ln.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// Shutdown closes the listener and idle connections, and returns when no other is left, or with ctx's error when that
// ends. Upgraded connections are not waited for, nor those on which only our own pages are open: both may stay so for
// ever.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.closeListener()
	s.acceptLoop.Wait() // one that was accepted just now is to be waited for, too
	// A connection may be between two states when it is told, so it is told again.
	timer := time.NewTimer(0)
	defer timer.Stop()
	for interval := 20 * time.Millisecond; ; {
		if !s.conns.blocksShutdown() {
			return err
		}
		select {
		case <-timer.C:
			for _, t := range s.conns.list() {
				t.closeIfIdle()
			}
			interval = min(2*interval, time.Second)
			timer.Reset(interval)
		case <-s.conns.wakeShutdown:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// closeTimeout is how long Close waits for those who serve connections that it has cut off. Such an end is noticed at once
// but for a mistake of ours, which must not keep the program from ending.
const closeTimeout = 5 * time.Second

// Close cuts off all connections, and returns when nobody serves them any more, or with an error after 5 s.
func (s *Server) Close() error {
	err := s.closeListener()
	for _, t := range s.conns.stopAdding() {
		_ = t.socket.Close()
	}
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	ticker := time.NewTicker(20 * time.Millisecond) // Shutdown may take the token
	defer ticker.Stop()
	for {
		open := len(s.conns.list())
		if open == 0 {
			return err
		}
		select {
		case <-s.conns.wakeShutdown:
		case <-ticker.C:
		case <-timeout.C:
			return errors.Join(err,
				fmt.Errorf("%d connections are still being served after they were closed", open))
		}
	}
}

// protoHTTP2 is the name of HTTP/2 in ALPN (RFC 9113, section 3.2).
const protoHTTP2 = "h2"

// handleConn serves a connection that was accepted, or closes it.
func (s *Server) handleConn(nc net.Conn) {
	s.accepted.Add(1)
	cfg := s.cfg.Load()
	t := &trackedConn{nc: nc, socket: nc, client: headers.AddrPort(nc.RemoteAddr()), local: headers.AddrPort(nc.LocalAddr())}
	if !s.h.connLimiter.acquire(s, t) {
		s.refusedByLimiter.Add(1)
		_ = nc.Close()
		return
	}
	if !s.conns.add(t, cfg.MaxConns) {
		if !s.closing.Load() {
			s.logRejected(t, "listen.connections")
		}
		s.h.connLimiter.release()
		_ = nc.Close()
		return
	}
	header := cfg.ProxyFrom != nil && cfg.ProxyFrom(t.client.Addr())
	if !header && !s.admitAddress(t, cfg) {
		_ = nc.Close()
		s.h.connLimiter.release()
		s.conns.remove(t)
		return
	}
	go s.serve(t, cfg, header)
}

// admitAddress counts the connection against its client's limit and reports whether it fits.
func (s *Server) admitAddress(t *trackedConn, cfg *serverConfig) bool {
	ok := s.conns.addForAddr(t, cfg.MaxConnsPerAddr)
	if !ok {
		s.logRejected(t, "listen.connections_per_address")
	}
	return ok
}

// logRejected names the setting behind a rejection for which there is no HTTP response.
func (s *Server) logRejected(t *trackedConn, setting string) {
	s.h.logLimited(slog.LevelWarn, "client rejected by a limit",
		"client", t.client.String(), "setting", setting)
}

// serve serves a connection to its end.
func (s *Server) serve(t *trackedConn, cfg *serverConfig, header bool) {
	defer s.finishConn(t)
	defer s.recoverConn(t)
	early, ok := s.setUpConn(t, cfg, header)
	if !ok {
		_ = t.socket.Close()
		return
	}
	if negotiatedHTTP2(t.nc) {
		s.switchToHTTP2(t, t.nc)
		return
	}
	s.newConn(t, early).serveConn()
}

// protocolConn is the side of a connection that speaks one version of HTTP.
type protocolConn interface{ serveConn() }

// resumeConn serves a connection on, with a fresh stack.
func (s *Server) resumeConn(t *trackedConn, c protocolConn) {
	defer s.finishConn(t)
	defer s.recoverConn(t)
	c.serveConn()
}

// finishConn is the end of a goroutine that served a connection: of the connection too, unless another one is to go on.
func (s *Server) finishConn(t *trackedConn) {
	if c := t.handoff; c != nil {
		t.handoff = nil
		go s.resumeConn(t, c)
		return
	}
	s.h.connLimiter.release()
	s.conns.remove(t)
}

// recoverConn keeps a mistake of ours from ending everybody's connections.
func (s *Server) recoverConn(t *trackedConn) {
	if r := recover(); r != nil {
		s.logPanic(t, "a connection", r)
		_ = t.socket.Close()
	}
}

// logPanic counts and logs a mistake of ours, on the stack on which it was made.
func (s *Server) logPanic(t *trackedConn, subject string, r any) {
	s.panics.Add(1)
	s.h.cfg.Log.Error(subject+" was aborted by a panic; please report this bug",
		"client", t.client.String(), "panic", r, "stack", string(debug.Stack()))
}

// negotiatedHTTP2 reports whether both sides agreed on HTTP/2 in the TLS handshake. It is no part of serve, since what it asks for
// is large, and each idle connection would keep room for it on its stack.
//
//go:noinline
func negotiatedHTTP2(nc net.Conn) bool {
	c, ok := nc.(*tls.Conn)
	return ok && c.ConnectionState().NegotiatedProtocol == protoHTTP2
}

// setUpConn reads what comes before HTTP: the header of the PROXY protocol, and the TLS handshake. Both together may take as
// long as a request's head. What was read beyond them is early.
func (s *Server) setUpConn(t *trackedConn, cfg *serverConfig, header bool) (early []byte, ok bool) {
	a := &t.info
	*a = connInfo{socketPeer: t.client.Addr(), tls: cfg.tls != nil, noHops: cfg.NoHops, pinnedConns: &t.pinnedConns, listener: cfg.Name}
	if header || cfg.tls != nil {
		_ = t.socket.SetDeadline(time.Now().Add(s.h.site.Load().ClientHead))
	}
	if header {
		if early, ok = s.readProxyHeader(t, cfg); !ok {
			return nil, false
		}
	}
	a.peer, a.peerPort, a.local = t.client.Addr(), t.client.Port(), t.local
	if cfg.tls != nil {
		if !s.handshake(t, cfg.tls, early) {
			return nil, false
		}
		early = nil
	}
	if header || cfg.tls != nil {
		_ = t.socket.SetDeadline(time.Time{})
	}
	return early, true
}

// readProxyHeader reads the header of the PROXY protocol, and counts the connection for the client that it names.
func (s *Server) readProxyHeader(t *trackedConn, cfg *serverConfig) (early []byte, ok bool) {
	h, early, err := proxyprotocol.ReadHeader(t.socket)
	if err != nil {
		if !errors.Is(err, proxyprotocol.ErrNothingSent) {
			s.badProxy.Add(1)
			s.h.logLimited(slog.LevelDebug, "no PROXY header", "from", t.client.String(), "err", err)
		}
		return nil, false
	}
	t.info.proxiedTLS = h.TLS
	if !h.Client.IsValid() {
		return early, true
	}
	t.client, t.local = h.Client, h.Local
	return early, s.admitAddress(t, cfg)
}

// handshake makes t.nc a connection of TLS.
func (s *Server) handshake(t *trackedConn, cfg *tls.Config, early []byte) bool {
	tc := tls.Server(socket.NewBelow(t.socket, early, t.client, t.local), cfg)
	err := tc.Handshake()
	if err == nil {
		t.nc, t.info.cert = tc, clientCertOf(tc)
		return true
	}
	state := tc.ConnectionState()
	if errors.Is(err, io.EOF) && state.Version == 0 {
		return false // a TCP health check
	}
	s.badTLS.Add(1)
	s.h.logLimited(slog.LevelDebug, "TLS handshake failed",
		"client", t.client.String(), "server_name", state.ServerName, "err", err)
	if bad, ok := errors.AsType[tls.RecordHeaderError](err); ok && bad.Conn != nil && looksLikeHTTP(bad.RecordHeader[:]) {
		writeHTTPSRequired(bad.Conn)
	}
	return false
}

// looksLikeHTTP reports whether a request in plain text begins so: with a method in upper case.
func looksLikeHTTP(b []byte) bool {
	for i, c := range b {
		if c == ' ' || c == '/' {
			return i > 2
		}
		if c < 'A' || c > 'Z' {
			return false
		}
	}
	return true
}

// writeHTTPSRequired tells a person who forgot the s of https.
func writeHTTPSRequired(nc net.Conn) {
	const text = "This port requires HTTPS: use an https:// URL.\n"
	_, _ = io.WriteString(nc, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n"+
		"Content-Length: "+strconv.Itoa(len(text))+"\r\n\r\n"+text)
	_ = socket.HalfClose(nc)
	_ = nc.SetReadDeadline(time.Now().Add(time.Second)) // closed at once, the answer might be lost
	_, _ = io.CopyN(io.Discard, nc, 64<<10)
}
