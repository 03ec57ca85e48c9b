package h2c

import (
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"backhand/proxy/h1"
)

// RequestBody is a request body that net/http reads in its own goroutine, either from memory or
// from a pipe. After Close, it no longer touches the caller's memory.
type RequestBody struct {
	req    *http.Request // its Trailer is filled in at the end
	reader net.Conn      // nil if the whole body is in rest
	writer net.Conn      // the other end of reader

	mu       sync.Mutex
	rest     []byte
	trailers http.Header
	ended    bool // the body is complete
	closed   bool
}

// NewStreamedBody returns a body that is supplied through Stream.Write.
func NewStreamedBody() *RequestBody {
	u := new(RequestBody)
	u.reader, u.writer = net.Pipe()
	return u
}

// NewCompleteBody returns a body whose content and trailers are already known.
func NewCompleteBody(content []byte, trailers http.Header) *RequestBody {
	return &RequestBody{rest: content, trailers: trailers, ended: true}
}

// Read is called by net/http. A truncated body returns an error, which resets the stream.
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

// readEnd sets the trailers and returns io.EOF if the body is complete.
func (u *RequestBody) readEnd() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.ended || u.closed {
		return io.ErrUnexpectedEOF
	}
	if u.req.Trailer != nil {
		maps.Copy(u.req.Trailer, u.trailers) // net/http holds on to the map
	}
	return io.EOF
}

// Close is called by net/http when it stops reading, and by the stream when it ends.
func (u *RequestBody) Close() error {
	u.mu.Lock()
	u.closed, u.rest = true, nil
	u.mu.Unlock()
	if u.reader != nil {
		_ = u.reader.Close()
	}
	return nil
}

// finish marks the body as complete.
func (u *RequestBody) finish(trailers http.Header) {
	u.mu.Lock()
	u.ended, u.trailers = true, trailers
	u.mu.Unlock()
	if u.writer != nil {
		_ = u.writer.Close()
	}
}

// ToHTTPHeader converts a sequence of headers.
func ToHTTPHeader(fields func(yield func(*h1.Field) bool)) http.Header {
	h := http.Header{}
	for f := range fields {
		h.Add(string(f.Name), string(f.Value))
	}
	return h
}

// Write sends a part of the request body, blocking until net/http has read it.
func (s *Stream) Write(p []byte) (int, error) {
	if s.upload == nil || s.upload.writer == nil {
		return 0, net.ErrClosed
	}
	return s.upload.writer.Write(p)
}

// FinishRequest ends a streamed request body with the given trailers.
func (s *Stream) FinishRequest(trailers http.Header) { s.upload.finish(trailers) }

// SetWriteDeadline sets the deadline for Write.
func (s *Stream) SetWriteDeadline(t time.Time) error {
	if s.upload == nil || s.upload.writer == nil {
		return net.ErrClosed
	}
	return s.upload.writer.SetWriteDeadline(t)
}

// fromHTTPHeader converts headers that net/http has already validated.
func fromHTTPHeader(h http.Header) []h1.Field {
	out := make([]h1.Field, 0, len(h))
	for name, values := range h {
		for _, v := range values {
			out = append(out, h1.Field{Name: []byte(name), Value: []byte(v), ID: h1.IDOf(name)})
		}
	}
	return out
}
