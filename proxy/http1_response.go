package proxy

import (
	"io"
	"net"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/hedging"
	"backhand/proxy/internal/upstream/hop"
)

// Output is buffered, so that the headers and a short body leave in one write.

// writeInterim forwards a 1xx response, except to HTTP/1.0 clients (RFC 9110, section 15.2).
func (f *h1Downstream) writeInterim(res *h1.Response) error {
	if f.x.req.Minor == 0 {
		return nil
	}
	b := f.pendingOutput()
	b = h1.AppendStatusLine(b, res.Status, res.Reason)
	for i := range res.Fields {
		if field := &res.Fields[i]; headers.PassesInResponse(field) {
			b = field.Append(b)
		}
	}
	f.out.SetData(h1.AppendEnd(b))
	return f.flush()
}

// pendingOutput returns the unsent output, for appending.
func (f *h1Downstream) pendingOutput() []byte {
	if f.out == nil {
		f.out = socket.NewBuffer(socket.DefaultBufferSize)
	}
	return f.out.Data()
}

func (f *h1Downstream) writeHeader(res *h1.Response, via []byte) error {
	f.response.started = true
	f.c.WriteDeadline = time.Time{}
	if f.x.reason == failure.None && res.Status != 101 {
		f.c.WriteDeadline = f.x.timeouts.totalDeadline
	}
	b := f.pendingOutput()
	b = h1.AppendStatusLine(b, res.Status, res.Reason)
	for i := range res.Fields {
		if field := &res.Fields[i]; headers.PassesInResponse(field) {
			b = field.Append(b)
		}
	}
	if len(via) > 0 {
		b = h1.AppendField(b, "Via", via)
	}
	b = f.appendFraming(b, res)
	f.out.SetData(h1.AppendEnd(b))
	return nil
}

// appendFraming chooses the body framing and connection persistence (RFC 9112, sections 6.3, 9.3).
func (f *h1Downstream) appendFraming(b []byte, res *h1.Response) []byte {
	a := &f.response
	c := f.c
	req := &f.x.req
	a.noBody = req.MethodID == h1.MethodHead || res.Status < 200 || res.Status == 204 || res.Status == 304
	switch {
	case res.Status == 101:
		return h1.AppendField(h1.AppendField(b, "Connection", "Upgrade"), "Upgrade", res.Upgrade)
	case a.noBody:
		if res.Length >= 0 && res.Status >= 200 && res.Status != 204 {
			b = h1.AppendContentLength(b, res.Length)
		}
	case res.Framing == h1.FramingNone:
		b = h1.AppendContentLength(b, 0)
	case res.Framing == h1.FramingLength:
		b = h1.AppendContentLength(b, res.Length)
	case req.Minor >= 1:
		a.chunked = true
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	default:
		a.closeDelimited = true
	}
	c.isLastRequest = c.isLastRequest || a.closeDelimited || !req.Persistent() || c.s.isLeaving() ||
		c.s.h.connLimiter.isFull() || c.tracked.vacating.Load() || (req.ExpectContinue && f.mayOmitBody(res))
	switch {
	case c.isLastRequest:
		return append(b, "Connection: close\r\n"...)
	case req.Minor == 0:
		return append(b, "Connection: keep-alive\r\n"...)
	}
	return b
}

// mayOmitBody reports whether the client is still waiting for 100 Continue when it gets res. Its
// next bytes could then be the body or another request (RFC 9110, section 10.1.1). The exception is
// the middle of an NTLM handshake, where a client sends the body because it needs the connection.
func (f *h1Downstream) mayOmitBody(res *h1.Response) bool {
	return !f.x.body.hasStarted() && !f.x.continuesHandshake(res)
}

// write sends a part of the body, or buffers it if it is short.
func (f *h1Downstream) write(p []byte) error {
	if f.response.noBody || len(p) == 0 {
		return nil
	}
	b := f.pendingOutput()
	const frame = len("ffffffff\r\n\r\n")
	if len(p)+frame+len(b) <= cap(b) {
		if f.response.chunked {
			b = h1.AppendChunkHeader(b, int64(len(p)))
		}
		b = append(b, p...)
		if f.response.chunked {
			b = h1.AppendEnd(b)
		}
		f.out.SetData(b)
		return nil
	}
	var end []byte
	if f.response.chunked {
		b, end = h1.AppendChunkHeader(b, int64(len(p))), crlf
	}
	f.out.Reset()
	return f.wrapWriteError(f.c.Write(f.x.writeTimeout(), b, p, end))
}

var crlf = []byte("\r\n")

// wrapWriteError marks the response as failed and classifies err, unless it is nil.
func (f *h1Downstream) wrapWriteError(err error) error {
	if err == nil {
		return nil
	}
	f.response.failed = true
	if socket.TimedOut(err) && !f.c.WriteDeadline.IsZero() && f.x.totalTimeoutPassed(time.Now()) {
		return failure.New(failure.TotalTimeout, err)
	}
	return failure.FromClientError(err)
}

func (f *h1Downstream) flush() error {
	if f.out == nil || f.out.Empty() {
		return nil
	}
	b := f.out.Data()
	f.out.Reset()
	return f.wrapWriteError(f.c.Write(f.x.writeTimeout(), b))
}

func (f *h1Downstream) finish(trailers []h1.Field) error {
	if f.response.chunked {
		b := h1.AppendLastChunk(f.pendingOutput())
		for i := range trailers {
			b = trailers[i].Append(b)
		}
		f.out.SetData(h1.AppendEnd(b))
	}
	if f.c.isLastRequest && f.x.body.isEmpty && f.x.status != 101 {
		f.c.HoldUntilClose()
	}
	return f.flush()
}

// abort ends an incomplete response. If closing would look like the end of the body, it resets the
// connection, without a TLS close_notify.
func (f *h1Downstream) abort() {
	if f.x.reason == failure.StreamIdle && f.x.hop != nil && f.response.chunked {
		b := h1.AppendLastChunk(f.pendingOutput())
		f.out.SetData(append(b, hop.IdleTrailer...))
	}
	_ = f.flush()
	if f.response.closeDelimited {
		below := f.c.tracked.socket
		if tcp, ok := below.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = below.Close()
	}
	f.response.failed = true
}

// stalledFor asks the kernel, because a write blocks for a long time although a slow client keeps
// emptying the send buffer.
func (f *h1Downstream) stalledFor(_ time.Time, blocked time.Duration) time.Duration {
	idle, _ := socket.SendIdleTime(f.c.tracked.socket)
	return min(blocked, idle)
}

func (f *h1Downstream) evict() {
	nc := f.c.tracked.socket
	if tcp, ok := nc.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // so that a response without a length does not look complete
	}
	go nc.Close() // it waits for reads and writes to return
}

func (f *h1Downstream) disableKeepAlive() { f.c.isLastRequest = true }

// beginLocal makes this the connection's last request.
func (f *h1Downstream) beginLocal() (*Server, *trackedConn) {
	f.c.isLastRequest = true
	f.c.tracked.servingLocal.Store(true)
	return f.c.s, f.c.tracked
}

// watchDisconnect reads from the connection while the request waits. Any data is the next request,
// and is kept up to the size of a buffer.
func (f *h1Downstream) watchDisconnect(gone func()) (stop func()) {
	w := &disconnectWatcher{c: f.c, x: f.x, stopped: make(chan struct{}), done: make(chan struct{})}
	w.keepAlive, w.began = f.x.req.Persistent(), time.Now()
	if f.x.at.awaitingHeaders { // a later first check must not extend halfCloseGrace
		w.began = f.x.timeouts.phaseStart.Add(hedging.FirstCheckDelay)
	}
	go w.run(gone)
	return w.stop
}

type disconnectWatcher struct {
	c         *h1Conn
	x         *exchange
	began     time.Time
	keepAlive bool // further requests may follow

	mu      sync.Mutex
	stopped chan struct{} // closed by stop
	done    chan struct{}
}

// halfCloseGrace is how long a half-closed client is still served. Most have closed completely. A
// client half-closes right after its request, so the time counts from the start of the wait.
const halfCloseGrace = time.Second

// run calls gone when the client disconnects. TCP does not tell a close from a half-close, so both
// count as a disconnect after halfCloseGrace, unless the client has pipelined further requests.
func (w *disconnectWatcher) run(gone func()) {
	defer close(w.done)
	c := w.c
	for w.prepareRead() {
		err := c.Fill()
		if err == nil || socket.TimedOut(err) {
			continue // more data, a call of stop, or a stale deadline
		}
		c.sawEOF = true
		if err == io.EOF && w.keepAlive && c.Buffered() {
			return // pipelined requests follow
		}
		if err == io.EOF && w.x.hop == nil { // agents do not half-close
			w.x.timeouts.clientEOF.Store(true)
			w.waitHalfClose()
		}
		if err != io.EOF || !w.isStopped() {
			gone()
		}
		return
	}
}

func (w *disconnectWatcher) waitHalfClose() {
	t := time.NewTimer(halfCloseGrace - time.Since(w.began))
	defer t.Stop()
	select {
	case <-t.C:
	case <-w.stopped:
	}
}

func (w *disconnectWatcher) isStopped() bool {
	select {
	case <-w.stopped:
		return true
	default:
		return false
	}
}

// prepareRead clears the read deadline. It returns false if stopped or if the buffer is full.
func (w *disconnectWatcher) prepareRead() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isStopped() || w.c.Full() {
		return false
	}
	w.c.ForgetDeadline()
	w.c.SetLazyReadDeadline(time.Now(), time.Time{})
	return true
}

func (w *disconnectWatcher) stop() {
	w.mu.Lock()
	close(w.stopped)
	_ = w.c.Conn().SetReadDeadline(socket.LongAgo)
	w.mu.Unlock()
	<-w.done
	w.c.ForgetDeadline()
}
