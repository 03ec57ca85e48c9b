package proxy

import (
	"errors"
	"io"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
)

// bodyReader decodes the HTTP/1 framing of a request or response body.
type bodyReader struct {
	framing    h1.Framing
	ended      bool  // including trailers
	remaining  int64 // bytes, if the length is known
	err        error
	trailerBuf *socket.Buffer
	chunks     h1.Chunked
}

func (b *bodyReader) reset() {
	b.trailerBuf.Release()
	b.framing = h1.FramingNone
	b.remaining = 0
	b.ended = true
	b.err = nil
	b.trailerBuf = nil
}

func (b *bodyReader) startRequest(m *h1.Request, lim *h1.Limits) {
	b.startMessage(&m.Head, lim, h1.InRequest)
}

func (b *bodyReader) startMessage(m *h1.Head, lim *h1.Limits, d h1.Direction) {
	b.framing = m.Framing
	b.remaining = m.Length
	b.err = nil
	switch m.Framing {
	case h1.FramingLength:
		b.ended = m.Length == 0
	case h1.FramingChunked:
		b.ended = false
		b.chunks.Reset(lim, d)
	default:
		b.ended = m.Framing != h1.FramingClose
	}
}

func (b *bodyReader) done() bool { return b.ended }

// next returns buffered content without blocking. p is valid until the stream is read again. It is
// nil if the body has ended or more input is needed.
func (b *bodyReader) next(s *socket.Stream, limit int) (p []byte, err error) {
	for !b.ended && b.err == nil && len(s.Data()) > 0 {
		switch b.framing {
		case h1.FramingLength:
			p = s.Take(int(min(b.remaining, int64(limit))))
			b.remaining -= int64(len(p))
			b.ended = b.remaining == 0
			return p, nil
		case h1.FramingClose:
			return s.Take(limit), nil
		}
		n, part, err := b.chunks.Next(s.Data()[:min(limit, len(s.Data()))])
		switch {
		case err != nil:
			b.err = err
			return nil, err
		case part == h1.Trailers:
			more, err := b.readTrailers(s)
			if more || err != nil {
				b.err = err
				return nil, err
			}
		case part == h1.Data:
			return s.Take(n), nil
		default:
			s.Take(n)
		}
	}
	return nil, b.err
}

// readTrailers parses the trailers, or sets more if they are incomplete.
func (b *bodyReader) readTrailers(s *socket.Stream) (more bool, err error) {
	n, err := b.chunks.ReadTrailers(s.Data())
	if errors.Is(err, h1.ErrIncomplete) {
		s.Grow(maxTrailerBytes)
		if s.Full() {
			return false, errTrailersTooLarge
		}
		return true, nil
	}
	if err != nil {
		return false, err
	}
	b.ended = true
	if len(b.chunks.Fields) == 0 {
		s.Take(n)
		return false, nil
	}
	b.trailerBuf = s.Detach(n)
	return false, nil
}

// completeAtEOF reports whether a chunked body is complete despite EOF after its last chunk.
func (b *bodyReader) completeAtEOF(s *socket.Stream) bool {
	b.ended = b.framing == h1.FramingChunked && b.chunks.EndsWith(s.Data())
	return b.ended
}

// framingFaults returns the framing errors that were tolerated in a response body.
func (b *bodyReader) framingFaults() h1.Faults {
	if b.framing != h1.FramingChunked {
		return 0
	}
	return b.chunks.Mended()
}

const maxTrailerBytes = 68 << 10

var errTrailersTooLarge = errors.New("the trailers exceed the header size limit")

// trailers returns the trailers of a body that has ended.
func (b *bodyReader) trailers() []h1.Field {
	if b.framing != h1.FramingChunked || b.trailerBuf == nil {
		return nil
	}
	return b.chunks.Fields
}

// readBody reads the request body, joining buffered chunks.
func (f *h1Downstream) readBody(p []byte) (int, error) {
	c, b := f.c, &f.body
	for n := 0; ; {
		got, err := b.next(&c.Stream, len(p)-n)
		n += copy(p[n:], got)
		if len(got) > 0 && n < len(p) && !b.ended {
			continue
		}
		c.ReleaseIfEmpty()
		switch {
		case b.ended:
			return n, io.EOF
		case n > 0:
			return n, nil // the next call returns any error
		case err != nil:
			return 0, err
		}
		if b.framing == h1.FramingLength && !c.Buffered() {
			return f.readUnbuffered(p)
		}
		if err := c.Fill(); err != nil {
			return 0, noEOF(err)
		}
	}
}

// readUnbuffered reads a body of known length directly into p.
func (f *h1Downstream) readUnbuffered(p []byte) (int, error) {
	b := &f.body
	n, err := f.c.Conn().Read(p[:min(int64(len(p)), b.remaining)])
	b.remaining -= int64(n)
	b.ended = b.remaining == 0
	if b.ended {
		return n, io.EOF
	}
	if n > 0 {
		return n, nil
	}
	return 0, noEOF(err)
}

func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (f *h1Downstream) trailers() []h1.Field { return f.body.trailers() }

func (f *h1Downstream) setBodyDeadline(t time.Time) {
	_ = f.c.Conn().SetReadDeadline(t)
}
