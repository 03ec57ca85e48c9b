package socket

import (
	"errors"
	"sync"
	"syscall"
	"time"
)

// pendingRequest is the data that RoundTrip sends. In a batch, mu guards all but stage.
type pendingRequest struct {
	mu           sync.Mutex
	generation   uint32 // batch entries with another generation are stale
	stage        requestStage
	requireQuiet bool             // do not write if the peer has sent anything or closed
	unsent       *Buffer          // nil once everything is written
	err          error            // the write error
	writeFunc    func(fd uintptr) // writeNonblocking, bound once to avoid allocation
}

type requestStage uint8

const (
	stageIdle requestStage = iota
	stageToQueue
	stageQueued
)

// ErrStaleConn means that nothing was written, because the peer closed or sent unsolicited data.
var ErrStaleConn = errors.New("the connection cannot be reused")

// RoundTripDetectsStale reports whether RoundTrip can detect a stale connection without a Peek.
func (s *Stream) RoundTripDetectsStale() bool { return s.raw != nil && s.readBuf == nil }

// RoundTrip writes the request in b, releases b, and waits for response bytes, which it appends to
// Data. If quiet is set, which requires RoundTripDetectsStale, it may return [ErrStaleConn] without
// writing. idle is the write timeout per 64 KiB. The read deadline may fire early, as with
// SetLazyReadDeadline.
func (s *Stream) RoundTrip(b *Buffer, quiet bool, idle time.Duration) error {
	req := &s.request
	req.unsent = b
	req.requireQuiet = quiet
	req.err = nil
	if s.raw == nil {
		return s.roundTripUnbatched(idle)
	}
	if req.writeFunc == nil {
		req.writeFunc = req.writeNonblocking
	}
	req.stage = stageToQueue
	err := s.Fill()
	req.leaveBatch()
	if req.unsent != nil {
		return s.roundTripUnbatched(idle)
	}
	return err
}

// enqueueRequest queues the write from inside the read callback. RawConn is prepared to wait by
// then, so the response cannot be missed, and the usual first read that fails with EAGAIN is saved.
func (s *Stream) enqueueRequest(fd uintptr) {
	s.request.stage = stageQueued
	batchers[fd%uintptr(len(batchers))].add(batchEntry{s, s.request.generation}, fd)
}

// leaveBatch takes the request back from its batch, whether or not it was sent.
func (req *pendingRequest) leaveBatch() {
	if req.stage == stageQueued {
		req.mu.Lock()
		req.generation++
		req.mu.Unlock()
	}
	req.stage = stageIdle
}

// sendQueued writes the request on the batch sender's goroutine, and never blocks. If the write is
// incomplete, it wakes the request's own goroutine to finish.
func (s *Stream) sendQueued(generation uint32, isQuiet bool) {
	req := &s.request
	req.mu.Lock()
	defer req.mu.Unlock()
	if req.generation != generation {
		return
	}
	if isQuiet || !req.requireQuiet {
		_ = s.raw.Control(req.writeFunc) // fails once closed, so a reused fd is safe
	}
	if req.unsent != nil {
		_ = s.nc.SetReadDeadline(LongAgo)
	}
}

func (req *pendingRequest) writeNonblocking(fd uintptr) {
	n, err := send(fd, req.unsent.Data(), 0)
	switch {
	case n == req.unsent.Len():
		req.unsent.Release() // hold no memory while waiting for the response
		req.unsent = nil
	case n > 0:
		req.unsent.Take(n)
		req.requireQuiet = false // from now on, incoming data is a response
	case err != syscall.EAGAIN:
		req.err = err
	}
}

// roundTripUnbatched sends what no batch has sent, and then waits for the response.
//
//go:noinline
func (s *Stream) roundTripUnbatched(idle time.Duration) error {
	req := &s.request
	rest := req.unsent
	req.unsent = nil
	var err error
	switch {
	case req.err != nil:
		err = s.syscallError("write", req.err)
	case req.requireQuiet && newPeeker(s.raw).peek() != PeekEmpty:
		err = ErrStaleConn
	default:
		err = s.Write(idle, rest.Data())
	}
	rest.Release()
	if err != nil {
		return err
	}
	return s.Fill()
}
