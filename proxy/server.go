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
	cfg   atomic.Pointer[serving]
	http2 h2.Server
	conns connSet

	// serveStream answers a request that has come over HTTP/2. Tests replace it.
	serveStream func(x *exchange, f front, a *arrival)

	away    atomic.Bool // SetLeaving
	closing atomic.Bool // Shutdown or Close was called
	stop    chan struct{}

	mu      sync.Mutex
	ln      net.Listener   // nil before Serve
	accepts sync.WaitGroup // Serve
	stopped bool           // stop is closed

	accepted, noRoom, badProxy, badTLS, acceptErrors, panics atomic.Uint64
}

// serving is a ServerConfig made ready.
type serving struct {
	ServerConfig
	tls *tls.Config
}

// NewServer returns a server that answers as h does.
func (h *Handler) NewServer(cfg ServerConfig) *Server {
	s := &Server{h: h, stop: make(chan struct{})}
	s.conns.all, s.conns.perAddr = map[*tracked]struct{}{}, map[netip.Addr]int{}
	s.conns.left = make(chan struct{}, 1)
	s.serveStream = (*exchange).serve
	s.SetConfig(cfg)
	return s
}

// SetConfig replaces the configuration. Connections that are there keep theirs, also if they are more than the new
// limits let in.
func (s *Server) SetConfig(cfg ServerConfig) {
	next := &serving{ServerConfig: cfg}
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
	s.away.Store(leaving)
	if leaving {
		for _, t := range s.conns.list() {
			t.goAway()
		}
	}
}

// leaving reports whether clients are to make no further use of their connections.
func (s *Server) leaving() bool { return s.away.Load() || s.closing.Load() }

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
	st.RefusedConns += s.noRoom.Load()
	return st
}

// Serve serves connections until ln is closed, by Shutdown or Close, which is no error. It may be called once, and
// closes ln in any case. It does not wait for its connections: Shutdown and Close do.
func (s *Server) Serve(ln net.Listener) error {
	defer ln.Close()
	if !s.opened(ln) {
		return nil
	}
	defer s.accepts.Done()
	s.h.room.servers.Store(s, nil)
	defer s.h.room.servers.Delete(s)
	wait := pause{log: func(err error, times int) {
		s.h.cfg.Log.Warn("cannot accept connections; retrying", "listen", ln.Addr().String(), "err",
			err,
			"times", times)
	}}
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			wait.over()
			s.take(nc)
		case s.closing.Load():
			return nil
		case !passes(err):
			return fmt.Errorf("accepting connections on %s: %w", ln.Addr(), err)
		default:
			s.acceptErrors.Add(1)
			s.h.members.FreeFiles(err)
			if !wait.until(s.stop, err) {
				return nil
			}
		}
	}
}

// opened notes the listener. It returns false if it is not wanted any more.
func (s *Server) opened(ln net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ln = ln
	if !s.stopped {
		s.accepts.Add(1)
	}
	return !s.stopped
}

// passes reports whether accepting may go well after an error: accept(2).
func passes(err error) bool {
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
	firstPause = 5 * time.Millisecond
	mostPause  = time.Second
	logEvery   = time.Minute
)

// pause is the waiting while nothing can be accepted.
type pause struct {
	log    func(err error, times int)
	next   time.Duration // 0: the last attempt went well
	times  int           // since it was logged
	logged time.Time
}

func (p *pause) over() { p.next = 0 }

// until waits. It returns false if stop was closed.
func (p *pause) until(stop <-chan struct{}, err error) bool {
	p.times++
	if now := time.Now(); p.logged.IsZero() || now.Sub(p.logged) >= logEvery {
		p.log(err, p.times)
		p.logged, p.times = now, 0
	}
	p.next = min(max(2*p.next, firstPause), mostPause)
	t := time.NewTimer(p.next)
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
	s.accepts.Wait() // one that was accepted just now is to be waited for, too
	// A connection may be between two states when it is told, so it is told again.
	again := time.NewTimer(0)
	defer again.Stop()
	for every := 20 * time.Millisecond; ; {
		if !s.conns.waitedFor() {
			return err
		}
		select {
		case <-again.C:
			for _, t := range s.conns.list() {
				t.endIdle()
			}
			every = min(2*every, time.Second)
			again.Reset(every)
		case <-s.conns.left:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// closeWait is how long Close waits for those who serve connections that it has cut off. Such an end is noticed at once
// but for a mistake of ours, which must not keep the program from ending.
const closeWait = 5 * time.Second

// Close cuts off all connections, and returns when nobody serves them any more, or with an error after 5 s.
func (s *Server) Close() error {
	err := s.closeListener()
	for _, t := range s.conns.shut() {
		_ = t.socket.Close()
	}
	late := time.NewTimer(closeWait)
	defer late.Stop()
	again := time.NewTicker(20 * time.Millisecond) // Shutdown may take the token
	defer again.Stop()
	for {
		open := len(s.conns.list())
		if open == 0 {
			return err
		}
		select {
		case <-s.conns.left:
		case <-again.C:
		case <-late.C:
			return errors.Join(err,
				fmt.Errorf("%d connections are still being served after they were closed", open))
		}
	}
}

// protoHTTP2 is the name of HTTP/2 in ALPN (RFC 9113, section 3.2).
const protoHTTP2 = "h2"

// take serves a connection that was accepted, or closes it.
func (s *Server) take(nc net.Conn) {
	s.accepted.Add(1)
	cfg := s.cfg.Load()
	t := &tracked{nc: nc, socket: nc, client: headers.AddrPort(nc.RemoteAddr()), local: headers.AddrPort(nc.LocalAddr())}
	if !s.h.room.await(s, t) {
		s.noRoom.Add(1)
		_ = nc.Close()
		return
	}
	if !s.conns.add(t, cfg.MaxConns) {
		if !s.closing.Load() {
			s.logRejected(t, "listen.connections")
		}
		s.h.room.leave()
		_ = nc.Close()
		return
	}
	header := cfg.ProxyFrom != nil && cfg.ProxyFrom(t.client.Addr())
	if !header && !s.admitAddress(t, cfg) {
		_ = nc.Close()
		s.h.room.leave()
		s.conns.remove(t)
		return
	}
	go s.serve(t, cfg, header)
}

// admitAddress counts the connection against its client's limit and reports whether it fits.
func (s *Server) admitAddress(t *tracked, cfg *serving) bool {
	ok := s.conns.count(t, cfg.MaxConnsPerAddr)
	if !ok {
		s.logRejected(t, "listen.connections_per_address")
	}
	return ok
}

// logRejected names the setting behind a rejection for which there is no HTTP response.
func (s *Server) logRejected(t *tracked, setting string) {
	s.h.logLimited(slog.LevelWarn, "client rejected by a limit",
		"client", t.client.String(), "setting", setting)
}

// serve serves a connection to its end.
func (s *Server) serve(t *tracked, cfg *serving, header bool) {
	defer s.leave(t)
	defer s.recovered(t)
	early, ok := s.begin(t, cfg, header)
	if !ok {
		_ = t.socket.Close()
		return
	}
	if isHTTP2(t.nc) {
		s.toHTTP2(t, t.nc)
		return
	}
	s.newConn(t, early).carry()
}

// carrier is the side of a connection that speaks one version of HTTP.
type carrier interface{ carry() }

// resume serves a connection on, with a fresh stack.
func (s *Server) resume(t *tracked, c carrier) {
	defer s.leave(t)
	defer s.recovered(t)
	c.carry()
}

// leave is the end of a goroutine that served a connection: of the connection too, unless another one is to go on.
func (s *Server) leave(t *tracked) {
	if c := t.next; c != nil {
		t.next = nil
		go s.resume(t, c)
		return
	}
	s.h.room.leave()
	s.conns.remove(t)
}

// recovered keeps a mistake of ours from ending everybody's connections.
func (s *Server) recovered(t *tracked) {
	if r := recover(); r != nil {
		s.panicked(t, "a connection", r)
		_ = t.socket.Close()
	}
}

// panicked counts and logs a mistake of ours, on the stack on which it was made.
func (s *Server) panicked(t *tracked, what string, r any) {
	s.panics.Add(1)
	s.h.cfg.Log.Error(what+" was aborted by a panic; please report this bug",
		"client", t.client.String(), "panic", r, "stack", string(debug.Stack()))
}

// isHTTP2 reports whether both sides agreed on HTTP/2 in the TLS handshake. It is no part of serve, since what it asks for
// is large, and each idle connection would keep room for it on its stack.
//
//go:noinline
func isHTTP2(nc net.Conn) bool {
	c, is := nc.(*tls.Conn)
	return is && c.ConnectionState().NegotiatedProtocol == protoHTTP2
}

// begin reads what comes before HTTP: the header of the PROXY protocol, and the TLS handshake. Both together may take as
// long as a request's head. What was read beyond them is early.
func (s *Server) begin(t *tracked, cfg *serving, header bool) (early []byte, ok bool) {
	a := &t.a
	*a = arrival{socket: t.client.Addr(), tls: cfg.tls != nil, noHops: cfg.NoHops, ties: &t.ties, listener: cfg.Name}
	if header || cfg.tls != nil {
		_ = t.socket.SetDeadline(time.Now().Add(s.h.site.Load().ClientHead))
	}
	if header {
		if early, ok = s.beginProxied(t, cfg); !ok {
			return nil, false
		}
	}
	a.peer, a.port, a.local = t.client.Addr(), t.client.Port(), t.local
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

// beginProxied reads the header of the PROXY protocol, and counts the connection for the client that it names.
func (s *Server) beginProxied(t *tracked, cfg *serving) (early []byte, ok bool) {
	h, early, err := proxyprotocol.ReadHeader(t.socket)
	if err != nil {
		if !errors.Is(err, proxyprotocol.ErrNothingSent) {
			s.badProxy.Add(1)
			s.h.logLimited(slog.LevelDebug, "no PROXY header", "from", t.client.String(), "err", err)
		}
		return nil, false
	}
	t.a.proxiedTLS = h.TLS
	if !h.Client.IsValid() {
		return early, true
	}
	t.client, t.local = h.Client, h.Local
	return early, s.admitAddress(t, cfg)
}

// handshake makes t.nc a connection of TLS.
func (s *Server) handshake(t *tracked, cfg *tls.Config, early []byte) bool {
	tc := tls.Server(socket.NewBelow(t.socket, early, t.client, t.local), cfg)
	err := tc.Handshake()
	if err == nil {
		t.nc, t.a.cert = tc, clientCertOf(tc)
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
		tellPlain(bad.Conn)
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

// tellPlain tells a person who forgot the s of https.
func tellPlain(nc net.Conn) {
	const text = "This port requires HTTPS: use an https:// URL.\n"
	_, _ = io.WriteString(nc, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n"+
		"Content-Length: "+strconv.Itoa(len(text))+"\r\n\r\n"+text)
	_ = socket.HalfClose(nc)
	_ = nc.SetReadDeadline(time.Now().Add(time.Second)) // closed at once, the answer might be lost
	_, _ = io.CopyN(io.Discard, nc, 64<<10)
}
