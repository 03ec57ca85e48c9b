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

func (d *h3Downstream) readBody(p []byte) (int, error) {
	if d.stream.IsWebSocket() {
		return 0, io.EOF // the stream's data belongs to the tunnel
	}
	return d.stream.Read(p)
}

func (d *h3Downstream) trailers() []h1.Field                 { return d.stream.Trailers() }
func (d *h3Downstream) setBodyDeadline(t time.Time)          { d.stream.SetReadDeadline(t) }
func (d *h3Downstream) hasBufferedBody() bool                { return d.stream.BodyStarted() }
func (d *h3Downstream) observeWrites(o socket.WriteObserver) { d.stream.SetWriteObserver(o) }
func (d *h3Downstream) setHandlerMemory(n int)               { d.stream.SetHandlerMemory(n) }
func (d *h3Downstream) abort()                               { d.stream.Reset(h3.InternalError) }
func (d *h3Downstream) evict()                               { d.stream.Reset(h3.Cancelled) }

// disableKeepAlive does nothing, because an unread body does not affect other streams.
func (d *h3Downstream) disableKeepAlive() {}

func (d *h3Downstream) stalledFor(now time.Time, _ time.Duration) time.Duration {
	return d.stream.StalledFor(now)
}

func (d *h3Downstream) watchDisconnect(gone func()) (stop func()) { return d.stream.OnAbort(gone) }

func (d *h3Downstream) checkResponse(res *h1.Response) error {
	return checkStreamResponse(d.x, res, d.stream.IsWebSocket())
}

func (d *h3Downstream) writeInterim(res *h1.Response) error {
	d.stream.WriteHeader(res.Status, appendResponseHeaders(nil, res))
	return d.stream.Flush()
}

func (d *h3Downstream) writeHeader(res *h1.Response, via []byte) error {
	x, status := d.x, res.Status
	d.noBody = x.outcome.Method == "HEAD" || status == 204 || status == 304
	switch {
	case x.reason == failure.HTTP1Required:
		d.stream.Reset(h3.VersionFallback)
		return nil
	case status == 101:
		status = 200 // RFC 9220
	case x.reason == failure.None:
		d.stream.SetWriteDeadline(x.timeouts.totalDeadline)
	}
	own := len(res.Fields) // the outgoing headers are appended, to reuse spare capacity
	fields := appendResponseHeaders(res.Fields, res)
	if len(via) > 0 {
		fields = append(fields, h1.Field{Name: viaHeaderName, Value: via})
	}
	if res.Length >= 0 && status != 204 && !d.isTunnel {
		fields = append(fields, h1.Field{Name: lengthHeaderName, Value: strconv.AppendInt(nil, res.Length, 10)})
	}
	res.Fields = fields[:own]
	d.stream.WriteHeader(status, fields[own:])
	return nil
}

func (d *h3Downstream) write(p []byte) error {
	if d.noBody {
		return nil
	}
	return wrapStreamWriteError(d.x, d.stream.Write(p))
}

func (d *h3Downstream) flush() error { return wrapStreamWriteError(d.x, d.stream.Flush()) }

func (d *h3Downstream) finish(trailers []h1.Field) error {
	switch {
	case d.x.reason == failure.HTTP1Required:
		return nil
	case d.isTunnel:
		return d.flush()
	}
	return wrapStreamWriteError(d.x, d.stream.Finish(trailers))
}

func (d *h3Downstream) beginLocal() (*Server, *trackedConn) {
	d.stream.MarkLongLived(d.x.site.ClientIdle)
	return d.c.s, d.c.tracked
}

func (d *h3Downstream) upgrade() *socket.Stream {
	d.isTunnel = true
	d.stream.SetWriteObserver(nil)
	d.stream.MarkLongLived(d.x.site.TunnelIdle)
	end := &socket.Stream{MinReadBuffer: socket.DefaultBufferSize}
	end.Init(h3StreamConn{d.stream, d.c})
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
