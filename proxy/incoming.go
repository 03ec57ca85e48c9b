package proxy

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime/debug"
	"strconv"
	"time"

	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/proxyprotocol"
	"backhand/proxy/internal/socket"
)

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
