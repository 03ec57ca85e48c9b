package h2

import (
	"errors"
	"slices"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/socket"
)

// Stream is a request and its response. One goroutine may read while another one writes; any may set deadlines, and reset it. If
// the request has a body, or Stay was called, it is never used for another request, so that a call that comes late from another goroutine
// harms nobody. Any other is the handler's until that returns.
type Stream struct {
	c            *Conn
	id           uint32
	http1Headers *socket.Buffer
	headerErr    *h1.Error // of the head
	requestInfo
	body requestBody

	changed sync.Cond // for who waits to read, or to write
	err     error     // why it was lost; nil: it was not
	onAbort func()    // see Watch

	started       bool
	malformed     bool // the request is; the stream is reset behind the response that says so
	headersSent   bool // the head of the response was written
	responseEnded bool // and its end
	longLived     bool
	noBody        bool // the request is

	sendWindow      int64 // of the client, for the response
	writingData     bool  // it waits to write a part of the body, and not a head
	lastFrameOffset int   // where its last frame begins in c.out,
	lastFrameFlush  int   // as long as c.round is this
	stallTimeout    time.Duration
	writeDeadline   deadline
	observer        socket.Reader
}

// Head returns the request's head as HTTP/1.1 has it, or why it is refused, an *h1.Error, and at most its first line. The bytes are
// the handler's until it returns.
func (s *Stream) Head() ([]byte, error) {
	if s.headerErr != nil {
		return s.http1Headers.Data(), s.headerErr
	}
	return s.http1Headers.Data(), nil
}

// WebSocket reports whether the request is for one. Its head asks for an upgrade then; a response of 2xx opens it.
func (s *Stream) WebSocket() bool { return s.isWebSocket }

// Watch has gone called, once, if the stream is lost or was so. gone must neither wait nor use the connection. When Watch returns,
// the function of the call before does not run, and never will. nil is none.
func (s *Stream) Watch(onAbort func()) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.onAbort = onAbort; s.err != nil && onAbort != nil {
		onAbort()
	}
}

// Stay says that the stream may stay for ever (see Conn.Stays), and for how long its window may be closed.
func (s *Stream) Stay(idle time.Duration) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if !s.longLived {
		s.c.longLivedStreams++
	}
	s.longLived, s.stallTimeout = true, idle
}

// Reset ends the stream behind what was written, unless it has ended.
func (s *Stream) Reset(code Code) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.reset(code, errReset)
	s.c.flush()
}

var (
	errReset               = errors.New("the stream was reset")
	errResponseEnded       = errors.New("the response has ended")
	errResetForClientError = errors.New("the stream was reset after a client error")
)

func (s *Stream) reset(code Code, err error) {
	switch {
	case s.err != nil:
		return
	case s.malformed: // RFC 9113, section 8.1.1
		s.c.queueUint32Frame(resetFrame, s.id, uint32(protocolError))
	case !s.responseEnded || !s.body.ended:
		s.c.queueUint32Frame(resetFrame, s.id, uint32(code))
	}
	if !s.body.ended {
		s.c.markDropped(s.id, s.body.recvWindow)
	}
	s.abort(err)
}

// resetForClientError resets the stream for a mistake of the client's. That counts as if the client had reset it (CVE-2025-8671).
func (s *Stream) resetForClientError(code Code, reason faultReason) {
	s.c.countFault(reason)
	s.c.countReset()
	s.reset(code, errResetForClientError)
}

// rejectRequest notes what is wrong with the request. Whoever serves it finds out by Head or Read, and answers.
func (s *Stream) rejectRequest(err *h1.Error) {
	if s.body.err != nil {
		return
	}
	s.body.err = err
	switch err.Status {
	case 400:
		s.malformed = true
		s.c.countFault(badRequest)
	case 431:
		s.c.countFault(headersTooLarge)
	}
}

// abort ends the stream for the client, and tells whoever serves it.
func (s *Stream) abort(err error) {
	c := s.c
	s.err = err
	c.streams.remove(s.id)
	c.windowBudget += s.body.maxBuffered - initialWindow
	s.body.release()
	if !s.started {
		c.queuedStreams = removeStream(c.queuedStreams, s)
		s.http1Headers.Release()
	}
	s.changed.Broadcast()
	if s.onAbort != nil {
		s.onAbort()
	}
}

func removeStream(list []*Stream, s *Stream) []*Stream {
	i := slices.Index(list, s)
	return slices.Delete(list, i, i+1)
}

// closeIfEnded makes room for another stream once both directions have ended: the client may open one as soon as it knows.
func (s *Stream) closeIfEnded() {
	if s.responseEnded && s.body.ended {
		s.c.streams.remove(s.id)
	}
}

// serve has the request answered. It is called without the mutex.
func (s *Stream) serve() {
	c := s.c
	defer c.goroutines.Done()
	defer func() {
		r := recover()
		if r != nil {
			c.handler.Panicked(r)
		}
		c.withLock(s.handlerDone)
		if r == nil {
			s.recycle()
		}
	}()
	c.handler.Serve(s)
	s.http1Headers.Release() // not after a panic: nobody knows who still reads it
}

var streamPool = sync.Pool{New: func() any { return new(Stream) }}

// recycle has a stream that has ended used again, if no other goroutine and no timer can know of it.
func (s *Stream) recycle() {
	if s.noBody && !s.longLived && s.writeDeadline.timer == nil && s.body.readDeadline.timer == nil {
		*s = Stream{}
		streamPool.Put(s)
	}
}

// handlerDone is called when nobody serves the stream any more.
func (s *Stream) handlerDone() {
	c := s.c
	queuedBefore := c.queuedControlFrames
	if s.onAbort = nil; s.responseEnded {
		s.reset(noError, errResponseEnded) // the rest of the body is not wanted (RFC 9113, section 8.1)
	} else {
		s.reset(InternalError, errReset)
	}
	if s.longLived {
		c.longLivedStreams--
	}
	c.runningHandlers--
	if c.startStreams(); c.runningHandlers == 0 {
		c.idleSince = time.Now()
		c.scheduleTimeoutCheck(c.idleSince.Add(c.handler.Limits().KeepAlive))
	}
	if c.queuedControlFrames > queuedBefore || !s.responseEnded || c.doneSending() {
		c.flush()
	}
}

// deadline is when reading, or writing, ends.
type deadline struct {
	at    time.Time // zero: never
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && time.Until(d.at) <= 0 }

func (s *Stream) setDeadline(d *deadline, t time.Time) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	d.at = t
	s.changed.Broadcast()
}

// wait waits until something has changed, at most until the deadline, or until latest if that is not zero.
func (s *Stream) wait(d *deadline, latest time.Time) {
	if latest.IsZero() || !d.at.IsZero() && d.at.Before(latest) {
		latest = d.at
	}
	if !latest.IsZero() {
		if d.timer == nil {
			d.timer = time.AfterFunc(time.Until(latest), func() { s.c.withLock(s.changed.Broadcast) })
		} else {
			d.timer.Reset(time.Until(latest))
		}
		defer d.timer.Stop()
	}
	s.changed.Wait()
}

// streamList are those of a connection, in no order. Of so few a list is quicker than a map, and smaller.
type streamList []streamEntry

type streamEntry struct {
	id     uint32
	stream *Stream
}

func (l streamList) index(id uint32) int {
	return slices.IndexFunc(l, func(n streamEntry) bool { return n.id == id })
}

// get returns nil if there is none.
func (l streamList) get(id uint32) *Stream {
	if i := l.index(id); i >= 0 {
		return l[i].stream
	}
	return nil
}

func (l *streamList) remove(id uint32) {
	if i := l.index(id); i >= 0 {
		last := len(*l) - 1
		(*l)[i] = (*l)[last]
		(*l)[last] = streamEntry{}
		*l = (*l)[:last]
	}
}
