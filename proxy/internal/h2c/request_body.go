package h2c

import (
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"backhand/proxy/h1"
)

// RequestBody is the body of a request as net/http reads it, in a goroutine of its own: all of it at once, or part by part
// as the pump brings it. When it was closed, nothing of what belongs to the exchange is touched any more.
type RequestBody struct {
	req    *http.Request // whose Trailer is filled at the end
	reader net.Conn      // from which parts are read; nil: all is in rest
	writer net.Conn      // its other end

	mu       sync.Mutex
	rest     []byte
	trailers http.Header
	ended    bool // nothing comes behind what was written
	closed   bool
}

// NewStreamedBody returns a body that is written part by part.
func NewStreamedBody() *RequestBody {
	u := new(RequestBody)
	u.reader, u.writer = net.Pipe()
	return u
}

// NewCompleteBody returns a body whose content and trailers are already known.
func NewCompleteBody(content []byte, trailers http.Header) *RequestBody {
	return &RequestBody{rest: content, trailers: trailers, ended: true}
}

// Read is net/http's. A body that does not end as it should is an error, which resets the stream.
func (u *RequestBody) Read(p []byte) (int, error) {
	if u.reader == nil {
		return u.readRest(p)
	}
	n, err := u.reader.Read(p)
	if err == io.EOF {
		err = u.readEnd()
	}
	return n, err
}

func (u *RequestBody) readRest(p []byte) (int, error) {
	u.mu.Lock()
	n := copy(p, u.rest)
	u.rest = u.rest[n:]
	more := len(u.rest) > 0
	u.mu.Unlock()
	if more {
		return n, nil
	}
	return n, u.readEnd()
}

// readEnd returns io.EOF if all of the body was there. net/http looks for trailers then.
func (u *RequestBody) readEnd() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.ended || u.closed {
		return io.ErrUnexpectedEOF
	}
	if u.req.Trailer != nil {
		u.req.Trailer = u.trailers
	}
	return io.EOF
}

// Close is called by net/http when it wants no more, and by the stream when it ends.
func (u *RequestBody) Close() error {
	u.mu.Lock()
	u.closed, u.rest = true, nil
	u.mu.Unlock()
	if u.reader != nil {
		_ = u.reader.Close()
	}
	return nil
}

// finish says that nothing comes behind what was written, but these trailers.
func (u *RequestBody) finish(trailers http.Header) {
	u.mu.Lock()
	u.ended, u.trailers = true, trailers
	u.mu.Unlock()
	if u.writer != nil {
		_ = u.writer.Close()
	}
}

// ToHTTPHeader returns fields as net/http has them.
func ToHTTPHeader(fields func(yield func(*h1.Field) bool)) http.Header {
	h := http.Header{}
	for f := range fields {
		h.Add(string(f.Name), string(f.Value))
	}
	return h
}

// Write brings a part of the request's body, and returns when net/http has taken it.
func (s *Stream) Write(p []byte) (int, error) {
	if s.upload == nil || s.upload.writer == nil {
		return 0, net.ErrClosed
	}
	return s.upload.writer.Write(p)
}

// FinishRequest ends a streamed request body with the given trailers.
func (s *Stream) FinishRequest(trailers http.Header) { s.upload.finish(trailers) }

// SetWriteDeadline is for Write.
func (s *Stream) SetWriteDeadline(t time.Time) error {
	if s.upload == nil || s.upload.writer == nil {
		return net.ErrClosed
	}
	return s.upload.writer.SetWriteDeadline(t)
}

// fromHTTPHeader returns a header of net/http's as our codec has it. Names and values are valid: net/http has checked them.
func fromHTTPHeader(h http.Header) []h1.Field {
	out := make([]h1.Field, 0, len(h))
	for name, values := range h {
		for _, v := range values {
			out = append(out, h1.Field{Name: []byte(name), Value: []byte(v), ID: h1.IDOf(name)})
		}
	}
	return out
}
