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
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/socket"
)

// challengePath is where an authority asks whether a name is ours (RFC 8555, section 8.3).
const challengePath = "/.well-known/acme-challenge/"

// ownPage returns what answers a request that is for the agent itself, whatever routes and limits say: another agent's
// message, or an authority's challenge. It is nil for all others.
func (x *exchange) ownPage() http.Handler {
	cfg := &x.h.cfg
	if x.req.Has(h1.BackhandHop) {
		if string(x.req.Value(h1.BackhandHop)) == "channel" && !x.a.noHops && cfg.Accept != nil && cfg.Accept(x.a.socket) {
			return cfg.Channel
		}
		return nil
	}
	token, is := strings.CutPrefix(headers.UnsafeString(x.req.Path), challengePath)
	if !is || cfg.Challenge == nil || x.req.MethodID != h1.MethodGet {
		return nil
	}
	answer := cfg.Challenge(strings.Clone(headers.HostName(x.host)), strings.Clone(token))
	if answer == "" {
		return nil // a web server may have a client of its own
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = io.WriteString(w, answer) // an error means that the client has gone
	})
}

// Our own pages are handlers of net/http's, but its server does not run them: the request is made of the head that the codec has read,
// and the response (page_writer.go) goes to the front as that of a member would. So it is the same in both versions.

// servePage answers by the status page, or by another of our own. A mistake in it ends this request alone.
func (x *exchange) servePage() {
	target, err := url.ParseRequestURI(string(x.req.Target))
	if err != nil {
		x.fail(failure.New(failure.BadTarget, err))
		return
	}
	x.reason = failure.StatusPage
	s, t := x.f.page()
	s.conns.changed()
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), http.LocalAddrContextKey, t.nc.LocalAddr()))
	defer cancel()
	w := &pageWriter{x: x, header: http.Header{}, cancel: cancel}
	w.body.w = w
	r := x.pageRequest(t, target).WithContext(ctx)
	w.http1 = r.ProtoMajor == 1
	if x.body.none {
		w.body.ended(io.EOF)
	} else {
		r.Body = &w.body
		x.f.setBodyDeadline(time.Now().Add(x.site.ClientIdle))
	}
	defer func() {
		mistake := recover()
		if mistake != nil && mistake != http.ErrAbortHandler {
			s.panicked(t, "the page "+target.EscapedPath(), mistake)
			if x.status == 0 {
				w.header, w.res, w.kept, w.written, mistake = http.Header{}, h1.Response{}, nil, 0, nil
				http.Error(w, "This page could not be generated.", http.StatusInternalServerError)
			}
		}
		w.body.stop()
		if w.hijacked != nil && mistake == nil {
			cancel()
			<-w.hijacked.closed
		}
		w.end(mistake == nil)
		x.tick()
	}()
	if x.own != nil {
		x.own.ServeHTTP(w, r)
	} else {
		x.site.servePage(w, r)
	}
}

// pageRequest returns the request as net/http's server would, without its body. It shares nothing with the head.
func (x *exchange) pageRequest(t *tracked, target *url.URL) *http.Request {
	r := &http.Request{
		Method: string(x.req.Method), URL: target, RequestURI: string(x.req.Target), Host: strings.Clone(x.host), Proto: x.out.Proto,
		Header: make(http.Header, len(x.req.Fields)), Body: http.NoBody, ContentLength: max(x.req.Length, 0),
		RemoteAddr: net.TCPAddrFromAddrPort(t.client).String(),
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
	if t.client.Addr().IsUnspecified() {
		r.RemoteAddr = t.socket.RemoteAddr().String()
	}
	if tc, ok := t.nc.(*tls.Conn); ok {
		r.TLS = new(tc.ConnectionState())
	}
	return r
}

// pageBody is the body of a request for a page. All of it has ClientIdle, unless the page sets a deadline.
type pageBody struct {
	w       *pageWriter
	mu      sync.Mutex // a page may leave a goroutine behind that reads, and the exchange is used again
	err     error
	unwatch func()
	stopped atomic.Bool
}

// Read asks a client for the body that waits for that.
func (b *pageBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil || len(p) == 0 {
		return 0, b.err
	}
	if x := b.w.x; !x.body.asked {
		x.body.asked = true
		b.w.WriteHeader(http.StatusContinue)
	}
	n, err := b.w.x.f.readBody(p)
	if err != nil && !socket.TimedOut(err) {
		b.ended(err)
	}
	return n, err
}

// Close leaves the rest to the front.
func (b *pageBody) Close() error { return nil }

// ended has the page told from now on if its client goes away.
func (b *pageBody) ended(err error) {
	if b.err = err; err == io.EOF {
		b.unwatch = b.w.x.f.watch(b.w.cancel)
	} else {
		b.w.cancel()
	}
}

// stop returns when nobody reads from the client any more.
func (b *pageBody) stop() {
	if b.stopped.Swap(true) {
		return
	}
	b.w.x.f.setBodyDeadline(socket.LongAgo)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err = http.ErrBodyReadAfterClose; b.unwatch != nil {
		b.unwatch()
	}
	b.w.x.f.setBodyDeadline(time.Time{})
}

// pageWriter is the http.ResponseWriter of a page. As that of net/http, it adds Date, guesses Content-Type, and gives a short body
// its length.
type pageWriter struct {
	x      *exchange // whose status is 0 until the head was given to the front
	header http.Header
	cancel context.CancelFunc // of the request
	body   pageBody
	http1  bool

	mu      sync.Mutex
	res     h1.Response // its status is 0 before WriteHeader
	sniff   bool        // the page has not said what the body is
	kept    []byte      // of the body, before the head is sent
	written int64
	writeBy time.Time // zero: no deadline
	err     error     // after which x is not touched

	hijacked *hijacked // nil: the connection is ours
}

// pageKept is up to how many bytes a page gets a length without saying one.
const pageKept = 4 << 10

var errPageOver = errors.New("the page response has ended")

// Header is that of the response.
func (w *pageWriter) Header() http.Header { return w.header }

// WriteHeader fixes the head, or sends an interim one.
func (w *pageWriter) WriteHeader(status int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case status < 100 || status > 999 || status == http.StatusSwitchingProtocols && !w.http1:
		panic(fmt.Sprint("invalid status for a page: ", status))
	case status >= 200 || status == http.StatusSwitchingProtocols:
		w.fix(status)
	case w.res.Status == 0 && w.err == nil:
		interim := h1.Response{Status: status}
		if status != http.StatusContinue {
			interim.Fields = pageFields(w.header)
		}
		w.note(w.x.f.inform(&interim))
	}
}

func (w *pageWriter) fix(status int) {
	res := &w.res
	if res.Status != 0 {
		return
	}
	res.Status, res.Minor, res.Fields, res.Length = status, 1, pageFields(w.header), -1
	if n, err := strconv.ParseUint(w.header.Get("Content-Length"), 10, 63); err == nil {
		res.Length = int64(n)
	}
	if to := []byte(w.header.Get("Upgrade")); h1.ValidValue(to) {
		res.Upgrade = to
	}
	if _, said := w.header["Date"]; !said {
		w.x.h.date.AddIfMissing(res, w.x.h.cfg.Now())
	}
	_, said := w.header["Content-Type"]
	w.sniff = !said && w.header.Get("Content-Encoding") == ""
}

// pageFields returns those that can be sent, and that are not the front's business.
func pageFields(h http.Header) (fields []h1.Field) {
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

func (w *pageWriter) mayHaveBody() bool {
	return w.res.Status >= 200 && w.res.Status != http.StatusNoContent && w.res.Status != http.StatusNotModified
}

// Write sends a part of the body.
func (w *pageWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.fix(http.StatusOK); {
	case w.err != nil:
		return 0, w.err
	case !w.mayHaveBody():
		return 0, http.ErrBodyNotAllowed
	case w.res.Length >= 0 && w.written+int64(len(p)) > w.res.Length:
		return 0, http.ErrContentLength
	}
	w.written += int64(len(p))
	rest := p
	if w.x.status == 0 {
		n := min(len(p), pageKept-len(w.kept))
		w.kept, rest = append(w.kept, p[:n]...), p[n:]
	}
	if len(rest) > 0 {
		w.begin()
		w.send(rest)
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// begin gives the head to the front, with what was kept, unless it has it.
func (w *pageWriter) begin() {
	res := &w.res
	if w.fix(http.StatusOK); w.err != nil || w.x.status != 0 {
		return
	}
	if w.sniff && len(w.kept) > 0 {
		headers.Add(res, "Content-Type", http.DetectContentType(w.kept))
	}
	if res.Framing = h1.FramingChunked; res.Length >= 0 {
		res.Framing = h1.FramingLength
	}
	w.x.status = res.Status
	w.note(w.x.f.respond(res, nil))
	w.send(w.kept)
	w.kept = nil
}

func (w *pageWriter) send(p []byte) {
	for part := range slices.Chunk(p, bulk) {
		if !w.writeBy.IsZero() && time.Until(w.writeBy) <= 0 {
			w.note(os.ErrDeadlineExceeded)
		}
		if w.err == nil && w.x.req.MethodID != h1.MethodHead {
			w.x.sent += int64(len(part))
			w.note(w.x.f.write(part))
		}
	}
}

// note notes what has become of something that was sent.
func (w *pageWriter) note(err error) {
	if err != nil && w.err == nil {
		w.err = err
		w.cancel()
	}
}

// Flush sends what was written.
func (w *pageWriter) Flush() { _ = w.FlushError() }

// FlushError sends what was written.
func (w *pageWriter) FlushError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.begin(); w.err == nil {
		w.note(w.x.f.flush())
	}
	return w.err
}

// SetReadDeadline says until when the request's body is waited for.
func (w *pageWriter) SetReadDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.x.f.setBodyDeadline(t)
	}
	return w.err
}

// SetWriteDeadline says from when on nothing more is written. What is being written then has ClientIdle.
func (w *pageWriter) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeBy = t
	return w.err
}

// EnableFullDuplex has nothing to do: the body can be read at any time.
func (w *pageWriter) EnableFullDuplex() error { return nil }

// end ends the response, or breaks it off if it is not whole.
func (w *pageWriter) end(whole bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fix(http.StatusOK)
	trailers, head := w.trailers(), w.x.req.MethodID == h1.MethodHead
	if w.x.status == 0 && w.res.Length < 0 && w.mayHaveBody() && len(trailers) == 0 && (!head || w.written > 0) {
		w.res.Length = w.written
	}
	if whole {
		w.begin()
	}
	if whole && w.err == nil && (head || !w.mayHaveBody() || w.written >= w.res.Length) {
		w.note(w.x.f.finish(trailers))
	} else {
		w.x.f.abort()
	}
	w.note(errPageOver)
}

// trailers returns those that were announced, and those that are marked as such.
func (w *pageWriter) trailers() []h1.Field {
	announced, h := []byte(strings.Join(w.header["Trailer"], ",")), http.Header{}
	for name, values := range w.header {
		if name, marked := strings.CutPrefix(name, http.TrailerPrefix); marked || headers.ListContains(announced, []byte(name)) {
			h[name] = values
		}
	}
	return pageFields(h)
}

// Hijack leaves a connection of HTTP/1 to the page, behind what that has written. The request lasts until it is closed.
func (w *pageWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !w.http1 {
		return nil, nil, http.ErrNotSupported
	}
	w.body.stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.res.Status != 0 && w.err == nil {
		w.begin()
		w.note(w.x.f.flush())
	}
	if w.err != nil {
		return nil, nil, w.err
	}
	end := w.x.f.upgrade()
	c := &hijacked{Conn: end.GiveAway(), early: bytes.Clone(end.Data()), closed: make(chan struct{})}
	if w.res.Status == 0 {
		w.res.Status, w.x.status = http.StatusSwitchingProtocols, http.StatusSwitchingProtocols
	}
	w.err, w.hijacked = http.ErrHijacked, c
	return c, bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c)), nil
}

// hijacked is a connection that a page has taken.
type hijacked struct {
	net.Conn
	early  []byte // was read behind the request
	once   sync.Once
	closed chan struct{}
}

func (c *hijacked) Read(p []byte) (int, error) {
	if len(c.early) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.early)
	c.early = c.early[n:]
	return n, nil
}

func (c *hijacked) Close() error {
	defer c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func (c *hijacked) CloseWrite() error { return socket.HalfClose(c.Conn) }
