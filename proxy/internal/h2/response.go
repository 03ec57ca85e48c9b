package h2

import (
	"bytes"
	"os"
	"slices"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/socket"
)

// Observe has o told while the client does not take what is written. o must not use the connection. Nothing is being written.
func (s *Stream) Observe(o socket.Reader) { s.observer = o }

// SetWriteDeadline makes what has to wait for the client reset the stream at that time, and return os.ErrDeadlineExceeded.
func (s *Stream) SetWriteDeadline(t time.Time) { s.setDeadline(&s.writeDeadline, t) }

// Respond writes the head of the response, or an interim one; 100 only to a client that waits for it. The fields are valid, and none is
// for a connection. Nothing need be sent before Flush.
func (s *Stream) Respond(status int, fields []h1.Field) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeNextWriter()
	if err := s.acquireWriteTurn(false, &stallSnapshot{}); err != nil || status == 100 && !s.expectsContinue {
		return err
	}
	if s.appendHeaderBlock(status, fields); status >= 200 {
		s.headersSent, c.resets = true, max(c.resets-1, 0)
	}
	return nil
}

// appendHeaderBlock appends a head, or trailers if the status is 0.
func (s *Stream) appendHeaderBlock(status int, fields []h1.Field) {
	c := s.c
	s.expectsContinue = s.expectsContinue && status != 100
	size := 2 * headerFieldOverhead
	for i := range fields {
		size += len(fields[i].Name) + len(fields[i].Value) + 8
	}
	b := c.encoder.beginBlock(appendFrameHeader(s.reserveFrame(size), 0, 0, 0, 0), status)
	for i := range fields {
		b = c.encoder.appendHeader(b, fields[i].Name, fields[i].Value)
	}
	before, block := b[:s.lastFrameOffset], b[s.lastFrameOffset+frameHeaderLen:]
	if len(block) <= maxFrameSize {
		appendFrameHeader(before, len(block), headersFrame, flagEndHeaders, s.id) // into the room that was left for it
		c.writeBuf.Keep(b)
		return
	}
	b, kind, last := before, byte(headersFrame), 0
	for part := range slices.Chunk(bytes.Clone(block), maxFrameSize) {
		last = len(b)
		b, kind = append(appendFrameHeader(b, len(part), kind, 0, s.id), part...), continuationFrame
	}
	b[last+frameFlagsOffset] |= flagEndHeaders
	c.writeBuf.Keep(b)
}

// frameFlagsOffset is where the flags are in a frame.
const frameFlagsOffset = 4

// reserveFrame returns what is to be sent, with room for a frame of the stream's.
func (s *Stream) reserveFrame(size int) []byte {
	c := s.c
	if c.writeBuf == nil && c.runningHandlers > 2 {
		size = max(size, maxFrameSize-frameHeaderLen) // for those of the others, too
	}
	c.writeBuf = c.writeBuf.WithRoom(frameHeaderLen + size)
	s.lastFrameOffset, s.lastFrameFlush = c.writeBuf.Len(), c.flushCount
	return c.writeBuf.Data()
}

// Write writes a part of the body, and waits as long as windows are closed or too much is unsent. Nothing need be sent before Flush.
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
		b := s.reserveFrame(max(n, min(open, maxQueuedBytes-c.queuedBytes()))) // room for those that follow, too
		c.writeBuf.Keep(append(appendFrameHeader(b, n, dataFrame, 0, s.id), p[:n]...))
		p = p[n:]
		s.sendWindow, c.sendWindow, c.bodyBytesSent = s.sendWindow-int64(n), c.sendWindow-int64(n), c.bodyBytesSent+int64(n)
		if written += n; written >= maxFrameSize { // a window that is opened by single bytes earns no time
			st, written = stallSnapshot{}, 0
		}
	}
	return nil
}

// Flush has sent what was written. It does not wait for the client.
func (s *Stream) Flush() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.c.flush()
	return s.err
}

// Finish ends the response, with these trailers, and flushes. The request's body may still be read.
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
	} else if s.lastFrameFlush != c.flushCount || !s.headersSent { // else the last frame is still here, and can say it
		b := s.reserveFrame(0)
		c.writeBuf.Keep(appendFrameHeader(b, 0, dataFrame, 0, s.id))
	}
	c.writeBuf.Data()[s.lastFrameOffset+frameFlagsOffset] |= flagEndStream
	s.responseEnded = true
	if s.closeIfEnded(); s.body.tooLargeToDrain {
		s.reset(noError, errResponseEnded)
	}
	if s.isWebSocket && !s.body.ended {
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

// canWrite reports whether there is room, and window, for what the stream wants to write.
func (s *Stream) canWrite() bool {
	return s.c.queuedBytes() < maxQueuedBytes && (!s.writingData || s.sendWindow > 0 && s.c.sendWindow > 0)
}

// nextWriter returns whose turn it is: of the waiting streams that are ready the most urgent, and of those the one that came first; or nil.
func (c *Conn) nextWriter() (first *Stream) {
	for _, s := range c.waitingWriters {
		if (first == nil || s.urgency < first.urgency) && s.canWrite() {
			first = s
		}
	}
	return first
}

// wakeNextWriter wakes the stream whose turn it is, which does the same when it has written.
func (c *Conn) wakeNextWriter() {
	if s := c.nextWriter(); s != nil {
		s.changed.Broadcast()
	}
}

// stallSnapshot is how things stood when a stream began to wait for its client.
type stallSnapshot struct {
	deadline     time.Time // when it is judged; zero: it has not waited
	bodyReceived int64     // of its body
	connSent     int64     // on the connection
}

// acquireWriteTurn returns when the stream may append a frame: DATA, or another one.
func (s *Stream) acquireWriteTurn(data bool, st *stallSnapshot) error {
	c := s.c
	if s.writingData = data; !s.canWrite() {
		c.sendNonblocking()
	}
	if err := s.checkWritable(); err != nil || s.canWrite() && c.nextWriter() == nil {
		return err
	}
	return s.awaitWriteTurn(st)
}

func (s *Stream) awaitWriteTurn(st *stallSnapshot) error {
	c := s.c
	c.waitingWriters = append(c.waitingWriters, s)
	defer func() { c.waitingWriters = removeStream(c.waitingWriters, s) }()
	if s.observer != nil {
		s.observer.WaitedFor(true)
		defer s.observer.WaitedFor(false)
	}
	for s.err == nil && c.nextWriter() != s {
		switch now := time.Now(); {
		case s.writeDeadline.passed():
			s.reset(Cancel, os.ErrDeadlineExceeded)
		case now.Before(st.deadline):
			if c.wakeNextWriter(); !s.canWrite() {
				c.flushAsync() // the client opens no window for what it has not got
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

// mayKeepWaiting reports whether a stream that has waited for its time gets as much again: its client sends on it; or it waits only for other
// streams, which get on, or for the wire, which has its own patience.
func (s *Stream) mayKeepWaiting(st *stallSnapshot) bool {
	c := s.c
	return s.body.received > st.bodyReceived || (!s.writingData || s.sendWindow > 0) && (c.bodyBytesSent-st.connSent >= maxFrameSize || c.queuedBytes() >= maxQueuedBytes)
}
