package h2

import (
	"time"

	"backhand/proxy/internal/codec/stream"
)

// This file sizes the flow control windows for request bodies.
//
// Stream windows bound the unread data. The connection window reopens as data arrives, so stalled
// streams block no others. It bounds the data in transit, which a throttle cannot stop.

// Window sizes, in bytes.
const (
	initialWindow = 1<<16 - 1 // the protocol's default for streams and connections
	maxConnWindow = 16 << 20

	// A stream's window grows while its body is read, within a total for the connection.
	shortStreamWindow, shortWindowGrowth = 1 << 20, 4 << 20
	// It grows further if the round trip is so long that the window limits the throughput.
	maxStreamWindow, maxWindowGrowth = 8 << 20, 16 << 20

	throttledInitialWindow = 1 << 10 // lets small requests arrive whole
	throttledDuplexWindow  = 16 << 10
	throttleStep           = initialWindow - throttledInitialWindow
)

// minThrottleTime limits the rate of SETTINGS frames.
const minThrottleTime = time.Second

// receiveWindowState is a connection's flow control state for request bodies.
type receiveWindowState struct {
	recvWindow   int           // bytes the client may send on the connection
	windowGrowth int           // sum over the streams
	throttledAt  time.Time     // zero unless new streams get throttledInitialWindow
	openedAt     time.Time     // when the first SETTINGS were queued
	roundTrip    time.Duration // until they were acknowledged; 0 before that
}

// refillConnWindow sends WINDOW_UPDATE for the connection if enough of its window is used. A window
// cannot be taken back from an idle connection, so it is a small part of the free memory.
func (c *Conn) refillConnWindow() {
	size := int(min(max(c.account.Free()/128, initialWindow)+int64(c.windowGrowth), maxConnWindow))
	if n := size - c.recvWindow; n >= size/8 {
		c.growConnWindow(n)
	}
}

func (c *Conn) growConnWindow(n int) {
	c.recvWindow += n
	c.queueUint32Frame(windowUpdateFrame, 0, uint32(n))
}

// throttledBytes returns by how much the initial stream window is reduced. A client may exceed its
// windows by as much, because it may not have seen the SETTINGS yet.
func (c *Conn) throttledBytes() int {
	if c.throttledAt.IsZero() {
		return 0
	}
	return throttleStep
}

// adjustThrottle reduces the initial stream window while memory is short, and restores it later.
// waiting reports whether streams wait for memory.
func (c *Conn) adjustThrottle(waiting bool) {
	short := waiting || (c.runningMemory > stream.ConnAllowance && !c.account.Allows(0, stream.QuotaUpload))
	switch {
	case c.throttledAt.IsZero() && !short:
		return
	case c.throttledAt.IsZero():
		c.throttledAt = time.Now()
		c.shiftStreamWindows(-throttleStep)
	case !short && time.Since(c.throttledAt) >= minThrottleTime:
		c.throttledAt = time.Time{}
		c.shiftStreamWindows(throttleStep)
		return
	}
	c.scheduleTimeoutCheck(time.Now().Add(minThrottleTime))
}

// shiftStreamWindows announces the initial window, which changes the windows of open streams by
// delta too (RFC 9113, section 6.9.2). Running streams get back the part that they may keep.
func (c *Conn) shiftStreamWindows(delta int) {
	c.queueSetting(settingInitialWindowSize, initialWindow-c.throttledBytes())
	for _, open := range c.streams {
		open.stream.body.recvWindow += delta
		open.stream.updateRecvWindow(false)
	}
}

// windowSize returns how much unread data the stream may hold.
func (s *Stream) windowSize() int {
	if s.request.IsDuplex() && s.c.throttledBytes() > 0 {
		return throttledDuplexWindow + s.body.windowGrowth
	}
	return initialWindow + s.body.windowGrowth
}

// updateRecvWindow sends WINDOW_UPDATE if enough of the body was consumed, and reports whether it
// did. With resize it also adapts the window, which limits the throughput per round trip.
func (s *Stream) updateRecvWindow(resize bool) bool {
	b := &s.body
	consumed := s.windowSize() - b.buffered - b.recvWindow
	if !s.started || b.ended || b.discarding || b.err != nil || consumed < s.windowSize()/4 {
		return false
	}
	if resize {
		change := s.chooseWindowChange(consumed)
		s.addWindowGrowth(change)
		consumed += change
		s.c.refillConnWindow()
	}
	s.c.queueUint32Frame(windowUpdateFrame, s.id, uint32(consumed))
	b.recvWindow += consumed
	return true
}

// chooseWindowChange returns by how much to grow the window after the handler has consumed a
// quarter of it or more. If memory is short, the result is negative.
func (s *Stream) chooseWindowChange(consumed int) int {
	b, c := &s.body, s.c
	if !c.account.Allows(0, stream.QuotaKeepWindow) {
		return -min(b.windowGrowth, consumed/2)
	}
	size, now := s.windowSize(), time.Now()
	more := min(3*size, shortStreamWindow-size, (shortWindowGrowth-c.windowGrowth)/4)
	if now.Sub(b.windowUpdatedAt) < c.roundTrip {
		more = max(more, min(size, maxStreamWindow-size, (maxWindowGrowth-c.windowGrowth)/2))
	}
	b.windowUpdatedAt = now
	for more > 0 && !c.account.Allows(more, stream.QuotaGrowWindow) {
		more /= 2
	}
	return max(more, 0)
}

func (s *Stream) addWindowGrowth(n int) {
	s.body.windowGrowth += n
	s.c.windowGrowth += n
	s.updateMemory()
}
