package h3

import (
	"errors"
	"time"

	"github.com/quic-go/quic-go"

	"backhand/gossip/pace"
	"backhand/proxy/internal/codec/stream"
)

// This file charges streams to the budget that they share with HTTP/2. A stream is queued from its
// first byte until its headers are complete and there is memory for its handler.

// admissionInterval is how often a queued stream looks for memory.
const admissionInterval = 50 * time.Millisecond

var errNoMemory = errors.New("a request was rejected for lack of memory")

// memoryState is a connection's use of the budget. Conn.mu guards it.
type memoryState struct {
	runningMemory, queuedMemory     int
	runningUploads, runningRequests int
	lastStart                       time.Time // of a stream that had to wait
}

// openStream queues a new stream. If the queue is full, it rejects the stream and returns nil.
func (c *Conn) openStream(str *quic.Stream) *Stream {
	s := &Stream{c: c, quic: str}
	s.paced = pacedReader{src: str, conn: c.quic, window: baseWindow, owner: s}
	s.in.src = &s.paced
	c.scheduler.add(s)
	lim := c.handler.Limits()
	s.stallTimeout, s.handlerMemory = lim.StallTimeout, lim.HandlerMemory
	s.finalSize.Store(-1)
	str.SetReceiveFinalSizeCallback(s.finalSize.Store)
	c.mu.Lock()
	c.streams++
	s.updateMemory()
	isFull := c.queuedMemory > stream.ConnAllowance && c.account.QueueIsFull()
	c.mu.Unlock()
	if isFull {
		c.account.CountDelay()
		s.reject()
		s.close()
		return nil
	}
	return s
}

// reject resets a stream that no handler has seen, so that the client may repeat it.
func (s *Stream) reject() {
	s.c.handler.Fault(errNoMemory)
	s.Reset(requestRejected)
}

// unreadLimit returns how much unread data the stream can hold with the given window.
func (s *Stream) unreadLimit(window int) int {
	if size := s.finalSize.Load(); size >= 0 {
		return int(min(size, int64(window)))
	}
	return window
}

// runningCost estimates the memory of the stream while its handler runs.
func (s *Stream) runningCost() int {
	n := stream.RunningCost + len(s.http1Headers) + s.handlerMemory
	window := s.runningWindow()
	switch length := s.request.ContentLength; {
	case !s.isUpload:
		return n + window - baseWindow
	case length >= 0 && !s.request.IsDuplex():
		window = int(min(length, int64(window)))
	}
	return n + stream.OpenBodyCost + s.unreadLimit(window)
}

// runningWindow returns the window that the stream pays for while its handler runs.
func (s *Stream) runningWindow() int {
	if s.isUpload && !s.request.IsDuplex() {
		return max(s.paced.window, uploadWindow)
	}
	return s.paced.window
}

// updateMemory brings the stream's charge up to date. Conn.mu must be held.
func (s *Stream) updateMemory() {
	if s.started {
		s.setMemory(s.runningCost())
	} else {
		unread := s.unreadLimit(s.c.windows.initialStream + s.paced.window - baseWindow)
		s.setMemory(stream.QueuedCost + max(s.headerMemory, len(s.http1Headers)) + unread)
	}
}

// setMemory sets the stream's charge. Conn.mu must be held.
func (s *Stream) setMemory(n int) {
	c := s.c
	total, add := &c.queuedMemory, c.account.AddQueued
	if s.started {
		total, add = &c.runningMemory, c.account.AddRunning
	}
	before := max(*total, stream.ConnAllowance)
	*total, s.memory = *total+n-s.memory, n
	add(max(*total, stream.ConnAllowance) - before)
}

// charge sets one of the stream's memory estimates to n bytes.
func (s *Stream) charge(estimate *int, n int) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	*estimate = n
	s.updateMemory()
}

// SetHandlerMemory charges the stream for n bytes that its handler uses beyond the usual.
func (s *Stream) SetHandlerMemory(n int) { s.charge(&s.handlerMemory, n) }

// running returns the connection's count of running streams of the same kind as s.
func (s *Stream) running() *int {
	if s.isUpload {
		return &s.c.runningUploads
	}
	return &s.c.runningRequests
}

// tryStart starts the stream if there is memory for it. One upload and one other request of each
// connection need none, so that it makes progress whatever other connections do.
func (s *Stream) tryStart() bool {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	quota := stream.QuotaRequest
	if s.isUpload {
		quota = stream.QuotaUpload
	}
	if cost := s.runningCost(); *s.running() == 0 || c.runningMemory+cost <= stream.ConnAllowance ||
		c.account.Allows(cost, quota) {
		s.setMemory(0)
		s.started, s.paced.window = true, s.runningWindow()
		*s.running()++
	}
	s.updateMemory()
	return s.started
}

// awaitMemory starts the stream, or rejects it if no waiting stream of the connection has started
// for too long.
func (s *Stream) awaitMemory() bool {
	if s.tryStart() {
		return true
	}
	s.c.account.CountDelay()
	for since := time.Now(); time.Since(since) < s.stallTimeout || s.c.startedWithin(s.stallTimeout); {
		if !pace.Sleep(s.quic.Context(), admissionInterval) {
			return false
		}
		if s.tryStart() {
			s.c.mu.Lock()
			s.c.lastStart = time.Now()
			s.c.mu.Unlock()
			return true
		}
	}
	s.reject()
	return false
}

// startedWithin reports whether a waiting stream has started in the last d.
func (c *Conn) startedWithin(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.lastStart) < d
}

// close removes the stream from the connection. Only now may the client open another in its place,
// so resets gain it no concurrency (Rapid Reset, CVE-2023-44487).
func (s *Stream) close() {
	c := s.c
	s.out.Release()
	c.scheduler.remove(s)
	s.quic.ReleaseStreamCredit()
	c.mu.Lock()
	defer c.mu.Unlock()
	s.setMemory(0)
	if s.started {
		*s.running()--
	}
	if s.isLongLived {
		c.longLived--
	}
	c.streams--
	c.idleSince = time.Now()
	if t := c.idleSince.Add(s.readingTime()); t.After(c.readingEnds) {
		c.readingEnds = t
	}
}

// maxReadingTime limits readingTime.
const maxReadingTime = 10 * time.Second

// readingTime estimates how long a slow client needs for the part of a finished response that is
// still in transit or in its buffers.
func (s *Stream) readingTime() time.Duration {
	const bytesPerSecond = 256 << 10
	if !s.finished.Load() {
		return 0
	}
	return min(closeGrace+time.Duration(s.bytesSent/bytesPerSecond)*time.Second, maxReadingTime)
}
