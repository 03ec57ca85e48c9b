package h2

import (
	"io"
	"os"
	"slices"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/socket"
)

// body is that of a request, between the reader and whoever serves the stream.
type body struct {
	parts    []*socket.Buffer // what has come and was not read, in as few as it fits into, however it came
	kept     int              // how much it is
	came     int64
	ended    bool // the client has sent END_STREAM
	unwanted bool // what comes is thrown away
	cut      bool // and is too much to wait for
	err      *h1.Error
	trailers []h1.Field

	size   int // how much may be kept
	window int // how much the client may send before it is told more
	readBy deadline
}

func (b *body) put(p []byte) {
	b.kept += len(p)
	for len(p) > 0 {
		if n := len(b.parts); n == 0 {
			b.parts = append(b.parts, socket.NewBuffer(len(p)))
		} else if len(b.parts[n-1].Space()) == 0 {
			b.parts = append(b.parts, socket.NewBuffer(frameSize))
		}
		last := b.parts[len(b.parts)-1]
		n := copy(last.Space(), p)
		last.Add(n)
		p = p[n:]
	}
}

// get fills p, which is not longer than what is kept.
func (b *body) get(p []byte) {
	b.kept -= len(p)
	for len(p) > 0 {
		first := b.parts[0]
		if p = p[copy(p, first.Take(len(p))):]; first.Empty() {
			first.Release()
			b.parts = slices.Delete(b.parts, 0, 1)
		}
	}
}

func (b *body) free() {
	for _, part := range b.parts {
		part.Release()
	}
	b.parts, b.kept = nil, 0
}

func (c *Conn) takeData(f *frame) *fault {
	p, bad := f.content()
	if bad != nil {
		return bad
	}
	if c.owed += len(f.payload); c.owed >= connWindow/8 {
		c.controlNumber(windowFrame, 0, uint32(c.owed))
		c.owed = 0
	}
	switch s := c.streams.get(f.id); {
	case s == nil && f.id <= c.dropped:
	case s == nil:
		c.count(badProtocol)
		c.controlNumber(resetFrame, f.id, uint32(streamClosed))
		c.drop(f.id, 0)
	case s.body.ended:
		s.fail(streamClosed, badProtocol)
	case len(f.payload) > s.body.window:
		s.fail(flowControlError, badFlow)
	case s.length == 0 && len(p) > 0: // nobody reads such a body, and would find out
		s.fail(protocolError, badRequest)
	default:
		c.useful += int64(len(p))
		s.body.window -= len(f.payload)
		if s.receive(p, f.flags&endStream != 0); len(p) < len(f.payload) {
			s.openWindow(false) // nobody reads padding
		}
	}
	return nil
}

// receive takes a part of the body.
func (s *Stream) receive(p []byte, last bool) {
	b := &s.body
	b.came, b.ended = b.came+int64(len(p)), last
	if s.length >= 0 && !b.unwanted && (b.came > s.length || last && b.came < s.length) {
		s.refuse(errBodyLength)
	}
	if b.err == nil && !b.unwanted {
		b.put(p)
	}
	if last && b.unwanted { // curl 7 notices that it has ended the stream itself only when another frame comes
		s.c.owed--
		s.c.controlNumber(windowFrame, 0, 1)
	}
	s.closeIfEnded()
	s.changed.Broadcast()
}

// openWindow lets the client send as much as was read, if that is worth a frame, and reports whether it was. The window of a body that
// is being read grows, since it is all that can be sent in a round trip.
func (s *Stream) openWindow(grow bool) bool {
	b, c := &s.body, s.c
	if b.ended || b.unwanted || b.err != nil || b.size-b.kept-b.window < b.size/4 {
		return false
	}
	if grow {
		more := min(3*b.size, mostWindow-b.size, c.spare/4)
		b.size, c.spare = b.size+more, c.spare-more
	}
	c.controlNumber(windowFrame, s.id, uint32(b.size-b.kept-b.window))
	b.window = b.size - b.kept
	return true
}

// Read reads the request's body. At the end it returns io.EOF, with the last bytes if they are there. A body that is not as it was
// announced is an *h1.Error, and never read in full; that of a stream that was lost is io.ErrUnexpectedEOF.
func (s *Stream) Read(p []byte) (int, error) {
	c, b := s.c, &s.body
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		n := b.kept
		if n > 0 && b.came == s.length && !b.ended {
			n-- // with the last byte a member would have a whole request, of which it is not known yet that it is one
		}
		switch {
		case s.err != nil, b.unwanted && b.ended:
			return 0, io.ErrUnexpectedEOF
		case b.err != nil:
			return 0, b.err
		case n > 0 || b.ended:
			return s.read(p[:min(n, len(p))])
		case b.readBy.passed():
			return 0, os.ErrDeadlineExceeded
		case s.expects && !s.answered && b.came == 0:
			s.appendBlock(100, nil)
			c.replies++
			c.flush()
		default:
			s.wait(&b.readBy, time.Time{})
		}
	}
}

func (s *Stream) read(p []byte) (int, error) {
	if s.body.get(p); s.body.ended && s.body.kept == 0 {
		return len(p), io.EOF
	}
	if s.openWindow(true) {
		s.c.flush()
	}
	return len(p), nil
}

// Discard throws away a body that has not ended, and lets the client send n bytes more of it. It reports whether there is such a one.
// Read then only waits for its end, which is io.ErrUnexpectedEOF. If more was announced, the stream is reset with the response's end.
func (s *Stream) Discard(n int) bool {
	b := &s.body
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.err != nil || b.err != nil || b.ended {
		return false
	}
	b.free()
	if b.unwanted, b.cut = true, s.length-b.came > int64(n); !b.cut {
		b.window += n
		s.c.controlNumber(windowFrame, s.id, uint32(n))
		if missing := n - (connWindow - s.c.owed); missing > 0 {
			s.c.owed -= missing
			s.c.controlNumber(windowFrame, 0, uint32(missing))
		}
	}
	return true
}

// AwaitDiscarded waits for more of a discarded body. It returns false when the body has ended, the
// stream is lost or the deadline has passed.
func (s *Stream) AwaitDiscarded(deadline time.Time) bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	b := &s.body
	b.readBy.at = deadline
	for before := b.came; s.err == nil && !b.ended && !b.readBy.passed(); {
		if b.came > before {
			return true
		}
		s.wait(&b.readBy, time.Time{})
	}
	return false
}

// SetReadDeadline makes a Read that has to wait return os.ErrDeadlineExceeded at that time. With a later one reading goes on.
func (s *Stream) SetReadDeadline(t time.Time) { s.setDeadline(&s.body.readBy, t) }

// BodyBegun reports whether something of the body has come.
func (s *Stream) BodyBegun() bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.body.came > 0
}

// OpenEnded reports whether the client is still sending a body of which it has not said the length.
func (s *Stream) OpenEnded() bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.length < 0 && !s.body.ended
}

// Trailers returns those of the request, once Read has returned io.EOF.
func (s *Stream) Trailers() []h1.Field {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.body.err != nil {
		return nil
	}
	return s.body.trailers
}
