package h2

import (
	"io"
	"os"
	"slices"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
)

// requestBody buffers a request body between the read loop and the stream's handler.
type requestBody struct {
	chunks          []*socket.Buffer // unread data, packed into as few buffers as possible
	buffered        int              // total bytes in chunks
	received        int64
	ended           bool // the client has sent END_STREAM
	discarding      bool // incoming data is thrown away
	tooLargeToDrain bool // the discarded remainder is too large to wait for
	err             *h1.Error
	trailers        []h1.Field

	windowGrowth    int // see Stream.windowSize
	windowUpdatedAt time.Time
	recvWindow      int // bytes the client may send before the next WINDOW_UPDATE
	readDeadline    deadline
}

func (b *requestBody) write(p []byte) {
	b.buffered += len(p)
	for len(p) > 0 {
		if n := len(b.chunks); n == 0 {
			b.chunks = append(b.chunks, socket.NewBuffer(len(p)))
		} else if len(b.chunks[n-1].Space()) == 0 {
			b.chunks = append(b.chunks, socket.NewBuffer(maxFrameSize))
		}
		last := b.chunks[len(b.chunks)-1]
		n := copy(last.Space(), p)
		last.Add(n)
		p = p[n:]
	}
}

// read fills p, which must not be longer than b.buffered.
func (b *requestBody) read(p []byte) {
	b.buffered -= len(p)
	for len(p) > 0 {
		first := b.chunks[0]
		p = p[copy(p, first.Take(len(p))):]
		if first.Empty() {
			first.Release()
			b.chunks = slices.Delete(b.chunks, 0, 1)
		}
	}
}

// memory estimates the size of the chunks.
func (b *requestBody) memory() int {
	if len(b.chunks) == 0 {
		return 0
	}
	return b.buffered + len(b.chunks[len(b.chunks)-1].Space())
}

func (b *requestBody) release() {
	for _, part := range b.chunks {
		part.Release()
	}
	b.chunks, b.buffered = nil, 0
}

func (c *Conn) processData(f *frame) *connError {
	p, err := f.unpaddedPayload()
	if err != nil {
		return err
	}
	c.recvWindow -= len(f.payload)
	c.refillConnWindow()
	switch s := c.streams.get(f.streamID); {
	case s == nil && f.streamID <= c.maxDroppedID:
	case s == nil:
		c.countFault(badProtocol)
		c.queueUint32Frame(resetFrame, f.streamID, uint32(streamClosed))
		c.markDropped(f.streamID, 0)
	case s.body.ended:
		s.resetForClientError(streamClosed, badProtocol)
	case len(f.payload) > max(s.body.recvWindow+c.throttledBytes(), 0):
		s.resetForClientError(flowControlError, badFlowControl)
	case s.request.ContentLength == 0 && len(p) > 0: // the handler would not read it and notice
		s.resetForClientError(protocolError, badRequest)
	default:
		c.usefulBytes += int64(len(p))
		s.body.recvWindow -= len(f.payload)
		s.receiveBody(p, f.flags&flagEndStream != 0)
		if len(p) < len(f.payload) {
			s.updateRecvWindow(false) // the handler never reads padding, so refund it here
		}
	}
	return nil
}

// receiveBody adds data to the request body. last marks END_STREAM.
func (s *Stream) receiveBody(p []byte, last bool) {
	b := &s.body
	b.received, b.ended = b.received+int64(len(p)), last
	if s.request.ContentLength >= 0 && !b.discarding && (b.received > s.request.ContentLength || (last && b.received < s.request.ContentLength)) {
		s.rejectRequest(stream.ErrBodyLength)
	}
	if b.err == nil && !b.discarding {
		b.write(p)
	}
	if last && b.discarding { // curl 7 notices its own END_STREAM only when another frame arrives
		s.c.growConnWindow(1)
	}
	s.updateMemory()
	s.closeIfEnded()
	s.changed.Broadcast()
}

// Read reads the request body, returning io.EOF with the last bytes if possible. A body that
// contradicts its headers is cut short by an *h1.Error; an aborted one by io.ErrUnexpectedEOF.
func (s *Stream) Read(p []byte) (int, error) {
	c, b := s.c, &s.body
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		n := b.buffered
		if n > 0 && b.received == s.request.ContentLength && !b.ended {
			n-- // withhold the last byte until END_STREAM proves that the request is valid
		}
		switch {
		case s.err != nil, b.discarding && b.ended:
			return 0, io.ErrUnexpectedEOF
		case b.err != nil:
			return 0, b.err
		case n > 0 || b.ended:
			return s.readBuffered(p[:min(n, len(p))])
		case b.readDeadline.passed():
			return 0, os.ErrDeadlineExceeded
		case s.request.ExpectsContinue && !s.headersSent && b.received == 0:
			s.appendHeaderBlock(100, nil)
			c.queuedControlFrames++
			c.flush()
		default:
			s.wait(&b.readDeadline, time.Time{})
		}
	}
}

func (s *Stream) readBuffered(p []byte) (int, error) {
	s.body.read(p)
	s.updateMemory()
	if s.body.ended && s.body.buffered == 0 {
		return len(p), io.EOF
	}
	if s.updateRecvWindow(true) {
		s.c.flush()
	}
	return len(p), nil
}

// DiscardBody drops an unfinished request body and lets the client send n more bytes of it. It
// reports whether there was one. Read then only waits for the end and returns io.ErrUnexpectedEOF.
// If Content-Length exceeds that allowance, the stream is reset when the response ends.
func (s *Stream) DiscardBody(n int) bool {
	b := &s.body
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.err != nil || b.err != nil || b.ended {
		return false
	}
	b.release()
	b.discarding, b.tooLargeToDrain = true, s.request.ContentLength-b.received > int64(n)
	if !b.tooLargeToDrain {
		b.recvWindow += n
		s.c.queueUint32Frame(windowUpdateFrame, s.id, uint32(n))
		if missing := n - s.c.recvWindow; missing > 0 {
			s.c.growConnWindow(missing)
		}
	}
	return true
}

// AwaitDiscarded waits for more of a discarded body. It returns false when the body has ended, the
// stream is aborted or the deadline has passed.
func (s *Stream) AwaitDiscarded(deadline time.Time) bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	b := &s.body
	b.readDeadline.at = deadline
	for before := b.received; s.err == nil && !b.ended && !b.readDeadline.passed(); {
		if b.received > before {
			return true
		}
		s.wait(&b.readDeadline, time.Time{})
	}
	return false
}

// SetReadDeadline makes a blocked Read return os.ErrDeadlineExceeded at t. It can be extended.
func (s *Stream) SetReadDeadline(t time.Time) { s.setDeadline(&s.body.readDeadline, t) }

// BodyStarted reports whether any of the request body has arrived.
func (s *Stream) BodyStarted() bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.body.received > 0
}

// HasUnboundedBody reports whether the client is still sending a body of unknown length.
func (s *Stream) HasUnboundedBody() bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.request.ContentLength < 0 && !s.body.ended
}

// Trailers returns the request trailers, once Read has returned io.EOF.
func (s *Stream) Trailers() []h1.Field {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.body.err != nil {
		return nil
	}
	return s.body.trailers
}
