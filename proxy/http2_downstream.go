package proxy

import (
	"io"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/h2"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
)

// h2Downstream implements downstream for an HTTP/2 stream.
type h2Downstream struct {
	streamResponse
	c              *h2Conn
	x              *exchange
	stream         *h2.Stream
	remaining      int64 // response bytes, if the length is known
	discardingBody bool  // the rest of the request body is unwanted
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
	x := d.x
	status := d.begin(x.outcome.Method, res.Status)
	switch {
	case x.reason == failure.HTTP1Required:
		d.stream.Reset(h2.HTTP11Required)
		return nil
	case res.Status == 101: // a tunnel has no total timeout
	case x.reason == failure.None && !x.timeouts.totalDeadline.IsZero():
		d.stream.SetWriteDeadline(x.timeouts.totalDeadline)
	}
	if res.Framing == h1.FramingLength {
		d.remaining = res.Length
	}
	fields := d.buildHeaders(res, via, d.omitsContentLength())
	return wrapStreamWriteError(x, d.stream.WriteHeader(status, fields))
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
	d.remaining -= int64(len(p))
	if d.remaining == 0 && len(p) > 0 {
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
	if x := d.x; !x.body.isEmpty && !d.discardingBody && x.discardsUnreadBody() {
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
	return newTunnelEnd(h2Tunnel{d.stream}, d.c.tracked.nc, d.x.site.TunnelIdle)
}

// h2Tunnel implements tunnelStream.
type h2Tunnel struct{ *h2.Stream }

func (t h2Tunnel) cancel() { t.Reset(h2.Cancel) }
