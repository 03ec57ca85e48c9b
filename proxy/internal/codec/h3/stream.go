package h3

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
)

// Stream is one request and its response.
type Stream struct {
	c         *Conn
	quic      *quic.Stream
	finalSize atomic.Int64 // of the request with its framing; -1 while unknown

	request      stream.Request
	http1Headers []byte
	refused      *h1.Error // why the headers are invalid; may be nil
	isUpload     bool      // a body may follow the headers

	// These belong to the goroutine that reads the body.
	paced       pacedReader // its window changes under Conn.mu
	in          frameReader
	inFrame     bool         // the current frame has not been processed completely
	received    atomic.Int64 // body bytes; a blocked write reads it too
	trailers    []h1.Field
	sawTrailers bool
	readErr     error // final

	responseState
	priorityState

	// These are guarded by Conn.mu.
	started, isLongLived        bool
	memory                      int // as charged
	headerMemory, handlerMemory int
}

// run serves the stream.
func (s *Stream) run() {
	defer s.close()
	defer func() {
		if r := recover(); r != nil {
			s.c.handler.Panicked(r)
		}
		s.Reset(InternalError)
	}()
	if err := s.readHeaders(); err != nil {
		s.c.failOn(err)
		if socket.TimedOut(err) {
			s.c.handler.Fault(errHeadersTimedOut)
		}
		s.Reset(requestIncomplete)
		return
	}
	if s.awaitMemory() {
		s.c.handler.Serve(s)
	}
}

var errHeadersTimedOut = errors.New("the request headers did not arrive in time")

// readHeaders reads and translates the request headers. Invalid ones set s.refused.
func (s *Stream) readHeaders() error {
	lim := s.c.handler.Limits()
	s.SetReadDeadline(time.Now().Add(lim.HeaderTimeout))
	defer s.SetReadDeadline(time.Time{})
	if err := s.in.nextDefined(); err != nil {
		return err
	}
	if s.in.kind != headersFrame {
		return newUnexpectedFrameError(s.in.kind)
	}
	if s.in.remaining > socket.DefaultBufferSize {
		s.charge(&s.headerMemory, int(min(s.in.remaining, uint64(lim.MaxFieldSection()))))
	}
	fields, err := s.in.readFields(lim)
	s.refused, _ = errors.AsType[*h1.Error](err)
	if s.refused == nil {
		if err != nil {
			return err
		}
		s.isUpload = s.mayHaveBody(fields)
		buf := make([]byte, 0, fields.Size)
		s.http1Headers, s.refused = s.request.AppendHTTP1(buf, fields, !s.isUpload, lim)
	}
	if s.refused != nil {
		s.c.handler.Fault(s.refused)
		s.isUpload, s.readErr = false, s.refused
	}
	return nil
}

// endOfStreamTimeout is how long to wait for the end of a request whose method rarely has a body.
const endOfStreamTimeout = time.Second

// mayHaveBody reports whether the request continues after its headers. Unlike in HTTP/2, the end of
// the stream can arrive separately, and a GET must not reach the member with a chunked body.
func (s *Stream) mayHaveBody(fields *stream.FieldSection) bool {
	if s.in.ended || s.finalSize.Load() == s.in.consumed {
		return false
	}
	switch fields.Value(":method") {
	case "POST", "PUT", "PATCH", "CONNECT":
		return true
	}
	if fields.Value("expect") != "" || fields.Value("content-length") != "" {
		return true
	}
	s.SetReadDeadline(time.Now().Add(endOfStreamTimeout))
	err := s.in.nextDefined() // Read meets any error again
	s.inFrame = err == nil
	return err != io.EOF
}

// HTTP1Headers returns the request line and headers in HTTP/1.1 syntax. With an error, it returns
// at most the request line.
func (s *Stream) HTTP1Headers() ([]byte, *h1.Error) { return s.http1Headers, s.refused }

// IsWebSocket reports whether the request is a WebSocket upgrade, which a 2xx response accepts.
func (s *Stream) IsWebSocket() bool { return s.request.IsWebSocket }

// BodyStarted reports whether the client is known not to wait for 100 Continue.
func (s *Stream) BodyStarted() bool { return s.finalSize.Load() >= 0 }

// Trailers returns the request trailers after Read has returned io.EOF.
func (s *Stream) Trailers() []h1.Field { return s.trailers }

// SetReadDeadline makes reads fail with os.ErrDeadlineExceeded at t. They can resume afterwards.
func (s *Stream) SetReadDeadline(t time.Time) { s.paced.setDeadline(t) }

// Read reads the request body. If its length differs from Content-Length, the error is an
// *h1.Error, and no excess byte is returned.
func (s *Stream) Read(p []byte) (int, error) {
	if s.readErr != nil || len(p) == 0 {
		return 0, s.readErr
	}
	n, err := s.readBody(p)
	if err != nil && !socket.TimedOut(err) {
		s.readErr = err
		if _, isMalformed := errors.AsType[*h1.Error](err); isMalformed {
			s.c.handler.Fault(err)
		}
		s.c.failOn(err)
	}
	return n, err
}

func (s *Stream) readBody(p []byte) (int, error) {
	length := s.request.ContentLength
	for {
		if !s.inFrame {
			if err := s.in.nextDefined(); err == io.EOF && s.received.Load() < length {
				return 0, stream.ErrBodyLength
			} else if err != nil {
				return 0, err
			}
			s.inFrame = true
		}
		switch kind := s.in.kind; {
		case s.sawTrailers, kind != dataFrame && (kind != headersFrame || s.IsWebSocket()):
			return 0, newUnexpectedFrameError(kind)
		case kind == headersFrame:
			if err := s.readTrailers(); err != nil {
				return 0, err
			}
		case length >= 0 && s.in.remaining > uint64(length-s.received.Load()):
			return 0, stream.ErrBodyLength
		case s.in.remaining > 0:
			n, err := s.in.Read(p)
			s.received.Add(int64(n))
			return n, err
		}
		s.inFrame = false
	}
}

// maxDiscardTime limits DiscardBody for an upload whose end is in sight.
const maxDiscardTime = 5 * time.Minute

// DiscardBody drops the rest of the request after a finished response, until the client pauses for
// idle or total has passed. A request that violates the protocol is left to be reset.
//
// Chromium reads no response before it has sent the whole body. It hangs if it is told to stop, and
// repeats the request after a reset. So an upload may exceed total while its length and its speed
// show that it will end within maxDiscardTime.
func (s *Stream) DiscardBody(idle, total time.Duration) {
	if s.finalSize.Load() >= 0 || !s.finished.Load() || (s.refused != nil && s.refused.Status == 400) {
		return
	}
	buf := socket.NewBuffer(16 << 10)
	defer buf.Release()
	s.in.remaining = 0 // the framing no longer matters
	start, expected := time.Now(), float64(s.request.ContentLength-s.received.Load())
	for discarded := 0.0; ; {
		limit := total
		if discarded < 2*expected { // with a margin for the framing
			limit = max(limit, time.Duration(min(discarded/expected, 1)*float64(maxDiscardTime)))
		}
		s.SetReadDeadline(time.Now().Add(min(idle, limit-time.Since(start))))
		n, err := s.paced.Read(buf.Space())
		if err != nil {
			return
		}
		discarded += float64(n)
	}
}

func (s *Stream) readTrailers() error {
	lim := s.c.handler.Limits()
	fields, err := s.in.readFields(lim)
	if err != nil {
		return err
	}
	trailers, invalid := fields.Trailers(lim)
	if invalid != nil {
		return invalid
	}
	s.trailers, s.sawTrailers = trailers, true
	return nil
}

// OnAbort calls f once if the stream is or becomes aborted. stop undoes it, and waits for f.
func (s *Stream) OnAbort(f func()) (stop func()) {
	done := make(chan struct{})
	cancel := context.AfterFunc(s.quic.Context(), func() {
		defer close(done)
		if !s.finished.Load() {
			f()
		}
	})
	return func() {
		if !cancel() {
			<-done
		}
	}
}

// MarkLongLived marks the stream as long-lived and sets the timeout for its writes. Once such
// streams take half of the connection's limit, the client is asked to open another connection, so
// that they cannot block page loads.
func (s *Stream) MarkLongLived(idle time.Duration) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.isLongLived {
		c.longLived++
	}
	s.isLongLived, s.stallTimeout = true, idle
	if s.IsWebSocket() && 2*c.longLived > maxStreams(c.handler.Limits()) {
		c.GoAway()
	}
}

// Reset aborts the stream without blocking. A finished response is still delivered, and the client
// is only asked to stop sending (RFC 9114, section 4.1).
func (s *Stream) Reset(code ErrCode) {
	if !s.finished.Load() {
		s.quic.CancelWrite(quic.StreamErrorCode(code))
	} else {
		code = noError
		if s.refused != nil {
			code = messageError
		}
	}
	s.quic.CancelRead(quic.StreamErrorCode(code))
}
