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
func (s *Stream) SetWriteDeadline(t time.Time) { s.setDeadline(&s.writeBy, t) }

// Respond writes the head of the response, or an interim one; 100 only to a client that waits for it. The fields are valid, and none is
// for a connection. Nothing need be sent before Flush.
func (s *Stream) Respond(status int, fields []h1.Field) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeNext()
	if err := s.turn(false, &stall{}); err != nil || status == 100 && !s.expects {
		return err
	}
	if s.appendBlock(status, fields); status >= 200 {
		s.answered, c.resets = true, max(c.resets-1, 0)
	}
	return nil
}

// appendBlock appends a head, or trailers if the status is 0.
func (s *Stream) appendBlock(status int, fields []h1.Field) {
	c := s.c
	s.expects = s.expects && status != 100
	size := 2 * fieldOverhead
	for i := range fields {
		size += len(fields[i].Name) + len(fields[i].Value) + 8
	}
	b := c.encoder.begin(appendHeader(s.nextFrame(size), 0, 0, 0, 0), status)
	for i := range fields {
		b = c.encoder.append(b, fields[i].Name, fields[i].Value)
	}
	before, block := b[:s.lastFrame], b[s.lastFrame+headerSize:]
	if len(block) <= frameSize {
		appendHeader(before, len(block), headersFrame, endHeaders, s.id) // into the room that was left for it
		c.out.Keep(b)
		return
	}
	b, kind, last := before, byte(headersFrame), 0
	for part := range slices.Chunk(bytes.Clone(block), frameSize) {
		last = len(b)
		b, kind = append(appendHeader(b, len(part), kind, 0, s.id), part...), continuationFrame
	}
	b[last+flagsAt] |= endHeaders
	c.out.Keep(b)
}

// flagsAt is where the flags are in a frame.
const flagsAt = 4

// nextFrame returns what is to be sent, with room for a frame of the stream's.
func (s *Stream) nextFrame(size int) []byte {
	c := s.c
	if c.out == nil && c.running > 2 {
		size = max(size, frameSize-headerSize) // for those of the others, too
	}
	c.out = c.out.WithRoom(headerSize + size)
	s.lastFrame, s.lastRound = c.out.Len(), c.round
	return c.out.Data()
}

// Write writes a part of the body, and waits as long as windows are closed or too much is unsent. Nothing need be sent before Flush.
func (s *Stream) Write(p []byte) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeNext()
	var st stall
	for since := 0; len(p) > 0; {
		if err := s.turn(true, &st); err != nil {
			return err
		}
		open := int(min(int64(len(p)), s.window, c.window))
		n := min(open, frameSize)
		b := s.nextFrame(max(n, min(open, mostOut-c.unsent()))) // room for those that follow, too
		c.out.Keep(append(appendHeader(b, n, dataFrame, 0, s.id), p[:n]...))
		p = p[n:]
		s.window, c.window, c.sent = s.window-int64(n), c.window-int64(n), c.sent+int64(n)
		if since += n; since >= frameSize { // a window that is opened by single bytes earns no time
			st, since = stall{}, 0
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
	defer c.wakeNext()
	if err := s.writable(); err != nil {
		return err
	}
	if len(trailers) > 0 {
		if err := s.turn(false, &stall{}); err != nil {
			return err
		}
		s.appendBlock(0, trailers)
	} else if s.lastRound != c.round || !s.answered { // else the last frame is still here, and can say it
		b := s.nextFrame(0)
		c.out.Keep(appendHeader(b, 0, dataFrame, 0, s.id))
	}
	c.out.Data()[s.lastFrame+flagsAt] |= endStream
	s.finished = true
	if s.closeIfEnded(); s.body.cut {
		s.reset(noError, errFinished)
	}
	if s.webSocket && !s.body.ended {
		s.resetAfterGrace()
	}
	c.flush()
	return nil
}

func (s *Stream) writable() error {
	if s.err == nil && s.finished {
		return errFinished
	}
	return s.err
}

// ready reports whether there is room, and window, for what the stream wants to write.
func (s *Stream) ready() bool {
	return s.c.unsent() < mostOut && (!s.wantsData || s.window > 0 && s.c.window > 0)
}

// next returns whose turn it is: of the waiting streams that are ready the most urgent, and of those the one that came first; or nil.
func (c *Conn) next() (first *Stream) {
	for _, s := range c.waiting {
		if (first == nil || s.urgency < first.urgency) && s.ready() {
			first = s
		}
	}
	return first
}

// wakeNext wakes the stream whose turn it is, which does the same when it has written.
func (c *Conn) wakeNext() {
	if s := c.next(); s != nil {
		s.changed.Broadcast()
	}
}

// stall is how things stood when a stream began to wait for its client.
type stall struct {
	until time.Time // when it is judged; zero: it has not waited
	came  int64     // of its body
	sent  int64     // on the connection
}

// turn returns when the stream may append a frame: DATA, or another one.
func (s *Stream) turn(data bool, st *stall) error {
	c := s.c
	if s.wantsData = data; !s.ready() {
		c.send()
	}
	if err := s.writable(); err != nil || s.ready() && c.next() == nil {
		return err
	}
	return s.awaitTurn(st)
}

func (s *Stream) awaitTurn(st *stall) error {
	c := s.c
	c.waiting = append(c.waiting, s)
	defer func() { c.waiting = without(c.waiting, s) }()
	if s.observer != nil {
		s.observer.WaitedFor(true)
		defer s.observer.WaitedFor(false)
	}
	for s.err == nil && c.next() != s {
		switch now := time.Now(); {
		case s.writeBy.passed():
			s.reset(Cancel, os.ErrDeadlineExceeded)
		case now.Before(st.until):
			if c.wakeNext(); !s.ready() {
				c.flushAside() // the client opens no window for what it has not got
			}
			s.wait(&s.writeBy, st.until)
		case st.until.IsZero() || s.excused(st):
			*st = stall{now.Add(s.idle), s.body.came, c.sent}
		default:
			c.count(closedWindow)
			s.reset(Cancel, os.ErrDeadlineExceeded)
		}
	}
	if s.err != nil {
		c.flushAside()
	}
	return s.err
}

// excused reports whether a stream that has waited for its time gets as much again: its client sends on it; or it waits only for other
// streams, which get on, or for the wire, which has its own patience.
func (s *Stream) excused(st *stall) bool {
	c := s.c
	return s.body.came > st.came || (!s.wantsData || s.window > 0) && (c.sent-st.sent >= frameSize || c.unsent() >= mostOut)
}
