package proxy

import (
	"io"
	"net"
	"strconv"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/socket"
)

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

var _ interface {
	downstream
	responseChecker
	memoryCharger
} = (*h2Downstream)(nil)

func (d *h2Downstream) readBody(p []byte) (int, error) {
	if d.stream.IsWebSocket() {
		return 0, io.EOF // the stream's data belongs to the tunnel
	}
	return d.stream.Read(p)
}

func (d *h2Downstream) trailers() []h1.Field                 { return d.stream.Trailers() }
func (d *h2Downstream) setBodyDeadline(t time.Time)          { d.stream.SetReadDeadline(t) }
func (d *h2Downstream) hasBufferedBody() bool                { return d.stream.BodyStarted() }
func (d *h2Downstream) observeWrites(o socket.WriteObserver) { d.stream.SetWriteObserver(o) }

func (d *h2Downstream) setHandlerMemory(n int) { d.stream.SetHandlerMemory(n) }
func (d *h2Downstream) evict()                 { d.stream.Interrupt() }

func (d *h2Downstream) stalledFor(now time.Time, _ time.Duration) time.Duration {
	since := d.stream.StalledSince()
	if since.IsZero() {
		return 0
	}
	// A write blocks for a long time although a slow client keeps emptying the kernel's buffer.
	if idle, backlog := socket.SendIdleTime(d.c.tracked.socket); backlog {
		return min(now.Sub(since), idle)
	}
	return now.Sub(since)
}

func (d *h2Downstream) checkResponse(res *h1.Response) error {
	if res.Status != 401 && !d.stream.IsWebSocket() {
		return nil
	}
	return checkStreamResponse(d.x, res, d.stream.IsWebSocket())
}

func (d *h2Downstream) writeInterim(res *h1.Response) error {
	if err := d.stream.WriteHeader(res.Status, appendResponseHeaders(nil, res)); err != nil {
		return err
	}
	return d.flush()
}

func (d *h2Downstream) writeHeader(res *h1.Response, via []byte) error {
	x, status := d.x, res.Status
	d.noBody = x.outcome.Method == "HEAD" || status == 204 || status == 304
	switch {
	case x.reason == failure.HTTP1Required:
		d.stream.Reset(h2.HTTP11Required)
		return nil
	case status == 101:
		status = 200 // RFC 8441, section 5
	case x.reason == failure.None && !x.timeouts.totalDeadline.IsZero():
		d.stream.SetWriteDeadline(x.timeouts.totalDeadline)
	}
	if res.Framing == h1.FramingLength {
		d.remaining = res.Length
	}
	own := len(res.Fields) // the outgoing headers are appended, to reuse spare capacity
	fields := appendResponseHeaders(res.Fields, res)
	if len(via) > 0 {
		fields = append(fields, h1.Field{Name: viaHeaderName, Value: via})
	}
	if res.Length >= 0 && status != 204 && !d.isTunnel && !d.omitsContentLength() {
		fields = append(fields, h1.Field{Name: lengthHeaderName, Value: strconv.AppendInt(d.lengthBuf[:0], res.Length, 10)})
	}
	res.Fields = fields[:own]
	return wrapStreamWriteError(d.x, d.stream.WriteHeader(status, fields[own:]))
}

// omitsContentLength reports whether to leave out the length. curl 7 stops reading frames once it
// has that many bytes. With more to upload than discardWindow, it would miss the reset and hang.
func (d *h2Downstream) omitsContentLength() bool {
	return !d.x.body.isEmpty && d.x.status/100 == 2 && !d.noBody && d.stream.HasUnboundedBody()
}

func (d *h2Downstream) write(p []byte) error {
	if d.noBody {
		return nil
	}
	if d.remaining -= int64(len(p)); d.remaining == 0 && len(p) > 0 {
		d.discardRequestBody()
	}
	return wrapStreamWriteError(d.x, d.stream.Write(p))
}

func (d *h2Downstream) flush() error { return d.stream.Flush() }

func (d *h2Downstream) finish(trailers []h1.Field) error {
	switch {
	case d.x.reason == failure.HTTP1Required:
		return nil
	case d.isTunnel:
		return d.flush()
	}
	d.discardRequestBody()
	return wrapStreamWriteError(d.x, d.stream.Finish(trailers))
}

// discardWindow is the flow control window for the rest of an unwanted request body.
const discardWindow = 1 << 30

// discardRequestBody runs before the end of the response is written. RFC 9113, section 8.1, allows
// a reset if the request body is incomplete then, but Java 17 and curl 7 hang unless they can send
// all of it. curl reads no frame after the response, so the whole window is granted now.
func (d *h2Downstream) discardRequestBody() {
	if x := d.x; !x.body.isEmpty && !d.discardingBody && x.reason != failure.ClientTimeout && !x.isGRPC() {
		d.discardingBody = d.stream.DiscardBody(discardWindow)
	}
}

// skipBody waits for the end of an unwanted request body.
func (d *h2Downstream) skipBody() {
	var timer lingerTimer
	for more := d.discardingBody; more; {
		more = d.stream.AwaitDiscarded(timer.deadline())
	}
}

func (d *h2Downstream) abort() { d.stream.Reset(h2.InternalError) }

// disableKeepAlive does nothing, because an unread body does not affect other streams.
func (d *h2Downstream) disableKeepAlive() {}

func (d *h2Downstream) watchDisconnect(gone func()) (stop func()) {
	d.stream.OnAbort(gone)
	return func() { d.stream.OnAbort(nil) }
}

func (d *h2Downstream) beginLocal() (*Server, *trackedConn) {
	d.stream.MarkLongLived(d.x.site.ClientIdle)
	return d.c.s, d.c.tracked
}

func (d *h2Downstream) upgrade() *socket.Stream {
	d.isTunnel = true
	d.stream.SetWriteObserver(nil)
	d.stream.MarkLongLived(d.x.site.TunnelIdle)
	end := &socket.Stream{MinReadBuffer: socket.DefaultBufferSize}
	end.Init(streamConn{d.stream, d.c.tracked.nc})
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
