package socket

import (
	"errors"
	"sync"
	"syscall"
	"time"
)

// question is what Ask has to send. While that waits in a batch, all but the stage is guarded by mu.
type question struct {
	mu     sync.Mutex
	ticket uint32 // under which it waits; any other that a batch has is void
	stage  stage
	quiet  bool             // nothing is to be written if the other end has sent anything, or closed
	unsent *Buffer          // nil: all was written
	err    error            // of writing
	write  func(fd uintptr) // writeReady, bound once
}

// stage is how far who asks has come.
type stage uint8

const (
	notAsking stage = iota
	toBeQueued
	queued
)

// ErrNotQuiet says that nothing was written, since the other end has closed the connection, or sent what nobody asked for.
var ErrNotQuiet = errors.New("the connection cannot be reused")

// AskLooks reports whether Ask can find out by itself that the other end is not quiet, which costs less than Look.
func (s *Stream) AskLooks() bool { return s.raw != nil && s.in == nil }

// Ask writes what is in b, which it gives back, and waits for what comes then, which is appended to Data. If quiet is set, which
// AskLooks must allow, it may return ErrNotQuiet instead. idle is how long the other end may take for each 64 KiB that it does not
// take at once. The deadline for reading may come too early, as that of ReadBy.
func (s *Stream) Ask(b *Buffer, quiet bool, idle time.Duration) error {
	q := &s.question
	q.unsent, q.quiet, q.err = b, quiet, nil
	if s.raw == nil {
		return s.askAlone(idle)
	}
	if q.write == nil {
		q.write = q.writeReady
	}
	q.stage = toBeQueued
	err := s.Fill()
	q.withdraw()
	if q.unsent != nil {
		return s.askAlone(idle)
	}
	return err
}

// sendBeforeWaiting has the request written from inside the callback for reading, which saves a system call: RawConn has made ready to
// wait by then, so the answer cannot be missed, and need not be looked for in vain first.
func (s *Stream) sendBeforeWaiting(fd uintptr) {
	s.question.stage = queued
	outbox.add(entry{s, s.question.ticket}, fd)
}

// withdraw makes the question its asker's again, be it sent or not.
func (q *question) withdraw() {
	if q.stage == queued {
		q.mu.Lock()
		q.ticket++
		q.mu.Unlock()
	}
	q.stage = notAsking
}

// sendQueued is called by whoever sends the batch, who waits for nobody: where not all goes well, the asker is woken and sees to it.
func (s *Stream) sendQueued(ticket uint32, isQuiet bool) {
	q := &s.question
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ticket != ticket {
		return
	}
	if isQuiet || !q.quiet {
		_ = s.raw.Control(q.write) // which refuses if the socket was closed: its number may be another one's by now
	}
	if q.unsent != nil {
		_ = s.nc.SetReadDeadline(LongAgo)
	}
}

func (q *question) writeReady(fd uintptr) {
	n, err := send(fd, q.unsent.Data())
	switch {
	case n == q.unsent.Len():
		q.unsent.Release() // no memory is held while the other end thinks
		q.unsent = nil
	case n > 0:
		q.unsent.Take(n)
		q.quiet = false // what comes now is an answer
	case err != syscall.EAGAIN:
		q.err = err
	}
}

// askAlone is Ask for what no batch has sent.
//
//go:noinline
func (s *Stream) askAlone(idle time.Duration) error {
	q := &s.question
	rest := q.unsent
	q.unsent = nil
	var err error
	switch {
	case q.err != nil:
		err = s.systemError("write", q.err)
	case q.quiet && newPeeker(s.raw).look() != SeenNothing:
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
