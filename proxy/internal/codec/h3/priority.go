package h3

import (
	"slices"
	"sync"

	"github.com/quic-go/quic-go"

	"backhand/proxy/internal/codec/stream"
)

// topUrgency is the urgency that no other precedes (RFC 9218).
const topUrgency = 0

// scheduler orders the responses of a connection by their urgency. Equal ones take turns.
//
// quic-go skips a stream whose window is closed, but otherwise follows urgencies strictly, so an
// endless response would starve less urgent ones. The scheduler therefore promotes a write that has
// been overtaken by enough data. Between writes a stream has topUrgency, because quic-go may still
// hold the last packet of a write that has returned.
type scheduler struct {
	mu        sync.Mutex
	streams   map[quic.StreamID]*Stream
	nextID    quic.StreamID           // above those of all streams so far
	early     map[quic.StreamID]uint8 // updates that arrived before their streams
	writers   []*Stream               // in a write, oldest first
	overtaken int                     // bytes sent ahead of other writes since the last promotion
	sent      [8]int64                // bytes, by the urgency of their write
}

// priorityState is the scheduler's state for a stream. scheduler.mu guards it.
type priorityState struct {
	updatedUrgency uint8 // replaces the request's if isUpdated
	isUpdated      bool
	writeUrgency   uint8 // as set in quic-go
	writeSize      int
}

func (q *scheduler) add(s *Stream) {
	q.mu.Lock()
	defer q.mu.Unlock()
	id := s.quic.StreamID()
	q.streams[id], q.nextID = s, id+1
	s.updatedUrgency, s.isUpdated = q.early[id]
	delete(q.early, id)
}

func (q *scheduler) remove(s *Stream) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.streams, s.quic.StreamID())
}

// update applies a PRIORITY_UPDATE. A write in progress can only become more urgent, because each
// change leaves an entry in quic-go's queues.
func (q *scheduler) update(id quic.StreamID, urgency uint8) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s := q.streams[id]; s != nil {
		s.updatedUrgency, s.isUpdated = urgency, true
		s.setWriteUrgency(min(s.writeUrgency, urgency))
	} else if id >= q.nextID && len(q.early) < stream.DefaultMaxStreams {
		q.early[id] = urgency
	}
}

func (s *Stream) setWriteUrgency(urgency uint8) {
	s.writeUrgency = urgency
	s.quic.SetPriority(int8(urgency), true)
}

func (q *scheduler) beginWrite(s *Stream, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writers, s.writeSize = append(q.writers, s), size
	if s.isUpdated {
		s.setWriteUrgency(s.updatedUrgency)
	} else {
		s.setWriteUrgency(s.request.Urgency)
	}
}

func (q *scheduler) endWrite(s *Stream) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writers = slices.DeleteFunc(q.writers, func(w *Stream) bool { return w == s })
	s.setWriteUrgency(topUrgency)
}

// recordSent counts n bytes of a write, and promotes the oldest less urgent writes that are due.
func (q *scheduler) recordSent(s *Stream, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sent[s.writeUrgency] += int64(n)
	for _, w := range q.writers {
		if w.writeUrgency <= s.writeUrgency {
			continue
		}
		q.overtaken, n = q.overtaken+n, 0
		due := stream.FairTurnInterval * w.writeSize
		if q.overtaken < due {
			return
		}
		q.overtaken -= due
		w.setWriteUrgency(topUrgency)
	}
}

// bytesSent returns how much the connection has sent in all, and in writes that are more urgent
// than the current write of s.
func (q *scheduler) bytesSent(s *Stream) (total, ahead int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for urgency, n := range q.sent {
		total += n
		if urgency < int(s.writeUrgency) {
			ahead += n
		}
	}
	return total, ahead
}
