package proxy

import (
	"iter"
	"log/slog"
	"net"

	"backhand/gossip/node"
	"backhand/proxy/internal/codec/h2"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
)

// h2Conn is an HTTP/2 client connection. It implements h2.Handler.
type h2Conn struct {
	s       *Server
	tracked *trackedConn
	engine  *h2.Conn
}

// switchToHTTP2 hands the connection to a new goroutine, because the handshake has grown this one's
// stack to four times what waiting needs. nc is the TLS connection or the socket.
func (s *Server) switchToHTTP2(t *trackedConn, nc net.Conn) {
	t.info.proto = "HTTP/2.0"
	c := &h2Conn{s: s, tracked: t}
	account := s.h.connLimiter.streams.Open(node.ClientKey(t.client.Addr()))
	c.engine = s.http2.NewConn(socket.NewNonblockingWriter(nc), c, account)
	t.engine.Store(c.engine)
	t.handoff = c
}

func (c *h2Conn) serveConn() {
	if err := c.engine.Serve(); err != nil {
		c.s.h.logLimited(slog.LevelDebug, "HTTP/2 connection closed after a client error",
			"client", c.tracked.client.String(), "err", err)
	}
}

// Serve handles one stream. Its headers pass through the HTTP/1 parser's checks.
func (c *h2Conn) Serve(st *h2.Stream) {
	if c.s.isLeaving() {
		c.engine.GoAway()
	}
	x := c.s.h.newExchange()
	defer x.release()
	x.isMultiplexed = true
	x.h2 = h2Downstream{c: c, x: x, stream: st}
	d := &x.h2
	if err := x.parseStreamRequest(st.HTTP1Headers()); err != nil {
		x.rejectMalformed(d, &c.tracked.info, err)
		return
	}
	c.s.serveStream(x, d, &c.tracked.info)
	d.skipBody()
}

// Limits returns the current site's limits, so a reload affects open connections.
func (c *h2Conn) Limits() *stream.Limits { return &c.s.h.site.Load().http2 }

// StreamRefused implements h2.Handler.
func (c *h2Conn) StreamRefused() { c.s.logRejected(c.tracked, "proxy.max_streams") }

// Panicked implements h2.Handler.
func (c *h2Conn) Panicked(r any) { c.s.logPanic(c.tracked, "an HTTP/2 request", r) }

// HTTP2Faults yields Stats.BadHTTP2 for every reason, in a fixed order.
func (s *Server) HTTP2Faults() iter.Seq2[string, uint64] { return s.http2.Faults }
