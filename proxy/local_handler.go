package proxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
)

// findLocalHandler returns the handler for another agent's message or an ACME challenge, which
// bypass routes and limits. It returns nil for other requests.
func (x *exchange) findLocalHandler() http.Handler {
	cfg := &x.h.cfg
	if x.req.Has(h1.BackhandHop) {
		if string(x.req.Value(h1.BackhandHop)) == "channel" && !x.connInfo.noHops && cfg.Accept != nil &&
			cfg.Accept(x.connInfo.socketPeer) {
			return cfg.Channel
		}
		return nil
	}
	token, ok := strings.CutPrefix(headers.UnsafeString(x.req.Path), urlpath.ACMEChallenge)
	if !ok || cfg.Challenge == nil || x.req.MethodID != h1.MethodGet {
		return nil
	}
	response := cfg.Challenge(strings.Clone(x.hostName), strings.Clone(token))
	if response == "" {
		return nil // a member may run its own ACME client
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = io.WriteString(w, response) // fails only if the client is gone
	})
}

// The agent's own pages are http.Handlers, but no http.Server runs them. The request is built from
// the parsed headers and the response is written to the downstream, in every HTTP version.

// serveLocal runs the status page or another local handler. A panic ends only this request.
func (x *exchange) serveLocal() {
	target, err := url.ParseRequestURI(string(x.req.Target))
	if err != nil {
		x.fail(failure.New(failure.BadTarget, err))
		return
	}
	x.reason = failure.StatusPage
	s, t := x.downstream.beginLocal()
	s.conns.notifyShutdown()
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), http.LocalAddrContextKey, t.localAddr()))
	defer cancel()
	w := &localResponseWriter{x: x, header: http.Header{}, cancel: cancel}
	w.body.w = w
	r := x.newLocalRequest(t, target).WithContext(ctx)
	w.http1 = r.ProtoMajor == 1
	if x.body.isEmpty {
		w.body.recordEnd(io.EOF)
	} else {
		r.Body = &w.body
		x.downstream.setBodyDeadline(time.Now().Add(x.site.ClientIdle))
	}
	defer func() {
		panicValue := recover()
		if panicValue != nil && panicValue != http.ErrAbortHandler {
			s.logPanic(t, "the page "+target.EscapedPath(), panicValue)
			if x.status == 0 {
				w.header = http.Header{}
				w.res = h1.Response{}
				w.buf = nil
				w.written = 0
				panicValue = nil
				http.Error(w, "This page could not be generated.", http.StatusInternalServerError)
			}
		}
		w.body.stop()
		if w.hijacked != nil && panicValue == nil {
			cancel()
			<-w.hijacked.closed
		}
		w.finish(panicValue == nil)
		x.updateNow()
	}()
	if x.localHandler != nil {
		x.localHandler.ServeHTTP(w, r)
	} else {
		page, _ := x.statusPage()
		x.site.serveStatusPage(page, w, r)
	}
}

// newLocalRequest builds an http.Request without a body. It shares no memory with x.req.
func (x *exchange) newLocalRequest(t *trackedConn, target *url.URL) *http.Request {
	r := &http.Request{
		Method: string(x.req.Method), URL: target, RequestURI: string(x.req.Target),
		Host: strings.Clone(x.host), Proto: x.outcome.Proto,
		Header: make(http.Header, len(x.req.Fields)), Body: http.NoBody, ContentLength: max(x.req.Length, 0),
		RemoteAddr: netip.AddrPortFrom(x.connInfo.peer, x.connInfo.peerPort).String(),
	}
	r.ProtoMajor, r.ProtoMinor, _ = http.ParseHTTPVersion(r.Proto)
	if x.req.Framing == h1.FramingChunked {
		r.ContentLength = -1
	}
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; f.ID != h1.Host && f.ID != h1.TransferEncoding {
			r.Header.Add(string(f.Name), string(f.Value))
		}
	}
	if t.http3 != nil {
		r.TLS = new(t.http3.quic.ConnectionState().TLS)
	} else if t.client.Addr().IsUnspecified() {
		r.RemoteAddr = t.socket.RemoteAddr().String()
	}
	if tc, ok := t.nc.(*tls.Conn); ok {
		r.TLS = new(tc.ConnectionState())
	}
	return r
}

// localRequestBody is a local handler's request body. Its default deadline is ClientIdle in total.
type localRequestBody struct {
	w       *localResponseWriter
	mu      sync.Mutex // a handler's goroutine may still read after the exchange is reused
	err     error
	unwatch func()
	stopped atomic.Bool
}

// Read sends 100 Continue first if the client is waiting for it.
func (b *localRequestBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil || len(p) == 0 {
		return 0, b.err
	}
	if x := b.w.x; !x.body.clientSending {
		x.body.clientSending = true
		b.w.WriteHeader(http.StatusContinue)
	}
	n, err := b.w.x.downstream.readBody(p)
	if err != nil && !socket.TimedOut(err) {
		b.recordEnd(err)
	}
	return n, err
}

// Close leaves any unread data to the downstream.
func (b *localRequestBody) Close() error { return nil }

// recordEnd starts watching for a disconnect after io.EOF, and cancels the request on other errors.
func (b *localRequestBody) recordEnd(err error) {
	b.err = err
	if err == io.EOF {
		b.unwatch = b.w.x.downstream.watchDisconnect(b.w.cancel)
	} else {
		b.w.cancel()
	}
}

// stop interrupts and waits for any read from the client.
func (b *localRequestBody) stop() {
	if b.stopped.Swap(true) {
		return
	}
	b.w.x.downstream.setBodyDeadline(socket.LongAgo)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = http.ErrBodyReadAfterClose
	if b.unwatch != nil {
		b.unwatch()
	}
	b.w.x.downstream.setBodyDeadline(time.Time{})
}

// localResponseWriter is the http.ResponseWriter for local handlers. Like net/http's, it adds Date,
// sniffs Content-Type, and sets Content-Length for a short body.
type localResponseWriter struct {
	x      *exchange // x.status is 0 until the headers are sent
	header http.Header
	cancel context.CancelFunc // cancels the request
	body   localRequestBody
	http1  bool

	mu            sync.Mutex
	res           h1.Response // Status is 0 before WriteHeader
	sniff         bool        // the handler set no Content-Type
	buf           []byte      // the body, until the headers are sent
	written       int64
	writeDeadline time.Time // zero: none
	err           error     // once set, x must not be used

	hijacked *hijackedConn // may be nil
}

// localBufferSize is the largest body that gets an automatic Content-Length.
const localBufferSize = 4 << 10

var errResponseFinished = errors.New("the page response has ended")

func (w *localResponseWriter) Header() http.Header { return w.header }

// WriteHeader freezes the response headers, or sends an interim response.
func (w *localResponseWriter) WriteHeader(status int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case status < 100 || status > 999 || (status == http.StatusSwitchingProtocols && !w.http1):
		panic(fmt.Sprint("invalid status for a page: ", status))
	case status >= 200 || status == http.StatusSwitchingProtocols:
		w.freezeHeader(status)
	case w.res.Status == 0 && w.err == nil:
		interim := h1.Response{Status: status}
		if status != http.StatusContinue {
			interim.Fields = sendableHeaders(w.header)
		}
		w.recordError(w.x.downstream.writeInterim(&interim))
	}
}

func (w *localResponseWriter) freezeHeader(status int) {
	res := &w.res
	if res.Status != 0 {
		return
	}
	res.Status = status
	res.Minor = 1
	res.Fields = sendableHeaders(w.header)
	res.Length = -1
	if n, err := strconv.ParseUint(w.header.Get("Content-Length"), 10, 63); err == nil {
		res.Length = int64(n)
	}
	if to := []byte(w.header.Get("Upgrade")); h1.ValidValue(to) {
		res.Upgrade = to
	}
	if _, isSet := w.header["Date"]; !isSet {
		w.x.h.date.AddIfMissing(res, w.x.h.cfg.Now())
	}
	_, isSet := w.header["Content-Type"]
	w.sniff = !isSet && w.header.Get("Content-Encoding") == ""
}

// sendableHeaders converts h, dropping invalid, hop-by-hop and framing headers.
func sendableHeaders(h http.Header) (fields []h1.Field) {
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if id := h1.IDOf(name); !h1.ValidToken([]byte(name)) || id.HopByHop() || id == h1.ContentLength {
			continue
		}
		for _, v := range h[name] {
			if value := []byte(strings.TrimSpace(v)); h1.ValidValue(value) {
				fields = append(fields, h1.Field{Name: []byte(name), Value: value})
			}
		}
	}
	return fields
}

func (w *localResponseWriter) bodyAllowed() bool {
	return w.res.Status >= 200 && w.res.Status != http.StatusNoContent && w.res.Status != http.StatusNotModified
}

func (w *localResponseWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.freezeHeader(http.StatusOK)
	switch {
	case w.err != nil:
		return 0, w.err
	case !w.bodyAllowed():
		return 0, http.ErrBodyNotAllowed
	case w.res.Length >= 0 && w.written+int64(len(p)) > w.res.Length:
		return 0, http.ErrContentLength
	}
	w.written += int64(len(p))
	rest := p
	if w.x.status == 0 {
		n := min(len(p), localBufferSize-len(w.buf))
		w.buf, rest = append(w.buf, p[:n]...), p[n:]
	}
	if len(rest) > 0 {
		w.sendHeader()
		w.sendBody(rest)
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// sendHeader writes the headers and the buffered body to the downstream, once.
func (w *localResponseWriter) sendHeader() {
	res := &w.res
	w.freezeHeader(http.StatusOK)
	if w.err != nil || w.x.status != 0 {
		return
	}
	if w.sniff && len(w.buf) > 0 {
		headers.Add(res, "Content-Type", http.DetectContentType(w.buf))
	}
	res.Framing = h1.FramingChunked
	if res.Length >= 0 {
		res.Framing = h1.FramingLength
	}
	w.x.status = res.Status
	if log := w.x.site.Log; log != nil {
		log.recordResponse(&w.x.outcome, res, nil)
	}
	w.recordError(w.x.downstream.writeHeader(res, nil))
	w.sendBody(w.buf)
	w.buf = nil
}

func (w *localResponseWriter) sendBody(p []byte) {
	for part := range slices.Chunk(p, bulkReadSize) {
		if !w.writeDeadline.IsZero() && time.Until(w.writeDeadline) <= 0 {
			w.recordError(os.ErrDeadlineExceeded)
		}
		if w.err == nil && w.x.req.MethodID != h1.MethodHead {
			w.x.bytesSent += int64(len(part))
			w.recordError(w.x.downstream.write(part))
		}
	}
}

// recordError stores the first error and cancels the request.
func (w *localResponseWriter) recordError(err error) {
	if err != nil && w.err == nil {
		w.err = err
		w.cancel()
	}
}

// Flush implements http.Flusher.
func (w *localResponseWriter) Flush() { _ = w.FlushError() }

// FlushError is Flush for http.ResponseController.
func (w *localResponseWriter) FlushError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sendHeader()
	if w.err == nil {
		w.recordError(w.x.downstream.flush())
	}
	return w.err
}

// SetReadDeadline sets the deadline for reading the request body.
func (w *localResponseWriter) SetReadDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.x.downstream.setBodyDeadline(t)
	}
	return w.err
}

// SetWriteDeadline fails writes that start after t. A write in progress is bounded by ClientIdle.
func (w *localResponseWriter) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeDeadline = t
	return w.err
}

// EnableFullDuplex does nothing, because the body can always be read.
func (w *localResponseWriter) EnableFullDuplex() error { return nil }

// finish ends the response, or aborts it if it is incomplete.
func (w *localResponseWriter) finish(complete bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.freezeHeader(http.StatusOK)
	trailers, head := w.trailers(), w.x.req.MethodID == h1.MethodHead
	if w.x.status == 0 && w.res.Length < 0 && w.bodyAllowed() && len(trailers) == 0 && (!head || w.written > 0) {
		w.res.Length = w.written
	}
	if complete {
		w.sendHeader()
	}
	if complete && w.err == nil && (head || !w.bodyAllowed() || w.written >= w.res.Length) {
		w.recordError(w.x.downstream.finish(trailers))
	} else {
		w.x.downstream.abort()
	}
	w.recordError(errResponseFinished)
}

// trailers returns the headers announced in Trailer or marked with http.TrailerPrefix.
func (w *localResponseWriter) trailers() []h1.Field {
	announced, h := []byte(strings.Join(w.header["Trailer"], ",")), http.Header{}
	for name, values := range w.header {
		if name, marked := strings.CutPrefix(name, http.TrailerPrefix); marked ||
			headers.ListContains(announced, []byte(name)) {
			h[name] = values
		}
	}
	return sendableHeaders(h)
}

// Hijack flushes and hands over an HTTP/1 connection. The request lasts until that is closed.
func (w *localResponseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !w.http1 {
		return nil, nil, http.ErrNotSupported
	}
	w.body.stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.res.Status != 0 && w.err == nil {
		w.sendHeader()
		w.recordError(w.x.downstream.flush())
	}
	if w.err != nil {
		return nil, nil, w.err
	}
	end := w.x.downstream.upgrade()
	c := &hijackedConn{Conn: end.Hijack(), buffered: bytes.Clone(end.Data()), closed: make(chan struct{})}
	if w.res.Status == 0 {
		w.res.Status, w.x.status = http.StatusSwitchingProtocols, http.StatusSwitchingProtocols
	}
	w.err, w.hijacked = http.ErrHijacked, c
	return c, bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c)), nil
}

// hijackedConn is a connection that a local handler has taken over.
type hijackedConn struct {
	net.Conn
	buffered []byte // read after the request
	once     sync.Once
	closed   chan struct{}
}

func (c *hijackedConn) Read(p []byte) (int, error) {
	if len(c.buffered) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.buffered)
	c.buffered = c.buffered[n:]
	return n, nil
}

func (c *hijackedConn) Close() error {
	defer c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func (c *hijackedConn) CloseWrite() error { return socket.HalfClose(c.Conn) }
