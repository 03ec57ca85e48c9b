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

	"backhand/proxy/internal/codec/h2"
	"backhand/proxy/internal/codec/proxyprotocol"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

// ServerConfig holds the connection settings of one listener. A reload may replace it.
type ServerConfig struct {
	// Name selects the entry in Settings.Listeners.
	Name string
	// NoHops rejects all hops on this listener.
	NoHops bool
	// TLS enables TLS if not nil. NextProtos is set automatically.
	TLS *tls.Config
	// MinTLS raises the minimum TLS version above TLS.MinVersion.
	MinTLS uint16
	// AskFor lists the CAs for which a client certificate is requested. The handshake succeeds with
	// any certificate or none; routes enforce it. nil requests none.
	AskFor *x509.CertPool
	// HTTP3 lets [Server.ServeHTTP3] accept connections, and advertises it in Alt-Svc while it runs.
	// It requires TLS. Both transports share the connection limits.
	HTTP3 bool
	// ProxyFrom reports whether connections from an address start with a PROXY protocol header
	// (version 1 or 2). A Unix socket has the address 0.0.0.0. nil means none do.
	ProxyFrom func(netip.Addr) bool

	// MaxConns limits concurrent connections. Excess ones are accepted and closed, so that health
	// checks notice and clients do not wait in the kernel's queue. 0: no limit.
	MaxConns int
	// MaxConnsPerAddr limits concurrent connections per client address, as given by a PROXY header
	// if there is one. Unix sockets and a proxy's LOCAL connections are exempt. 0: no limit.
	MaxConnsPerAddr int
}

// Stats holds a server's connection counters. All but the open ones are cumulative.
type Stats struct {
	Open      int
	OpenHTTP3 int    // the part of Open that uses HTTP/3
	Accepted  uint64 // including refused ones

	RefusedConns   uint64 // over MaxConns or the Room
	RefusedPerAddr uint64 // over MaxConnsPerAddr
	BadProxy       uint64 // a required PROXY header was invalid or late
	BadTLS         uint64 // the TLS handshake failed or timed out
	BadHTTP2       uint64 // client protocol errors that ended a stream or connection
	BadHTTP3       uint64 // likewise
	AcceptErrors   uint64 // failed accepts, such as for lack of file descriptors
	Panics         uint64 // that ended a request or connection
}

// Server serves the connections of one listener.
type Server struct {
	h     *Proxy
	cfg   atomic.Pointer[serverConfig]
	http2 h2.Server
	http3 http3State
	conns connSet

	// serveStream handles an HTTP/2 request. Tests replace it.
	serveStream func(x *exchange, d downstream, info *connInfo)

	markedLeaving atomic.Bool // see SetLeaving
	closing       atomic.Bool // Shutdown or Close was called
	stop          chan struct{}

	mu         sync.Mutex
	ln         net.Listener   // nil before Serve
	acceptLoop sync.WaitGroup // waits for Serve
	stopped    bool           // stop is closed

	accepted, refusedByLimiter, badProxy, badTLS, acceptErrors, panics atomic.Uint64
}

// serverConfig is a ServerConfig with its effective TLS configuration.
type serverConfig struct {
	ServerConfig
	tls *tls.Config
}

// NewServer returns a server whose requests h handles.
func (h *Proxy) NewServer(cfg ServerConfig) *Server {
	s := &Server{h: h, stop: make(chan struct{})}
	s.conns.all, s.conns.perAddr = map[*trackedConn]struct{}{}, map[netip.Addr]int{}
	s.conns.wakeShutdown = make(chan struct{}, 1)
	s.serveStream = (*exchange).serve
	s.SetConfig(cfg)
	return s
}

// SetConfig replaces the configuration for new connections. Open ones stay, even above new limits.
func (s *Server) SetConfig(cfg ServerConfig) {
	next := &serverConfig{ServerConfig: cfg}
	old := s.cfg.Load()
	switch {
	case cfg.TLS == nil:
	case old != nil && old.TLS == cfg.TLS && old.MinTLS == cfg.MinTLS && old.AskFor.Equal(cfg.AskFor):
		next.tls = old.tls // keeps the session ticket keys
	default:
		next.tls = cfg.TLS.Clone()
		next.tls.NextProtos = []string{protoHTTP2, "http/1.1", "http/1.0"} // ALPN, RFC 7301
		next.tls.MinVersion = max(next.tls.MinVersion, cfg.MinTLS)
		if cfg.AskFor != nil {
			next.tls.ClientAuth, next.tls.ClientCAs = tls.RequestClientCert, cfg.AskFor
		}
	}
	s.cfg.Store(next)
	if http3 := cfg.HTTP3 && cfg.TLS != nil; s.http3.enabled.Swap(http3) && !http3 {
		for _, t := range s.conns.list() {
			if t.http3 != nil {
				t.goAway()
			}
		}
	}
}

// SetLeaving starts or cancels draining. A draining server still accepts and serves connections,
// but tells clients not to reuse them, with "Connection: close" or GOAWAY.
func (s *Server) SetLeaving(leaving bool) {
	s.markedLeaving.Store(leaving)
	if leaving {
		for _, t := range s.conns.list() {
			t.goAway()
		}
	}
}

// isLeaving reports whether clients should stop reusing connections.
func (s *Server) isLeaving() bool { return s.markedLeaving.Load() || s.closing.Load() }

// Stats returns the current counters.
func (s *Server) Stats() Stats {
	st := Stats{
		Accepted: s.accepted.Load(), BadProxy: s.badProxy.Load(), BadTLS: s.badTLS.Load(),
		AcceptErrors: s.acceptErrors.Load(), Panics: s.panics.Load(),
		OpenHTTP3: int(s.http3.open.Load()), BadHTTP3: s.http3.faults.Load(),
	}
	for _, n := range s.http2.Faults {
		st.BadHTTP2 += n
	}
	s.conns.stats(&st)
	st.RefusedConns += s.refusedByLimiter.Load()
	return st
}

// Serve accepts connections until Shutdown or Close, and then returns nil. It may be called once,
// and always closes ln. It does not wait for open connections.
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
			s.h.pools.CloseIdleOnEMFILE(err)
			if !wait.wait(s.stop, err) {
				return nil
			}
		}
	}
}

// setListener stores ln. It returns false if the server has already stopped.
func (s *Server) setListener(ln net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ln = ln
	if !s.stopped {
		s.acceptLoop.Add(1)
	}
	return !s.stopped
}

// isTemporaryAcceptError reports whether accept(2) may succeed if retried.
func isTemporaryAcceptError(err error) bool {
	for _, e := range [...]syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, // out of resources
		syscall.ECONNABORTED, syscall.ECONNRESET, syscall.EINTR, syscall.EAGAIN, syscall.EPERM,
		syscall.ENETDOWN, syscall.EPROTO, syscall.ENOPROTOOPT, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
		syscall.EOPNOTSUPP, syscall.ENETUNREACH, syscall.ETIMEDOUT, // these concern one connection
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

const (
	minAcceptDelay    = 5 * time.Millisecond
	maxAcceptDelay    = time.Second
	acceptLogInterval = time.Minute
)

// acceptBackoff delays retries after accept errors and limits their logging.
type acceptBackoff struct {
	log        func(err error, times int)
	delay      time.Duration // 0 after a success
	failures   int           // since the last log message
	lastLogged time.Time
}

func (b *acceptBackoff) reset() { b.delay = 0 }

// wait sleeps before the next retry. It returns false if stop was closed.
func (b *acceptBackoff) wait(stop <-chan struct{}, err error) bool {
	b.failures++
	if now := time.Now(); b.lastLogged.IsZero() || now.Sub(b.lastLogged) >= acceptLogInterval {
		b.log(err, b.failures)
		b.lastLogged, b.failures = now, 0
	}
	b.delay = min(max(2*b.delay, minAcceptDelay), maxAcceptDelay)
	t := time.NewTimer(b.delay)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}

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

// Shutdown closes the listener and idle connections, and waits for the others or for ctx. It does
// not wait for tunnels or the agent's own pages, which may stay open indefinitely.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.closeListener()
	s.acceptLoop.Wait() // include a connection that was just accepted
	// A connection may be between states when it is signalled, so the signal is repeated.
	timer := time.NewTimer(0)
	defer timer.Stop()
	for interval := 20 * time.Millisecond; ; {
		if !s.hasHandshakes() && !s.conns.blocksShutdown() {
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

// hasHandshakes reports whether QUIC handshakes are in progress. Each becomes a connection, or ends
// with its timeout.
func (s *Server) hasHandshakes() bool {
	ln := s.http3.listener.Load()
	return ln != nil && ln.Handshakes() > 0
}

// closeTimeout bounds the wait in Close, so that a bug cannot keep the process from exiting.
const closeTimeout = 5 * time.Second

// Close closes all connections and waits for their goroutines. It returns an error after 5 s.
func (s *Server) Close() error {
	err := s.closeListener()
	for _, t := range s.conns.stopAdding() {
		t.close()
	}
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	ticker := time.NewTicker(20 * time.Millisecond) // Shutdown may consume the signal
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

// protoHTTP2 is the ALPN name of HTTP/2 (RFC 9113, section 3.2).
const protoHTTP2 = "h2"

// handleConn starts serving an accepted connection, or closes it if a limit is reached.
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

// serve is the first goroutine of a connection.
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

// protocolConn serves a connection in one version of HTTP.
type protocolConn interface{ serveConn() }

// resumeConn continues serving a connection on a fresh stack.
func (s *Server) resumeConn(t *trackedConn, c protocolConn) {
	defer s.finishConn(t)
	defer s.recoverConn(t)
	c.serveConn()
}

// finishConn ends a connection's goroutine. It unregisters the connection unless there is a
// handoff.
func (s *Server) finishConn(t *trackedConn) {
	if c := t.handoff; c != nil {
		t.handoff = nil
		go s.resumeConn(t, c)
		return
	}
	s.h.connLimiter.release()
	s.conns.remove(t)
}

// recoverConn confines a panic to one connection.
func (s *Server) recoverConn(t *trackedConn) {
	if r := recover(); r != nil {
		s.logPanic(t, "a connection", r)
		_ = t.socket.Close()
	}
}

// logPanic counts and logs a panic. It must run on the panicking goroutine.
func (s *Server) logPanic(t *trackedConn, subject string, r any) {
	s.panics.Add(1)
	s.h.cfg.Log.Error(subject+" was aborted by a panic; please report this bug",
		"client", t.client.String(), "panic", r, "stack", string(debug.Stack()))
}

// negotiatedHTTP2 reports whether ALPN selected HTTP/2. It is not inlined, because the connection
// state would enlarge the stack of every idle connection.
//
//go:noinline
func negotiatedHTTP2(nc net.Conn) bool {
	c, ok := nc.(*tls.Conn)
	return ok && c.ConnectionState().NegotiatedProtocol == protoHTTP2
}

// setUpConn reads the PROXY header and performs the TLS handshake, together within Settings.ClientHead.
// early is the data read beyond them.
func (s *Server) setUpConn(t *trackedConn, cfg *serverConfig, header bool) (early []byte, ok bool) {
	a := &t.info
	*a = connInfo{
		socketPeer: t.client.Addr(), tls: cfg.tls != nil, noHops: cfg.NoHops,
		pinnedConns: &t.pinnedConns, listener: cfg.Name,
	}
	if header || cfg.tls != nil {
		_ = t.socket.SetDeadline(time.Now().Add(s.h.site.Load().ClientHead))
	}
	if header {
		early, ok = s.readProxyHeader(t, cfg)
		if !ok {
			return nil, false
		}
	}
	a.peer = t.client.Addr()
	a.peerPort = t.client.Port()
	a.local = t.local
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

// readProxyHeader reads the PROXY header and applies the per-address limit to its client.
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

// handshake replaces t.nc with a TLS connection.
func (s *Server) handshake(t *trackedConn, cfg *tls.Config, early []byte) bool {
	transport := socket.NewTLSTransport(t.socket, early, t.client, t.local)
	tc := tls.Server(transport, cfg)
	err := tc.Handshake()
	state := tc.ConnectionState()
	offered := transport.TakeCertificate()
	if !state.DidResume {
		s.h.recordHandshake(t, state.ServerName, offered, err)
	}
	if err == nil {
		t.nc = tc
		t.info.cert = filter.ClientCertOf(tc)
		t.info.tlsServer = s
		return true
	}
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

// looksLikeHTTP reports whether b starts like an HTTP method.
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

// writeHTTPSRequired responds to a plain HTTP request on a TLS port.
func writeHTTPSRequired(nc net.Conn) {
	const text = "This port requires HTTPS: use an https:// URL.\n"
	_, _ = io.WriteString(nc, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n"+
		"Content-Length: "+strconv.Itoa(len(text))+"\r\n\r\n"+text)
	_ = socket.HalfClose(nc)
	_ = nc.SetReadDeadline(time.Now().Add(time.Second)) // closing at once could lose the response
	_, _ = io.CopyN(io.Discard, nc, 64<<10)
}
