package h2

import (
	"cmp"
	"slices"
	"time"

	"backhand/proxy/internal/codec/stream"
)

// This file charges streams to the Budget, and starts them when it has space.

// admissionInterval is how often a connection looks for memory that other connections have freed.
const admissionInterval = 50 * time.Millisecond

// memoryState is a connection's use of the budget.
type memoryState struct {
	account        *stream.Account
	runningMemory  int       // sum of Stream.memory over the running streams
	queuedMemory   int       // and over the queued ones
	runningUploads int       // running handlers whose request body was incomplete at their start
	waitingSince   time.Time // since when streams have waited and none has started; or zero
}

// runningCost estimates the memory of the stream while its handler runs.
//
// An upload is charged in advance for the buffers that it will fill. WebSockets and gRPC streams
// are mostly idle, so they are charged as data arrives; adjustThrottle withdraws their windows.
func (s *Stream) runningCost() int {
	b := &s.body
	n := stream.RunningCost + s.headerSize + s.handlerMemory
	data := b.memory()
	if read := b.received - int64(b.buffered); read <= stream.ReplayCost {
		data += int(read)
	}
	if b.ended || s.err != nil {
		return n + data
	}
	expected := int64(stream.ReplayCost + initialWindow)
	switch {
	case s.request.IsDuplex():
		expected = 0
	case s.request.ContentLength >= 0:
		expected = min(expected, s.request.ContentLength)
	}
	return n + stream.OpenBodyCost + max(data, int(expected)+b.windowGrowth)
}

// updateMemory brings the stream's charge up to date.
func (s *Stream) updateMemory() {
	switch {
	case s.done:
		s.setMemory(0)
	case s.started:
		s.setMemory(s.runningCost())
	default:
		s.setMemory(stream.QueuedCost + s.headerSize + s.body.memory())
	}
}

func (s *Stream) setMemory(n int) {
	c, total := s.c, &s.c.queuedMemory
	if s.started {
		total = &c.runningMemory
	}
	before := max(*total, stream.ConnAllowance)
	*total, s.memory = *total+n-s.memory, n
	switch change := max(*total, stream.ConnAllowance) - before; {
	case change == 0:
	case s.started:
		c.account.AddRunning(change)
	default:
		c.account.AddQueued(change)
	}
}

// SetHandlerMemory charges the stream for n bytes that its handler uses beyond the usual.
func (s *Stream) SetHandlerMemory(n int) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.handlerMemory = n
	s.updateMemory()
}

// canAfford reports whether there is memory to start s. One upload and one other request of each
// connection need none, so that it makes progress whatever other connections do.
func (c *Conn) canAfford(s *Stream) bool {
	running, q := c.runningUploads, stream.QuotaUpload
	if s.body.ended {
		running, q = c.runningHandlers-c.runningUploads, stream.QuotaRequest
	}
	if running == 0 {
		return true
	}
	cost := s.runningCost()
	return c.runningMemory+cost <= stream.ConnAllowance || c.account.Allows(cost, q)
}

// startStreams starts handlers for queued streams, within the budget and the stream limit. Handlers
// of reset streams count toward both, so resets gain a client no extra concurrency (Rapid Reset,
// CVE-2023-44487), while a client that merely cancels requests has none rejected.
func (c *Conn) startStreams() {
	waiting := false
	c.queuedStreams = slices.DeleteFunc(c.queuedStreams, func(s *Stream) bool {
		switch {
		case c.runningHandlers >= c.maxStreams:
		case c.canAfford(s):
			c.startStream(s)
		default:
			waiting = true
			if !s.delayed {
				s.delayed = true
				c.account.CountDelay()
			}
		}
		return s.started
	})
	if waiting {
		c.awaitMemory()
	} else {
		c.waitingSince = time.Time{}
	}
	c.adjustThrottle(waiting)
}

func (c *Conn) startStream(s *Stream) {
	s.setMemory(0)
	s.started, s.isUpload = true, !s.body.ended
	s.updateMemory()
	if s.isUpload {
		c.runningUploads++
		s.updateRecvWindow(false)
	}
	c.runningHandlers++
	c.waitingSince = time.Time{}
	c.goroutines.Add(1)
	c.server.workers.start(s)
}

// awaitMemory schedules another attempt to start the queued streams. It refuses them, largest
// first, if none has started for too long, or while they hold too much data. A client may repeat
// a refused request.
func (c *Conn) awaitMemory() {
	now := time.Now()
	if c.waitingSince.IsZero() {
		c.waitingSince = now
	}
	expired := now.Sub(c.waitingSince) >= c.handler.Limits().StallTimeout
	for len(c.queuedStreams) > 0 &&
		(expired || (c.queuedMemory > stream.ConnAllowance && c.account.QueueIsFull())) {
		largest := slices.MaxFunc(c.queuedStreams, func(a, b *Stream) int { return cmp.Compare(a.memory, b.memory) })
		largest.reset(refusedStream, errReset)
	}
	if expired {
		c.waitingSince = time.Time{}
	}
	c.scheduleTimeoutCheck(now.Add(admissionInterval))
}
