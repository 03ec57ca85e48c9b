package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/socket"
)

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
