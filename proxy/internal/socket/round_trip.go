package socket

import (
	"errors"
	"sync"
	"syscall"
	"time"
)

// pendingRequest is what Ask has to send. While that waits in a batch, all but the stage is guarded by mu.
type pendingRequest struct {
	mu           sync.Mutex
	generation   uint32 // under which it waits; any other that a batch has is void
	stage        requestStage
	requireQuiet bool             // nothing is to be written if the other end has sent anything, or closed
	unsent       *Buffer          // nil: all was written
	err          error            // of writing
	writeFunc    func(fd uintptr) // writeReady, bound once
}

// requestStage is how far who asks has come.
type requestStage uint8

const (
	stageIdle requestStage = iota
	stageToQueue
	stageQueued
)

// ErrNotQuiet says that nothing was written, since the other end has closed the connection, or sent what nobody asked for.
var ErrNotQuiet = errors.New("the connection cannot be reused")

// AskLooks reports whether Ask can find out by itself that the other end is not quiet, which costs less than Look.
func (s *Stream) AskLooks() bool { return s.raw != nil && s.readBuf == nil }

// Ask writes what is in b, which it gives back, and waits for what comes then, which is appended to Data. If quiet is set, which
// AskLooks must allow, it may return ErrNotQuiet instead. idle is how long the other end may take for each 64 KiB that it does not
// take at once. The deadline for reading may come too early, as that of ReadBy.
func (s *Stream) Ask(b *Buffer, quiet bool, idle time.Duration) error {
	req := &s.request
	req.unsent, req.requireQuiet, req.err = b, quiet, nil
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

// enqueueRequest has the request written from inside the callback for reading, which saves a system call: RawConn has made ready to
// wait by then, so the answer cannot be missed, and need not be looked for in vain first.
func (s *Stream) enqueueRequest(fd uintptr) {
	s.request.stage = stageQueued
	batcher.add(batchEntry{s, s.request.generation}, fd)
}

// leaveBatch makes the question its asker's again, be it sent or not.
func (req *pendingRequest) leaveBatch() {
	if req.stage == stageQueued {
		req.mu.Lock()
		req.generation++
		req.mu.Unlock()
	}
	req.stage = stageIdle
}

// sendQueued is called by whoever sends the batch, who waits for nobody: where not all goes well, the asker is woken and sees to it.
func (s *Stream) sendQueued(generation uint32, isQuiet bool) {
	req := &s.request
	req.mu.Lock()
	defer req.mu.Unlock()
	if req.generation != generation {
		return
	}
	if isQuiet || !req.requireQuiet {
		_ = s.raw.Control(req.writeFunc) // which refuses if the socket was closed: its number may be another one's by now
	}
	if req.unsent != nil {
		_ = s.nc.SetReadDeadline(LongAgo)
	}
}

func (req *pendingRequest) writeNonblocking(fd uintptr) {
	n, err := send(fd, req.unsent.Data())
	switch {
	case n == req.unsent.Len():
		req.unsent.Release() // no memory is held while the other end thinks
		req.unsent = nil
	case n > 0:
		req.unsent.Take(n)
		req.requireQuiet = false // what comes now is an answer
	case err != syscall.EAGAIN:
		req.err = err
	}
}

// roundTripUnbatched is Ask for what no batch has sent.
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
	case req.requireQuiet && newPeeker(s.raw).peek() != SeenNothing:
		err = ErrNotQuiet
	default:
		err = s.Write(idle, rest.Data())
	}
	rest.Release()
	if err != nil {
		return err
	}
	return s.Fill()
}
