package proxy

import (
	"iter"
	"log/slog"
	"net"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/socket"
)

// h2Conn is a client's connection that speaks HTTP/2. Package h2 does that, and has each stream answered here.
type h2Conn struct {
	s      *Server
	t      *tracked
	engine *h2.Conn
}

// toHTTP2 has the connection served in HTTP/2 once its goroutine is through with it: the handshake has left that a stack four times as
// large as waiting needs it. nc is TLS, or the socket below itself.
func (s *Server) toHTTP2(t *tracked, nc net.Conn) {
	t.a.proto = "HTTP/2.0"
	c := &h2Conn{s: s, t: t}
	c.engine = s.http2.NewConn(socket.NewWire(nc), c)
	t.http2.Store(c.engine)
	t.next = c
}

func (c *h2Conn) carry() {
	if err := c.engine.Serve(); err != nil {
		c.s.h.logLimited(slog.LevelDebug, "HTTP/2 connection closed after a client error",
			"client", c.t.client.String(), "err", err)
	}
}

// Serve has the exchange answer a request, which passes the checks of our codec first.
func (c *h2Conn) Serve(stream *h2.Stream) {
	if c.s.leaving() {
		c.engine.GoAway()
	}
	x := c.s.h.newExchange()
	defer x.release()
	x.together = true
	x.h2 = h2Front{c: c, x: x, stream: stream}
	f := &x.h2
	head, refused := stream.Head()
	_, err := h1.ParseRequest(head, x.site.Limits, &x.req) // of one that is refused, the first line for the log
	switch {
	case refused != nil:
		x.refuse(f, &c.t.a, refused)
	case err != nil:
		x.refuse(f, &c.t.a, err)
	default:
		c.s.serveStream(x, f, &c.t.a)
		f.skipBody()
	}
}

// Limits are those of the site as it is now: a reload changes them for connections that are open.
func (c *h2Conn) Limits() *h2.Limits { return &c.s.h.site.Load().http2 }

// StreamRefused implements h2.Handler.
func (c *h2Conn) StreamRefused() { c.s.logRejected(c.t, "proxy.max_streams") }

// Panicked counts a mistake of ours.
func (c *h2Conn) Panicked(r any) { c.s.panicked(c.t, "an HTTP/2 request", r) }

func http2Limits(s *Site) h2.Limits {
	return h2.Limits{
		Streams: s.MaxStreams,
		Heads:   s.Limits, Head: s.ClientHead, KeepAlive: s.KeepAlive, Idle: s.ClientIdle,
		WebSocket: slices.ContainsFunc(s.Protocols, func(p string) bool { return strings.EqualFold(p, "websocket") }),
	}
}

// HTTP2Faults yields Stats.BadHTTP2 by reason: all that there are, in the same order each time.
func (s *Server) HTTP2Faults() iter.Seq2[string, uint64] { return s.http2.Faults }
