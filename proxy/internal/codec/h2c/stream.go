package h2c

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
)

// Stream presents one HTTP/2 request as a net.Conn. Read returns the interim and final response
// headers in HTTP/1.1 syntax, so that they pass the same checks, and then the unframed body up to
// io.EOF. Write sends the request body.
type Stream struct {
	conn         *clientConn
	priorStreams int // on the same connection

	cancel context.CancelFunc // nil until the request is sent
	upload *RequestBody       // nil if the request has no body
	isHead bool
	body   pausableBody // the response body; its deadline applies to all reads

	mu          sync.Mutex
	unreadHeads [][]byte
	res         *http.Response // set when the final headers arrive
	err         error          // a *failure.Error, if there is no response
	closed      bool
	changed     chan struct{} // capacity 1; signals a change of the fields above
}

// Start sends a request in the background. upload may be nil.
func (s *Stream) Start(req *http.Request, upload *RequestBody) {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.upload = upload
	s.isHead = req.Method == http.MethodHead
	req = req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: s.queueInterim}))
	if upload != nil {
		upload.req, req.Body = req, upload
	}
	go func() {
		res, err := s.conn.RoundTrip(req)
		s.recordResponse(res, err)
	}()
}

// queueInterim runs in the connection's read loop and must not block.
func (s *Stream) queueInterim(status int, h textproto.MIMEHeader) error {
	if status == http.StatusSwitchingProtocols {
		return errSwitchingProtocols // RFC 9113, section 8.6
	}
	head, err := formatResponseHead(&http.Response{StatusCode: status, Header: http.Header(h), ContentLength: -1}, true)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	const maxUnread = 32
	if len(s.unreadHeads) > maxUnread {
		return failure.ErrTooManyInterim
	}
	s.unreadHeads = append(s.unreadHeads, head)
	s.notify()
	return nil
}

// recordResponse stores the result of RoundTrip.
func (s *Stream) recordResponse(res *http.Response, err error) {
	var head []byte
	if err != nil {
		if err.Error() == goAwayErrorText {
			s.conn.client.recordGoAway()
		}
		err = classifyError(err)
	} else {
		head, err = formatResponseHead(res, s.isHead)
		if err != nil {
			err = failure.New(failure.InvalidResponse, err)
		}
	}
	s.mu.Lock()
	unwanted := res != nil && (err != nil || s.closed)
	switch {
	case err != nil:
		s.err = err
	case !unwanted:
		s.unreadHeads = append(s.unreadHeads, head)
		s.res = res
		s.body.body = res.Body
	}
	s.notify()
	s.mu.Unlock()
	if unwanted {
		_ = res.Body.Close()
	}
}

func (s *Stream) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// Read returns a part of the response. Errors before the headers are of type *failure.Error.
func (s *Stream) Read(p []byte) (int, error) {
	for {
		passed := s.body.deadline.wait()
		select {
		case <-passed:
			return 0, os.ErrDeadlineExceeded
		default:
		}
		s.mu.Lock()
		res, err := s.res, s.err
		if len(s.unreadHeads) > 0 {
			defer s.mu.Unlock()
			return s.readHead(p), nil
		}
		s.mu.Unlock()
		switch {
		case err != nil:
			return 0, err
		case res != nil:
			return s.readBody(p)
		}
		select {
		case <-s.changed:
		case <-passed:
		}
	}
}

func (s *Stream) readHead(p []byte) int {
	n := copy(p, s.unreadHeads[0])
	s.unreadHeads[0] = s.unreadHeads[0][n:]
	if len(s.unreadHeads[0]) == 0 {
		s.unreadHeads = s.unreadHeads[1:]
	}
	return n
}

// readBody relies on net/http to check the body's length.
func (s *Stream) readBody(p []byte) (int, error) {
	n, err := s.body.Read(p)
	if err != nil && err != io.EOF && err != os.ErrDeadlineExceeded {
		err = fmt.Errorf("HTTP/2: %v", err) // %v, so that it cannot pass for one of our timeouts
	}
	return n, err
}

// Trailers returns the response trailers once the body has ended.
func (s *Stream) Trailers() []h1.Field {
	if s.res == nil || !s.body.done() {
		return nil
	}
	return fromHTTPHeader(s.res.Trailer)
}

// Close cancels the request. After it returns, the caller's memory is no longer used.
func (s *Stream) Close() error {
	if s.cancel == nil {
		s.conn.Release()
		s.conn.streamEnded()
		return nil
	}
	if s.upload != nil {
		_ = s.upload.Close()
	}
	s.mu.Lock()
	res := s.res
	s.closed, s.unreadHeads = true, nil
	s.mu.Unlock()
	s.cancel()        // harmless if the request is complete
	go s.cleanUp(res) // may block on a stuck connection
	return nil
}

func (s *Stream) cleanUp(res *http.Response) {
	defer s.conn.streamEnded()
	s.body.stop(func() { _ = res.Body.Close() })
	if res != nil {
		_ = res.Body.Close()
	}
}

// RetireConn prevents new streams on the stream's connection.
func (s *Stream) RetireConn() { s.conn.retire() }

// PriorStreams returns the number of earlier streams on the connection, for pool.Stream.
func (s *Stream) PriorStreams() int { return s.priorStreams }

// HostGone reports whether the member's host has become unreachable, for pool.Stream.
func (s *Stream) HostGone() bool { return s.conn.hostGone.Load() }

// LocalAddr returns a placeholder, for net.Conn.
func (s *Stream) LocalAddr() net.Addr { return &net.TCPAddr{} }

// RemoteAddr returns a placeholder, for net.Conn.
func (s *Stream) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// SetReadDeadline sets the deadline for pending and later calls of Read.
func (s *Stream) SetReadDeadline(t time.Time) error { s.body.deadline.set(t); return nil }

// SetDeadline sets the read and write deadlines.
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

var (
	errSwitchingProtocols = errors.New("the member sent 101 Switching Protocols, which HTTP/2 does not allow")
	errInvalidHeader      = errors.New("the member sent a header that HTTP/2 does not allow (RFC 9113, " +
		"section 8.2.2)")
	errInvalidStatus = errors.New("the member sent an invalid status")
)

// formatResponseHead formats response headers as HTTP/1.1. bodiless means that no body follows,
// whatever they say. Connection-specific headers and invalid lengths are dropped, although RFC
// 9113, section 8.2.2, calls such a response malformed: the frames delimit the body.
func formatResponseHead(res *http.Response, bodiless bool) ([]byte, error) {
	if res.StatusCode < 100 || res.StatusCode > 999 {
		return nil, errInvalidStatus
	}
	b := h1.AppendStatusLine(nil, res.StatusCode, nil)
	for name, values := range res.Header {
		switch h1.IDOf(name) {
		case h1.Connection, h1.KeepAlive, h1.ProxyConnection, h1.TransferEncoding, h1.Upgrade:
			continue
		case h1.ContentLength:
			if len(values) != 1 || (res.ContentLength < 0 && !bodiless) {
				continue // net/http would not check it against the body
			}
		}
		for _, v := range values {
			if !h1.ValidToken([]byte(name)) || !h1.ValidValue([]byte(v)) {
				return nil, errInvalidHeader
			}
			b = h1.AppendField(b, name, v)
		}
	}
	for name := range res.Trailer {
		if h1.ValidToken([]byte(name)) {
			b = h1.AppendField(b, "Trailer", name)
		}
	}
	empty := res.ContentLength == 0 && !bodiless && res.StatusCode != 204 && res.StatusCode != 304
	if empty && res.Header["Content-Length"] == nil {
		b = h1.AppendContentLength(b, 0)
	}
	return h1.AppendEnd(b), nil
}

// NewRequest converts the HTTP/1.1 request headers that the proxy has formatted.
func NewRequest(head []byte, m *h1.Request) *http.Request {
	line, rest, _ := strings.Cut(string(head), "\r\n")
	method, target, _ := strings.Cut(strings.TrimSuffix(line, " HTTP/1.1"), " ")
	req := &http.Request{
		Method: method, Header: http.Header{"User-Agent": nil}, // nil suppresses the default
		Proto: "HTTP/2.0", ProtoMajor: 2,
	}
	for line, rest, _ = strings.Cut(rest, "\r\n"); line != ""; line, rest, _ = strings.Cut(rest, "\r\n") {
		name, value, _ := strings.Cut(line, ": ")
		switch h1.IDOf(name) {
		case h1.Host:
			req.Host = value
		case h1.Connection, h1.TransferEncoding, h1.ContentLength:
		default:
			name = http.CanonicalHeaderKey(name)
			req.Header[name] = append(req.Header[name], value)
		}
	}
	req.URL = &url.URL{Scheme: "http", Host: req.Host, Opaque: target}
	if strings.HasPrefix(target, "//") {
		req.URL.Opaque = "//" + req.Host + target // net/http strips this prefix again
	}
	switch m.Framing {
	case h1.FramingLength:
		req.ContentLength = m.Length
	case h1.FramingChunked:
		req.ContentLength, req.Trailer = -1, http.Header{} // Trailer is read after the body
	}
	return req
}

// streamError mirrors net/http's unexported stream error, which errors.As converts to this form.
type streamError struct {
	StreamID uint32
	Code     uint32
	Cause    error
}

func (e streamError) Error() string { return fmt.Sprintf("stream reset with code %d", e.Code) }

// codeRefusedStream means that the request was not processed (RFC 9113, section 8.7).
const codeRefusedStream = 7

// unprocessedErrors are the texts of net/http's unexported errors for a request that was never
// processed. If they change, such requests are merely no longer retried.
var unprocessedErrors = [...]string{
	goAwayErrorText,
	"http2: client conn not usable",
	"http2: client conn could not be established",
}

const goAwayErrorText = "http2: Transport received Server's graceful shutdown GOAWAY"

// classifyError converts an error of RoundTrip to a *failure.Error. REFUSED_STREAM and requests
// left unprocessed by GOAWAY are refusals. Any other reset counts as a closed connection.
func classifyError(err error) error {
	if reset, ok := errors.AsType[streamError](err); ok {
		switch {
		case reset.Cause == nil || reset.Cause.Error() != "received from peer":
			return failure.New(failure.InvalidResponse, err)
		case reset.Code == codeRefusedStream:
			return failure.New(failure.MembersRefused, err)
		}
		return failure.New(failure.MemberClosedEarly, err)
	}
	text := err.Error()
	for _, unprocessed := range unprocessedErrors {
		if text == unprocessed {
			return failure.New(failure.MembersRefused, err)
		}
	}
	lost := strings.HasPrefix(text, "http2: client conn") || strings.HasPrefix(text, "http2: server sent GOAWAY")
	if lost || failure.IsConnLost(err) {
		return failure.New(failure.MemberClosedEarly, fmt.Errorf("%w: %s", io.ErrUnexpectedEOF, text))
	}
	// Text only, so it is never a timeout.
	return failure.New(failure.InvalidResponse, errors.New(text))
}
