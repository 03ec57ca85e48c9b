package proxy

import (
	"crypto/sha1"
	"encoding/base64"
	"io"
	"iter"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/h2c"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/rate"
	"backhand/proxy/internal/socket"
	"backhand/proxy/internal/stream"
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
	account := s.h.connLimiter.streams.Open(uint64(rate.KeyOf(t.client.Addr())))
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
func (c *h2Conn) Serve(stream *h2.Stream) {
	if c.s.isLeaving() {
		c.engine.GoAway()
	}
	x := c.s.h.newExchange()
	defer x.release()
	x.isMultiplexed = true
	x.h2 = h2Downstream{c: c, x: x, stream: stream}
	f := &x.h2
	head, refused := stream.HTTP1Headers()
	_, err := h1.ParseRequest(head, x.site.Limits, &x.req) // even if refused, for the log
	switch {
	case refused != nil:
		x.rejectMalformed(f, &c.tracked.info, refused)
	case err != nil:
		x.rejectMalformed(f, &c.tracked.info, err)
	default:
		c.s.serveStream(x, f, &c.tracked.info)
		f.skipBody()
	}
}

// Limits returns the current site's limits, so a reload affects open connections.
func (c *h2Conn) Limits() *stream.Limits { return &c.s.h.site.Load().http2 }

// StreamRefused implements h2.Handler.
func (c *h2Conn) StreamRefused() { c.s.logRejected(c.tracked, "proxy.max_streams") }

// Panicked implements h2.Handler.
func (c *h2Conn) Panicked(r any) { c.s.logPanic(c.tracked, "an HTTP/2 request", r) }

func http2Limits(s *Site) stream.Limits {
	return stream.Limits{
		MaxStreams:   s.MaxStreams,
		HeaderLimits: s.Limits, HeaderTimeout: s.ClientHead, KeepAliveTimeout: s.KeepAlive, StallTimeout: s.ClientIdle,
		WebSocket: slices.ContainsFunc(s.Protocols, func(p string) bool { return strings.EqualFold(p, "websocket") }),
	}
}

// HTTP2Faults yields Stats.BadHTTP2 for every reason, in a fixed order.
func (s *Server) HTTP2Faults() iter.Seq2[string, uint64] { return s.http2.Faults }

// mustSaveMemory reports whether the request is a multiplexed stream and the budget for those is in
// demand. It should then prefer small buffers.
func (x *exchange) mustSaveMemory() bool {
	return x.isMultiplexed && !x.h.connLimiter.streams.IsPlentiful()
}

// bulkBufferSize returns the size of the buffer for reading a long response.
func (x *exchange) bulkBufferSize() int {
	if x.mustSaveMemory() {
		return 16 << 10
	}
	return bulkReadSize
}

// chargeH2CStream charges a multiplexed request for its stream to an h2c member.
func (x *exchange) chargeH2CStream() {
	if f, ok := x.downstream.(memoryCharger); ok {
		f.setHandlerMemory(h2c.StreamMemory)
	}
}

// h2Downstream implements downstream for an HTTP/2 stream.
type h2Downstream struct {
	c              *h2Conn
	x              *exchange
	stream         *h2.Stream
	noBody         bool     // the response has no body
	remaining      int64    // response bytes, if the length is known
	discardingBody bool     // the rest of the request body is unwanted
	isTunnel       bool     // the stream outlives the response
	lengthBuf      [20]byte // backs the Content-Length value
}

var viaHeaderName, lengthHeaderName = []byte("via"), []byte("content-length")

var _ interface {
	downstream
	responseChecker
	memoryCharger
} = (*h2Downstream)(nil)

func (f *h2Downstream) readBody(p []byte) (int, error) {
	if f.stream.IsWebSocket() {
		return 0, io.EOF // the stream's data belongs to the tunnel
	}
	return f.stream.Read(p)
}

func (f *h2Downstream) trailers() []h1.Field                 { return f.stream.Trailers() }
func (f *h2Downstream) setBodyDeadline(t time.Time)          { f.stream.SetReadDeadline(t) }
func (f *h2Downstream) hasBufferedBody() bool                { return f.stream.BodyStarted() }
func (f *h2Downstream) observeWrites(r socket.WriteObserver) { f.stream.SetWriteObserver(r) }

func (f *h2Downstream) setHandlerMemory(n int) { f.stream.SetHandlerMemory(n) }
func (f *h2Downstream) evict()                 { f.stream.Interrupt() }

func (f *h2Downstream) stalledFor(now time.Time, _ time.Duration) time.Duration {
	since := f.stream.StalledSince()
	if since.IsZero() {
		return 0
	}
	// A write blocks for a long time although a slow client keeps emptying the kernel's buffer.
	if idle, backlog := socket.SendIdleTime(f.c.tracked.socket); backlog {
		return min(now.Sub(since), idle)
	}
	return now.Sub(since)
}

func (f *h2Downstream) checkResponse(res *h1.Response) error {
	if res.Status != 401 && !f.stream.IsWebSocket() {
		return nil
	}
	return checkStreamResponse(f.x, res, f.stream.IsWebSocket())
}

// checkStreamResponse returns an error for a response that a multiplexed stream cannot carry.
func checkStreamResponse(x *exchange, res *h1.Response, isWebSocket bool) error {
	switch {
	case res.Status == 401 && x.connInfo.tls && x.loginNeedsHTTP1(res): // h2c cannot fall back
		return failure.New(failure.HTTP1Required, nil)
	case isWebSocket && res.Status < 300 && !isValidWebSocketAccept(&x.req, res):
		return failure.Newf(failure.WebSocketRejected, "the response status is %d", res.Status)
	}
	return nil
}

func (f *h2Downstream) writeInterim(res *h1.Response) error {
	if err := f.stream.WriteHeader(res.Status, appendResponseHeaders(nil, res)); err != nil {
		return err
	}
	return f.flush()
}

func appendResponseHeaders(fields []h1.Field, res *h1.Response) []h1.Field {
	for i := range res.Fields {
		if field := &res.Fields[i]; headers.PassesInResponse(field) &&
			(res.Status != 101 || !headers.EqualFold(field.Name, webSocketAccept)) {
			fields = append(fields, *field)
		}
	}
	return fields
}

func (f *h2Downstream) writeHeader(res *h1.Response, via []byte) error {
	x, status := f.x, res.Status
	f.noBody = x.outcome.Method == "HEAD" || status == 204 || status == 304
	switch {
	case x.reason == failure.HTTP1Required:
		f.stream.Reset(h2.HTTP11Required)
		return nil
	case status == 101:
		status = 200 // RFC 8441, section 5
	case x.reason == failure.None && !x.timeouts.totalDeadline.IsZero():
		f.stream.SetWriteDeadline(x.timeouts.totalDeadline)
	}
	if res.Framing == h1.FramingLength {
		f.remaining = res.Length
	}
	own := len(res.Fields) // the outgoing headers are appended, to reuse spare capacity
	fields := appendResponseHeaders(res.Fields, res)
	if len(via) > 0 {
		fields = append(fields, h1.Field{Name: viaHeaderName, Value: via})
	}
	if res.Length >= 0 && status != 204 && !f.isTunnel && !f.omitsContentLength() {
		fields = append(fields, h1.Field{Name: lengthHeaderName, Value: strconv.AppendInt(f.lengthBuf[:0], res.Length, 10)})
	}
	res.Fields = fields[:own]
	return wrapStreamWriteError(f.x, f.stream.WriteHeader(status, fields[own:]))
}

// omitsContentLength reports whether to leave out the length. curl 7 stops reading frames once it
// has that many bytes. With more to upload than discardWindow, it would miss the reset and hang.
func (f *h2Downstream) omitsContentLength() bool {
	return !f.x.body.isEmpty && f.x.status/100 == 2 && !f.noBody && f.stream.HasUnboundedBody()
}

// wrapStreamWriteError distinguishes the total timeout from a slow client.
func wrapStreamWriteError(x *exchange, err error) error {
	if err != nil && socket.TimedOut(err) && x.reason == failure.None && x.totalTimeoutPassed(time.Now()) {
		return failure.New(failure.TotalTimeout, err)
	}
	return err
}

func (f *h2Downstream) write(p []byte) error {
	if f.noBody {
		return nil
	}
	if f.remaining -= int64(len(p)); f.remaining == 0 && len(p) > 0 {
		f.discardRequestBody()
	}
	return wrapStreamWriteError(f.x, f.stream.Write(p))
}

func (f *h2Downstream) flush() error { return f.stream.Flush() }

func (f *h2Downstream) finish(trailers []h1.Field) error {
	switch {
	case f.x.reason == failure.HTTP1Required:
		return nil
	case f.isTunnel:
		return f.flush()
	}
	f.discardRequestBody()
	return wrapStreamWriteError(f.x, f.stream.Finish(trailers))
}

// discardWindow is the flow control window for the rest of an unwanted request body.
const discardWindow = 1 << 30

// discardRequestBody runs before the end of the response is written. RFC 9113, section 8.1, allows
// a reset if the request body is incomplete then, but Java 17 and curl 7 hang unless they can send
// all of it. curl reads no frame after the response, so the whole window is granted now.
func (f *h2Downstream) discardRequestBody() {
	if x := f.x; !x.body.isEmpty && !f.discardingBody && x.reason != failure.ClientTimeout && !x.isGRPC() {
		f.discardingBody = f.stream.DiscardBody(discardWindow)
	}
}

// skipBody waits for the end of an unwanted request body.
func (f *h2Downstream) skipBody() {
	var timer lingerTimer
	for more := f.discardingBody; more; {
		more = f.stream.AwaitDiscarded(timer.deadline())
	}
}

func (f *h2Downstream) abort() { f.stream.Reset(h2.InternalError) }

// disableKeepAlive does nothing, because an unread body does not affect other streams.
func (f *h2Downstream) disableKeepAlive() {}

func (f *h2Downstream) watchDisconnect(gone func()) (stop func()) {
	f.stream.OnAbort(gone)
	return func() { f.stream.OnAbort(nil) }
}

func (f *h2Downstream) beginLocal() (*Server, *trackedConn) {
	f.stream.MarkLongLived(f.x.site.ClientIdle)
	return f.c.s, f.c.tracked
}

// Package h2 presents a WebSocket over HTTP/2 (RFC 8441) as an HTTP/1.1 upgrade request.

const webSocketAccept = "Sec-WebSocket-Accept"

// isValidWebSocketAccept verifies the member's handshake (RFC 6455, section 4.1). The client
// cannot: the proxy chose the key, and the client accepts any 2xx.
func isValidWebSocketAccept(req *h1.Request, res *h1.Response) bool {
	key, _ := req.Lookup("Sec-WebSocket-Key")
	proof, _ := res.Lookup(webSocketAccept)
	sum := sha1.Sum([]byte(string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	return res.Status == 101 && string(proof) == base64.StdEncoding.EncodeToString(sum[:])
}

func (f *h2Downstream) upgrade() *socket.Stream {
	f.isTunnel = true
	f.stream.SetWriteObserver(nil)
	f.stream.MarkLongLived(f.x.site.TunnelIdle)
	end := &socket.Stream{MinReadBuffer: socket.DefaultBufferSize}
	end.Init(streamConn{f.stream, f.c.tracked.nc})
	return end
}

// streamConn adapts a stream to net.Conn: END_STREAM acts as FIN, and RST_STREAM as RST.
type streamConn struct {
	stream     *h2.Stream
	underlying net.Conn
}

func (c streamConn) Read(p []byte) (int, error) { return c.stream.Read(p) }

func (c streamConn) Write(p []byte) (int, error) {
	if err := c.stream.Write(p); err != nil {
		return 0, err
	}
	return len(p), c.stream.Flush()
}

func (c streamConn) CloseWrite() error    { return c.stream.Finish(nil) }
func (c streamConn) Close() error         { c.stream.Reset(h2.Cancel); return nil }
func (c streamConn) LocalAddr() net.Addr  { return c.underlying.LocalAddr() }
func (c streamConn) RemoteAddr() net.Addr { return c.underlying.RemoteAddr() }

func (c streamConn) SetReadDeadline(t time.Time) error  { c.stream.SetReadDeadline(t); return nil }
func (c streamConn) SetWriteDeadline(t time.Time) error { c.stream.SetWriteDeadline(t); return nil }
func (c streamConn) SetDeadline(t time.Time) error {
	c.stream.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}
