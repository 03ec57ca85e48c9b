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
	"backhand/proxy/internal/failure"
)

// Stream is one request to a member that speaks HTTP/2, and the response to it, in the shape of a connection. What is
// read from it is the head of the response as HTTP/1.1 would have it, so that it passes the same checks, with interim
// ones before it; then the content of the body, without framing, to io.EOF if it is complete. What is written to it is
// the body of the request.
type Stream struct {
	conn         *clientConn
	priorStreams int // streams on the same connection before

	cancel context.CancelFunc // ends the request; nil: none was sent
	upload *RequestBody       // nil: the request has no body
	isHead bool
	body   pausableBody // of the response. Its deadline holds for all that is read

	mu          sync.Mutex
	unreadHeads [][]byte       // that were not read yet
	res         *http.Response // once its head is there
	err         error          // why there is none, as a problem
	closed      bool
	changed     chan struct{} // capacity 1; there is something new among these
}

// Start sends a request. Its body was not written yet, unless it is all in upload.
func (s *Stream) Start(req *http.Request, upload *RequestBody) {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.upload, s.isHead = cancel, upload, req.Method == http.MethodHead
	req = req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: s.queueInterim}))
	if upload != nil {
		upload.req, req.Body = req, upload
	}
	go func() {
		res, err := s.conn.RoundTrip(req)
		s.recordResponse(res, err)
	}()
}

// queueInterim notes an interim response. It is called by who reads the whole connection, and must not wait.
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

// recordResponse notes the response, or why there is none.
func (s *Stream) recordResponse(res *http.Response, err error) {
	var head []byte
	if err != nil {
		if err.Error() == goAwayErrorText {
			s.conn.client.recordGoAway()
		}
		err = classifyError(err)
	} else if head, err = formatResponseHead(res, s.isHead); err != nil {
		err = failure.New(failure.InvalidResponse, err)
	}
	s.mu.Lock()
	unwanted := res != nil && (err != nil || s.closed)
	switch {
	case err != nil:
		s.err = err
	case !unwanted:
		s.unreadHeads, s.res, s.body.body = append(s.unreadHeads, head), res, res.Body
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

// Read returns a part of the response. Errors before its head are problems.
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
	if s.unreadHeads[0] = s.unreadHeads[0][n:]; len(s.unreadHeads[0]) == 0 {
		s.unreadHeads = s.unreadHeads[1:]
	}
	return n
}

// readBody has net/http check that the body is as long as was announced.
func (s *Stream) readBody(p []byte) (int, error) {
	n, err := s.body.Read(p)
	if err != nil && err != io.EOF && err != os.ErrDeadlineExceeded {
		err = fmt.Errorf("HTTP/2: %v", err) // whatever is in it, it is no deadline of ours
	}
	return n, err
}

// Trailers returns those of the response, once its body has ended.
func (s *Stream) Trailers() []h1.Field {
	if s.res == nil || !s.body.done() {
		return nil
	}
	return fromHTTPHeader(s.res.Trailer)
}

// Close ends the request, wherever it is. What belongs to the exchange is not touched any more when it returns.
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
	s.cancel()        // a request that is complete does not notice
	go s.cleanUp(res) // the connection may be stuck
	return nil
}

// cleanUp ends what the stream has started.
func (s *Stream) cleanUp(res *http.Response) {
	defer s.conn.streamEnded()
	s.body.stop(func() { _ = res.Body.Close() })
	if res != nil {
		_ = res.Body.Close()
	}
}

// RetireConn prevents new streams on the stream's connection.
func (s *Stream) RetireConn() { s.conn.retire() }

// Earlier is for pool.Stream.
func (s *Stream) Earlier() int { return s.priorStreams }

// HostGone is for pool.Stream.
func (s *Stream) HostGone() bool { return s.conn.hostGone.Load() }

// LocalAddr is there for net.Conn; nobody asks.
func (s *Stream) LocalAddr() net.Addr { return &net.TCPAddr{} }

// RemoteAddr is there for net.Conn; nobody asks.
func (s *Stream) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// SetReadDeadline makes a Read that waits, and later ones, end at that time.
func (s *Stream) SetReadDeadline(t time.Time) error { s.body.deadline.set(t); return nil }

// SetDeadline sets both.
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

var (
	errSwitchingProtocols = errors.New("the member sent 101 Switching Protocols, which HTTP/2 does not allow")
	errInvalidHeader      = errors.New("the member sent a header that HTTP/2 does not allow (RFC 9113, " +
		"section 8.2.2)")
	errInvalidStatus = errors.New("the member sent an invalid status")
)

// formatResponseHead writes a head as HTTP/1.1 would have it, so that it passes the codec. bodiless says that it has no body,
// whatever it says of one. Fields that say something of a connection are left out, and so are lengths that are none or several:
// what they would say is in the frames (RFC 9113, section 8.2.2, has us call such a response malformed).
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
			if len(values) != 1 || res.ContentLength < 0 && !bodiless {
				continue // else nobody would compare it with the body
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

// NewRequest turns a head that appendHead has made into a request of net/http's.
func NewRequest(head []byte, m *h1.Request) *http.Request {
	line, rest, _ := strings.Cut(string(head), "\r\n")
	method, target, _ := strings.Cut(strings.TrimSuffix(line, " HTTP/1.1"), " ")
	req := &http.Request{
		Method: method, Header: http.Header{"User-Agent": nil}, // nil: net/http adds none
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
		req.URL.Opaque = "//" + req.Host + target // net/http takes off what it would put before it
	}
	switch m.Framing {
	case h1.FramingLength:
		req.ContentLength = m.Length
	case h1.FramingChunked:
		req.ContentLength, req.Trailer = -1, http.Header{} // which net/http looks at again behind the body
	}
	return req
}

// streamError is an error of a stream as net/http has it, which lets itself be read as a struct of that form.
type streamError struct {
	StreamID uint32
	Code     uint32
	Cause    error
}

func (e streamError) Error() string { return fmt.Sprintf("stream reset with code %d", e.Code) }

// codeRefusedStream says that nothing was done of the request (RFC 9113, section 8.7).
const codeRefusedStream = 7

// unprocessedErrors are the errors of net/http's with which it says that nothing was done, since the member would take no
// stream any more when it came. They have no names there; if they are called something else one day, a request is not
// repeated that could be.
var unprocessedErrors = [...]string{
	goAwayErrorText,
	"http2: client conn not usable",
	"http2: client conn could not be established",
}

const goAwayErrorText = "http2: Transport received Server's graceful shutdown GOAWAY"

// classifyError finds out what it means that there was no response.
//
// What a member resets with REFUSED_STREAM, or leaves behind with GOAWAY, it has not touched: the request goes to it again, whatever
// the method, three times in all; then it counts as a refusal. Any other reset is judged like a connection that was closed, unless
// the deadline of a gRPC call has passed: then the client reads status 4, and the member has not failed.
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
	return failure.New(failure.InvalidResponse, errors.New(text)) // whatever is in it, it is no deadline of ours
}
