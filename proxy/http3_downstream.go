package proxy

import (
	"io"
	"net"
	"strconv"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h3"
	"backhand/proxy/internal/socket"
)

// h3Downstream implements downstream for an HTTP/3 stream.
type h3Downstream struct {
	c        *h3Conn
	x        *exchange
	stream   *h3.Stream
	noBody   bool // the response has no body
	isTunnel bool // the stream outlives the response
}

var _ interface {
	downstream
	responseChecker
	memoryCharger
} = (*h3Downstream)(nil)

func (f *h3Downstream) readBody(p []byte) (int, error) {
	if f.stream.IsWebSocket() {
		return 0, io.EOF // the stream's data belongs to the tunnel
	}
	return f.stream.Read(p)
}

func (f *h3Downstream) trailers() []h1.Field                 { return f.stream.Trailers() }
func (f *h3Downstream) setBodyDeadline(t time.Time)          { f.stream.SetReadDeadline(t) }
func (f *h3Downstream) hasBufferedBody() bool                { return f.stream.BodyStarted() }
func (f *h3Downstream) observeWrites(r socket.WriteObserver) { f.stream.SetWriteObserver(r) }
func (f *h3Downstream) setHandlerMemory(n int)               { f.stream.SetHandlerMemory(n) }
func (f *h3Downstream) abort()                               { f.stream.Reset(h3.InternalError) }
func (f *h3Downstream) evict()                               { f.stream.Reset(h3.Cancelled) }

// disableKeepAlive does nothing, because an unread body does not affect other streams.
func (f *h3Downstream) disableKeepAlive() {}

func (f *h3Downstream) stalledFor(now time.Time, _ time.Duration) time.Duration {
	return f.stream.StalledFor(now)
}

func (f *h3Downstream) watchDisconnect(gone func()) (stop func()) { return f.stream.OnAbort(gone) }

func (f *h3Downstream) checkResponse(res *h1.Response) error {
	return checkStreamResponse(f.x, res, f.stream.IsWebSocket())
}

func (f *h3Downstream) writeInterim(res *h1.Response) error {
	f.stream.WriteHeader(res.Status, appendResponseHeaders(nil, res))
	return f.stream.Flush()
}

func (f *h3Downstream) writeHeader(res *h1.Response, via []byte) error {
	x, status := f.x, res.Status
	f.noBody = x.outcome.Method == "HEAD" || status == 204 || status == 304
	switch {
	case x.reason == failure.HTTP1Required:
		f.stream.Reset(h3.VersionFallback)
		return nil
	case status == 101:
		status = 200 // RFC 9220
	case x.reason == failure.None:
		f.stream.SetWriteDeadline(x.timeouts.totalDeadline)
	}
	own := len(res.Fields) // the outgoing headers are appended, to reuse spare capacity
	fields := appendResponseHeaders(res.Fields, res)
	if len(via) > 0 {
		fields = append(fields, h1.Field{Name: viaHeaderName, Value: via})
	}
	if res.Length >= 0 && status != 204 && !f.isTunnel {
		fields = append(fields, h1.Field{Name: lengthHeaderName, Value: strconv.AppendInt(nil, res.Length, 10)})
	}
	res.Fields = fields[:own]
	f.stream.WriteHeader(status, fields[own:])
	return nil
}

func (f *h3Downstream) write(p []byte) error {
	if f.noBody {
		return nil
	}
	return wrapStreamWriteError(f.x, f.stream.Write(p))
}

func (f *h3Downstream) flush() error { return wrapStreamWriteError(f.x, f.stream.Flush()) }

func (f *h3Downstream) finish(trailers []h1.Field) error {
	switch {
	case f.x.reason == failure.HTTP1Required:
		return nil
	case f.isTunnel:
		return f.flush()
	}
	return wrapStreamWriteError(f.x, f.stream.Finish(trailers))
}

func (f *h3Downstream) beginLocal() (*Server, *trackedConn) {
	f.stream.MarkLongLived(f.x.site.ClientIdle)
	return f.c.s, f.c.tracked
}

func (f *h3Downstream) upgrade() *socket.Stream {
	f.isTunnel = true
	f.stream.SetWriteObserver(nil)
	f.stream.MarkLongLived(f.x.site.TunnelIdle)
	end := &socket.Stream{MinReadBuffer: socket.DefaultBufferSize}
	end.Init(h3StreamConn{f.stream, f.c})
	return end
}

// h3StreamConn adapts a stream to net.Conn.
type h3StreamConn struct {
	stream *h3.Stream
	conn   *h3Conn
}

func (c h3StreamConn) Read(p []byte) (int, error) { return c.stream.Read(p) }

func (c h3StreamConn) Write(p []byte) (int, error) {
	if err := c.stream.Write(p); err != nil {
		return 0, err
	}
	return len(p), c.stream.Flush()
}

func (c h3StreamConn) CloseWrite() error    { return c.stream.Finish(nil) }
func (c h3StreamConn) Close() error         { c.stream.Reset(h3.Cancelled); return nil }
func (c h3StreamConn) LocalAddr() net.Addr  { return c.conn.quic.LocalAddr() }
func (c h3StreamConn) RemoteAddr() net.Addr { return c.conn.quic.RemoteAddr() }

func (c h3StreamConn) SetReadDeadline(t time.Time) error { c.stream.SetReadDeadline(t); return nil }
func (c h3StreamConn) SetDeadline(t time.Time) error     { return c.SetReadDeadline(t) }

// SetWriteDeadline does nothing, because the stream has its own timeout for writes.
func (c h3StreamConn) SetWriteDeadline(time.Time) error { return nil }
