package h2

import (
	"bytes"
	"os"
	"slices"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
)

// SetWriteObserver registers o to be notified while writes wait for the client. o must not use the
// connection. SetWriteObserver must not be called during a write.
func (s *Stream) SetWriteObserver(o socket.WriteObserver) { s.observer = o }

// SetWriteDeadline makes a write blocked at t reset the stream and return os.ErrDeadlineExceeded.
func (s *Stream) SetWriteDeadline(t time.Time) { s.setDeadline(&s.writeDeadline, t) }

// WriteHeader writes final or interim response headers. It sends 100 only if the client expects it.
// The headers must be valid and not connection-specific. They may be buffered until Flush.
func (s *Stream) WriteHeader(status int, fields []h1.Field) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeNextWriter()
	if err := s.acquireWriteTurn(false, &stallSnapshot{}); err != nil || (status == 100 && !s.request.ExpectsContinue) {
		return err
	}
	s.appendHeaderBlock(status, fields)
	if status >= 200 {
		s.headersSent, c.resets = true, max(c.resets-1, 0)
	}
	return nil
}

// appendHeaderBlock queues response headers, or trailers if status is 0.
func (s *Stream) appendHeaderBlock(status int, fields []h1.Field) {
	c := s.c
	s.request.ExpectsContinue = s.request.ExpectsContinue && status != 100
	size := 2 * stream.FieldOverhead
	for i := range fields {
		size += len(fields[i].Name) + len(fields[i].Value) + 8
	}
	b := c.encoder.beginBlock(appendFrameHeader(s.reserveFrame(size), 0, 0, 0, 0), status)
	for i := range fields {
		b = c.encoder.appendHeader(b, fields[i].Name, fields[i].Value)
	}
	before, block := b[:s.lastFrameOffset], b[s.lastFrameOffset+frameHeaderLen:]
	if len(block) <= maxFrameSize {
		// Overwrite the placeholder frame header.
		appendFrameHeader(before, len(block), headersFrame, flagEndHeaders, s.id)
		c.writeBuf.SetData(b)
		return
	}
	b = before
	kind := byte(headersFrame)
	last := 0
	for part := range slices.Chunk(bytes.Clone(block), maxFrameSize) {
		last = len(b)
		b, kind = append(appendFrameHeader(b, len(part), kind, 0, s.id), part...), continuationFrame
	}
	b[last+frameFlagsOffset] |= flagEndHeaders
	c.writeBuf.SetData(b)
}

const frameFlagsOffset = 4

// reserveFrame returns the write buffer's contents, with capacity for a payload of size bytes.
func (s *Stream) reserveFrame(size int) []byte {
	c := s.c
	if c.writeBuf == nil && c.runningHandlers > 2 {
		size = max(size, maxFrameSize-frameHeaderLen) // leave space for the frames of other streams
	}
	c.writeBuf = c.writeBuf.WithSpace(frameHeaderLen + size)
	s.lastFrameOffset, s.lastFrameFlush = c.writeBuf.Len(), c.flushCount
	return c.writeBuf.Data()
}

// Write writes body data. It blocks while a flow control window is closed or the write buffer is
// full. The data may be buffered until Flush.
func (s *Stream) Write(p []byte) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeNextWriter()
	var st stallSnapshot
	for written := 0; len(p) > 0; {
		if err := s.acquireWriteTurn(true, &st); err != nil {
			return err
		}
		open := int(min(int64(len(p)), s.sendWindow, c.sendWindow))
		n := min(open, maxFrameSize)
		// Reserve space for the following frames too.
		b := s.reserveFrame(max(n, min(open, maxQueuedBytes-c.queuedBytes())))
		c.writeBuf.SetData(append(appendFrameHeader(b, n, dataFrame, 0, s.id), p[:n]...))
		p = p[n:]
		s.sendWindow = s.sendWindow - int64(n)
		c.sendWindow = c.sendWindow - int64(n)
		c.bodyBytesSent = c.bodyBytesSent + int64(n)
		c.queuedUrgencies |= 1 << s.request.Urgency
		c.writeTurns++
		// Tiny window updates do not restart the timeout.
		written += n
		if written >= maxFrameSize || len(p) == 0 {
			st, written = stallSnapshot{}, 0
			if !s.blockedSince.IsZero() {
				s.blockedSince, c.lastProgress = time.Time{}, time.Now()
			}
		}
	}
	return nil
}

// Flush starts sending buffered frames. It does not wait for the client.
func (s *Stream) Flush() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.c.flush()
	return s.err
}

// Finish ends the response with optional trailers and flushes. The request body remains readable.
func (s *Stream) Finish(trailers []h1.Field) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeNextWriter()
	if err := s.checkWritable(); err != nil {
		return err
	}
	if len(trailers) > 0 {
		if err := s.acquireWriteTurn(false, &stallSnapshot{}); err != nil {
			return err
		}
		s.appendHeaderBlock(0, trailers)
	} else if s.lastFrameFlush != c.flushCount || !s.headersSent {
		// No queued frame of this stream can carry END_STREAM, so add an empty one.
		b := s.reserveFrame(0)
		c.writeBuf.SetData(appendFrameHeader(b, 0, dataFrame, 0, s.id))
	}
	c.writeBuf.Data()[s.lastFrameOffset+frameFlagsOffset] |= flagEndStream
	s.responseEnded = true
	s.closeIfEnded()
	if s.body.tooLargeToDrain {
		s.reset(noError, errResponseEnded)
	}
	if s.request.IsWebSocket && !s.body.ended {
		s.resetAfterGrace()
	}
	c.flush()
	return nil
}

func (s *Stream) checkWritable() error {
	if s.err == nil && s.responseEnded {
		return errResponseEnded
	}
	return s.err
}

// canWrite reports whether the write buffer and the windows allow the stream's next frame.
func (s *Stream) canWrite() bool {
	return s.hasBufferSpace() && (!s.writingData || (s.sendWindow > 0 && s.c.sendWindow > 0))
}

// hasBufferSpace reports whether the write buffer has space for the stream's next frame. A buffer
// with more urgent data is left to that response, whose handler may be reading its next bytes.
// Otherwise others would fill the buffer meanwhile, and a slow client takes seconds to empty it.
func (s *Stream) hasBufferSpace() bool {
	c := s.c
	if c.queuedBytes() < maxBatchedBytes {
		return true
	}
	moreUrgent := c.queuedUrgencies & (1<<s.request.Urgency - 1)
	return c.queuedBytes() < maxQueuedBytes && (moreUrgent == 0 || c.isFairTurn())
}

// isFairTurn reports whether the next frame goes to the oldest waiting stream, however urgent.
func (c *Conn) isFairTurn() bool { return c.writeTurns%stream.FairTurnInterval == 0 }

// nextWriter returns the most urgent waiting stream that can write, oldest first, or nil. On a
// fair turn, urgency does not count.
func (c *Conn) nextWriter() (first *Stream) {
	for _, s := range c.waitingWriters {
		if (first == nil || (!c.isFairTurn() && s.request.Urgency < first.request.Urgency)) && s.canWrite() {
			first = s
		}
	}
	return first
}

// wakeNextWriter wakes the next waiting stream, which does the same after it has written.
func (c *Conn) wakeNextWriter() {
	if s := c.nextWriter(); s != nil {
		s.changed.Broadcast()
	}
}

// stallSnapshot records the progress counters when a stream starts to wait for its client.
type stallSnapshot struct {
	deadline     time.Time // when to check for progress; zero if the stream has not waited
	bodyReceived int64     // request body bytes of the stream
	connSent     int64     // response body bytes of the connection
}

// acquireWriteTurn blocks until the stream may queue a frame. data says whether it is a DATA frame.
func (s *Stream) acquireWriteTurn(data bool, st *stallSnapshot) error {
	c := s.c
	s.writingData = data
	if !s.canWrite() {
		c.sendNonblocking()
	}
	if err := s.checkWritable(); err != nil || (s.canWrite() && c.nextWriter() == nil) {
		return err
	}
	return s.awaitWriteTurn(st)
}

func (s *Stream) awaitWriteTurn(st *stallSnapshot) error {
	c := s.c
	c.waitingWriters = append(c.waitingWriters, s)
	defer func() { c.waitingWriters = removeStream(c.waitingWriters, s) }()
	if s.writingData && s.blockedSince.IsZero() {
		s.blockedSince = time.Now()
	}
	if s.observer != nil {
		s.observer.SetWriteBlocked(true)
		defer s.observer.SetWriteBlocked(false)
	}
	for s.err == nil && c.nextWriter() != s {
		switch now := time.Now(); {
		case s.writeDeadline.passed():
			s.reset(Cancel, os.ErrDeadlineExceeded)
		case now.Before(st.deadline):
			c.wakeNextWriter()
			if !s.canWrite() {
				c.flushAsync() // the client cannot acknowledge data that it has not received
			}
			s.wait(&s.writeDeadline, st.deadline)
		case st.deadline.IsZero() || s.mayKeepWaiting(st):
			*st = stallSnapshot{now.Add(s.stallTimeout), s.body.received, c.bodyBytesSent}
		default:
			c.countFault(windowTimedOut)
			s.reset(Cancel, os.ErrDeadlineExceeded)
		}
	}
	if s.err != nil {
		c.flushAsync()
	}
	return s.err
}

// StalledSince returns since when the client has accepted no response data, or the zero time if the
// stream is not waiting for it. Waiting behind other streams that make progress does not count.
func (s *Stream) StalledSince() time.Time {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if !s.blockedSince.IsZero() && s.sendWindow > 0 && s.c.lastProgress.After(s.blockedSince) {
		return s.c.lastProgress
	}
	return s.blockedSince
}

// mayKeepWaiting reports whether a stalled stream gets another timeout period. It does if the
// client is still sending on it, or if it waits only for other streams that make progress, or for
// the transport, which has its own write timeout.
func (s *Stream) mayKeepWaiting(st *stallSnapshot) bool {
	c := s.c
	return s.body.received > st.bodyReceived || ((!s.writingData || s.sendWindow > 0) && (c.bodyBytesSent-st.connSent >= maxFrameSize || !s.hasBufferSpace()))
}
