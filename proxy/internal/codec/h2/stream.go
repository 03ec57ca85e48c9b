package h2

import (
	"errors"
	"slices"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
)

// Stream is a request and its response. One goroutine may read while another writes, and any may
// set deadlines or reset it. It is valid only until the handler returns, unless the request has a
// body or MarkLongLived was called: then it is never reused, so late calls are harmless.
type Stream struct {
	c            *Conn
	id           uint32
	http1Headers *socket.Buffer
	headerErr    *h1.Error // why the request headers were rejected
	request      stream.Request
	body         requestBody

	changed sync.Cond // wakes blocked reads and writes
	err     error     // non-nil once the stream is aborted
	onAbort func()    // see OnAbort

	memory        int // as charged; see updateMemory
	headerSize    int
	handlerMemory int // see SetHandlerMemory

	started       bool
	delayed       bool // it has had to wait for memory
	isUpload      bool // counted in c.runningUploads
	done          bool // the handler has returned, or will never start
	malformed     bool // the request is malformed; reset the stream after the error response
	headersSent   bool
	responseEnded bool
	longLived     bool
	noBody        bool // the request ended with its headers

	sendWindow      int64 // the client's flow control window
	writingData     bool  // the pending frame is DATA, not HEADERS
	lastFrameOffset int   // offset of the stream's last frame in c.writeBuf
	lastFrameFlush  int   // lastFrameOffset is valid while c.flushCount equals this
	stallTimeout    time.Duration
	blockedSince    time.Time // see StalledSince
	writeDeadline   deadline
	observer        socket.WriteObserver
}

// HTTP1Headers returns the request line and headers in HTTP/1.1 syntax, valid until the handler
// returns. For a rejected request it returns at most the request line, and an error.
func (s *Stream) HTTP1Headers() ([]byte, *h1.Error) { return s.http1Headers.Data(), s.headerErr }

// IsWebSocket reports whether the request is a WebSocket upgrade, which a 2xx response accepts.
func (s *Stream) IsWebSocket() bool { return s.request.IsWebSocket }

// OnAbort arranges for onAbort to be called once if the stream is or becomes aborted. onAbort must
// not block or use the connection. It replaces the previous function, which is not running and will
// not run once OnAbort returns. onAbort may be nil.
func (s *Stream) OnAbort(onAbort func()) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.onAbort = onAbort
	if s.err != nil && onAbort != nil {
		onAbort()
	}
}

// MarkLongLived marks the stream as long-lived and sets its closed-window timeout.
func (s *Stream) MarkLongLived(idle time.Duration) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if !s.longLived {
		s.c.longLivedStreams++
	}
	s.longLived, s.stallTimeout = true, idle
}

// Reset sends RST_STREAM after the frames already written, unless the stream has ended.
func (s *Stream) Reset(code ErrCode) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.reset(code, errReset)
	s.c.flush()
}

// Interrupt is like Reset with Cancel, but never writes or yields, so the caller may hold locks.
func (s *Stream) Interrupt() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.reset(Cancel, errReset)
	s.c.flushAsync()
}

var (
	errReset               = errors.New("the stream was reset")
	errResponseEnded       = errors.New("the response has ended")
	errResetForClientError = errors.New("the stream was reset after a client error")
)

func (s *Stream) reset(code ErrCode, err error) {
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

// resetForClientError sends a stream error, and counts it as a client reset (CVE-2025-8671).
func (s *Stream) resetForClientError(code ErrCode, reason faultReason) {
	s.c.countFault(reason)
	s.c.countReset()
	s.reset(code, errResetForClientError)
}

// rejectRequest marks the request as invalid. The handler gets err from HTTP1Headers or Read.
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

// abort removes the stream from the connection and notifies its handler.
func (s *Stream) abort(err error) {
	c := s.c
	s.err = err
	c.streams.remove(s.id)
	s.body.release()
	if !s.started {
		c.queuedStreams = removeStream(c.queuedStreams, s)
		s.http1Headers.Release()
		s.done = true
	}
	s.addWindowGrowth(-s.body.windowGrowth)
	s.changed.Broadcast()
	if s.onAbort != nil {
		s.onAbort()
	}
}

func removeStream(list []*Stream, s *Stream) []*Stream {
	i := slices.Index(list, s)
	return slices.Delete(list, i, i+1)
}

// closeIfEnded frees the slot when both directions have ended, as the client may then reuse it.
func (s *Stream) closeIfEnded() {
	if s.responseEnded && s.body.ended {
		s.c.streams.remove(s.id)
	}
}

// serve runs the handler. It is called without the mutex.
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
	s.http1Headers.Release() // skipped after a panic, when the buffer may still be in use
}

var streamPool = sync.Pool{New: func() any { return new(Stream) }}

// recycle returns a finished stream to the pool if no other goroutine or timer can refer to it.
func (s *Stream) recycle() {
	if s.noBody && !s.longLived && s.writeDeadline.timer == nil && s.body.readDeadline.timer == nil {
		*s = Stream{}
		streamPool.Put(s)
	}
}

// handlerDone cleans up after the stream's handler has returned.
func (s *Stream) handlerDone() {
	c := s.c
	queuedBefore := c.queuedControlFrames
	s.onAbort = nil
	if s.responseEnded {
		s.reset(noError, errResponseEnded) // decline the rest of the body (RFC 9113, section 8.1)
	} else {
		s.reset(InternalError, errReset)
	}
	if s.longLived {
		c.longLivedStreams--
	}
	if s.isUpload {
		c.runningUploads--
	}
	s.done = true
	s.updateMemory()
	c.runningHandlers--
	c.startStreams()
	if c.runningHandlers == 0 {
		c.idleSince = time.Now()
		c.scheduleTimeoutCheck(c.idleSince.Add(c.handler.Limits().KeepAliveTimeout))
	}
	if c.queuedControlFrames > queuedBefore || !s.responseEnded || c.doneSending() {
		c.flush()
	}
}

type deadline struct {
	at    time.Time // zero means no deadline
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && time.Until(d.at) <= 0 }

func (s *Stream) setDeadline(d *deadline, t time.Time) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	d.at = t
	s.changed.Broadcast()
}

// wait blocks until the stream changes, d passes, or latest passes if it is not zero.
func (s *Stream) wait(d *deadline, latest time.Time) {
	if latest.IsZero() || (!d.at.IsZero() && d.at.Before(latest)) {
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

// streamList is an unordered set of streams. At this size a slice is faster and smaller than a map.
type streamList []streamEntry

type streamEntry struct {
	id     uint32
	stream *Stream
}

func (l streamList) index(id uint32) int {
	return slices.IndexFunc(l, func(n streamEntry) bool { return n.id == id })
}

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
