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
	c       *Conn
	id      uint32
	head    *socket.Buffer
	refusal *h1.Error // of the head
	request
	body body

	changed sync.Cond // for who waits to read, or to write
	err     error     // why it was lost; nil: it was not
	gone    func()    // see Watch

	started   bool
	malformed bool // the request is; the stream is reset behind the response that says so
	answered  bool // the head of the response was written
	finished  bool // and its end
	stays     bool
	headOnly  bool // the request is

	window    int64 // of the client, for the response
	wantsData bool  // it waits to write a part of the body, and not a head
	lastFrame int   // where its last frame begins in c.out,
	lastRound int   // as long as c.round is this
	idle      time.Duration
	writeBy   deadline
	observer  socket.Reader
}

// Head returns the request's head as HTTP/1.1 has it, or why it is refused, an *h1.Error, and at most its first line. The bytes are
// the handler's until it returns.
func (s *Stream) Head() ([]byte, error) {
	if s.refusal != nil {
		return s.head.Data(), s.refusal
	}
	return s.head.Data(), nil
}

// WebSocket reports whether the request is for one. Its head asks for an upgrade then; a response of 2xx opens it.
func (s *Stream) WebSocket() bool { return s.webSocket }

// Watch has gone called, once, if the stream is lost or was so. gone must neither wait nor use the connection. When Watch returns,
// the function of the call before does not run, and never will. nil is none.
func (s *Stream) Watch(gone func()) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.gone = gone; s.err != nil && gone != nil {
		gone()
	}
}

// Stay says that the stream may stay for ever (see Conn.Stays), and for how long its window may be closed.
func (s *Stream) Stay(idle time.Duration) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if !s.stays {
		s.c.staying++
	}
	s.stays, s.idle = true, idle
}

// Reset ends the stream behind what was written, unless it has ended.
func (s *Stream) Reset(code Code) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.reset(code, errReset)
	s.c.flush()
}

var (
	errReset    = errors.New("the stream was reset")
	errFinished = errors.New("the response has ended")
	errMistaken = errors.New("the stream was reset after a client error")
)

func (s *Stream) reset(code Code, err error) {
	switch {
	case s.err != nil:
		return
	case s.malformed: // RFC 9113, section 8.1.1
		s.c.controlNumber(resetFrame, s.id, uint32(protocolError))
	case !s.finished || !s.body.ended:
		s.c.controlNumber(resetFrame, s.id, uint32(code))
	}
	if !s.body.ended {
		s.c.drop(s.id, s.body.window)
	}
	s.lose(err)
}

// fail resets the stream for a mistake of the client's. That counts as if the client had reset it (CVE-2025-8671).
func (s *Stream) fail(code Code, why reason) {
	s.c.count(why)
	s.c.countReset()
	s.reset(code, errMistaken)
}

// refuse notes what is wrong with the request. Whoever serves it finds out by Head or Read, and answers.
func (s *Stream) refuse(err *h1.Error) {
	if s.body.err != nil {
		return
	}
	s.body.err = err
	switch err.Status {
	case 400:
		s.malformed = true
		s.c.count(badRequest)
	case 431:
		s.c.count(largeHead)
	}
}

// lose ends the stream for the client, and tells whoever serves it.
func (s *Stream) lose(err error) {
	c := s.c
	s.err = err
	c.streams.remove(s.id)
	c.spare += s.body.size - firstWindow
	s.body.free()
	if !s.started {
		c.unstarted = without(c.unstarted, s)
		s.head.Release()
	}
	s.changed.Broadcast()
	if s.gone != nil {
		s.gone()
	}
}

func without(list []*Stream, s *Stream) []*Stream {
	i := slices.Index(list, s)
	return slices.Delete(list, i, i+1)
}

// closeIfEnded makes room for another stream once both directions have ended: the client may open one as soon as it knows.
func (s *Stream) closeIfEnded() {
	if s.finished && s.body.ended {
		s.c.streams.remove(s.id)
	}
}

// serve has the request answered. It is called without the mutex.
func (s *Stream) serve() {
	c := s.c
	defer c.others.Done()
	defer func() {
		r := recover()
		if r != nil {
			c.handler.Panicked(r)
		}
		c.locked(s.end)
		if r == nil {
			s.recycle()
		}
	}()
	c.handler.Serve(s)
	s.head.Release() // not after a panic: nobody knows who still reads it
}

var spareStreams = sync.Pool{New: func() any { return new(Stream) }}

// recycle has a stream that has ended used again, if no other goroutine and no timer can know of it.
func (s *Stream) recycle() {
	if s.headOnly && !s.stays && s.writeBy.timer == nil && s.body.readBy.timer == nil {
		*s = Stream{}
		spareStreams.Put(s)
	}
}

// end is called when nobody serves the stream any more.
func (s *Stream) end() {
	c := s.c
	replies := c.replies
	if s.gone = nil; s.finished {
		s.reset(noError, errFinished) // the rest of the body is not wanted (RFC 9113, section 8.1)
	} else {
		s.reset(InternalError, errReset)
	}
	if s.stays {
		c.staying--
	}
	c.running--
	if c.startStreams(); c.running == 0 {
		c.idleSince = time.Now()
		c.lookBy(c.idleSince.Add(c.handler.Limits().KeepAlive))
	}
	if c.replies > replies || !s.finished || c.through() {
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
			d.timer = time.AfterFunc(time.Until(latest), func() { s.c.locked(s.changed.Broadcast) })
		} else {
			d.timer.Reset(time.Until(latest))
		}
		defer d.timer.Stop()
	}
	s.changed.Wait()
}

// streams are those of a connection, in no order. Of so few a list is quicker than a map, and smaller.
type streams []numbered

type numbered struct {
	id     uint32
	stream *Stream
}

func (l streams) index(id uint32) int {
	return slices.IndexFunc(l, func(n numbered) bool { return n.id == id })
}

// get returns nil if there is none.
func (l streams) get(id uint32) *Stream {
	if i := l.index(id); i >= 0 {
		return l[i].stream
	}
	return nil
}

func (l *streams) remove(id uint32) {
	if i := l.index(id); i >= 0 {
		last := len(*l) - 1
		(*l)[i] = (*l)[last]
		(*l)[last] = numbered{}
		*l = (*l)[:last]
	}
}
