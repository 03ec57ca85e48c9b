package proxy

import (
	"io"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/h3"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
)

// h3Downstream implements downstream for an HTTP/3 stream.
type h3Downstream struct {
	streamResponse
	c      *h3Conn
	x      *exchange
	stream *h3.Stream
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
	x := d.x
	status := d.begin(x.outcome.Method, res.Status)
	switch {
	case x.reason == failure.HTTP1Required:
		d.stream.Reset(h3.VersionFallback)
		return nil
	case res.Status == 101: // a tunnel has no total timeout
	case x.reason == failure.None:
		d.stream.SetWriteDeadline(x.timeouts.totalDeadline)
	}
	d.stream.WriteHeader(status, d.buildHeaders(res, via, false))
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
	return newTunnelEnd(h3Tunnel{d.stream}, d.c.quic, d.x.site.TunnelIdle)
}

// h3Tunnel implements tunnelStream.
type h3Tunnel struct{ *h3.Stream }

func (t h3Tunnel) cancel() { t.Reset(h3.Cancelled) }

// SetWriteDeadline does nothing, because the stream has its own timeout for writes.
func (h3Tunnel) SetWriteDeadline(time.Time) {}
