// Package waitqueue holds requests until their farm may have a usable member again.
//
// A queue releases its oldest request after a pause. If that request comes back, the farm is still
// unavailable and the pause starts over. Otherwise the others follow at a rising rate, so that a
// server that has just started does not receive them all at once. The requests that wait for one
// member also leave no faster than they are answered.
package waitqueue

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/message/memory"
)

const (
	// MaxRequests limits the requests in all queues together.
	MaxRequests = 10_000

	probeInterval = 100 * time.Millisecond
	// After n releases in a row, the next one follows in rampTime/(rampStart+n). That releases 100
	// requests in half a second, and 1,000 in little more than one.
	rampTime  = 200 * time.Millisecond
	rampStart = 9
	minPause  = 500 * time.Microsecond

	// Of the requests that have waited for one member, maxUnanswered may be without a response. That
	// keeps three fronts within a listen queue of 100. One that takes longer than answerTime no longer
	// counts, because it may be a long poll.
	maxUnanswered = 32
	answerTime    = time.Second
)

// Key identifies a queue.
type Key struct {
	Route, Farm string
	Member      string // the key of the member that the requests wait for; "" if any will do
}

// Set holds all queues. It is safe for concurrent use.
type Set struct {
	share   *memory.Share
	limit   func() int
	waiting atomic.Int64 // in Ticket.Wait
	closed  chan struct{}
	close   func()

	mu      sync.Mutex
	queues  map[Key]*queue // those with tickets
	tickets int
}

type queue struct {
	waiting  list.List // of *Ticket, in order of arrival
	tickets  int       // including those that are released
	releases int       // since a request last came back
	sent     []*Ticket // released; see maxUnanswered
	since    time.Time
	served   time.Time   // see RecordServed
	timer    *time.Timer // runs releaseOldest while a request is waiting
}

// NewSet returns a set whose requests count toward share. limit can lower MaxRequests.
func NewSet(share *memory.Share, limit func() int) *Set {
	s := &Set{share: share, limit: limit, queues: map[Key]*queue{}, closed: make(chan struct{})}
	s.close = sync.OnceFunc(func() { close(s.closed) })
	return s
}

// Close ends all current and future waits.
func (s *Set) Close() { s.close() }

// Waiting returns the number of waiting requests.
func (s *Set) Waiting() int { return int(s.waiting.Load()) }

// Backlog describes the requests that wait for one farm.
type Backlog struct {
	Requests int
	Since    time.Time
}

// Backlogs returns the backlog of each farm that has one. It counts either the requests that wait
// for a particular member, or the others.
func (s *Set) Backlogs(forMember bool) map[string]Backlog {
	s.mu.Lock()
	defer s.mu.Unlock()
	byFarm := map[string]Backlog{}
	for key, q := range s.queues {
		b := byFarm[key.Farm]
		if n := q.waiting.Len(); n > 0 && (key.Member != "") == forMember {
			if b.Requests == 0 || q.since.Before(b.Since) {
				b.Since = q.since
			}
			b.Requests += n
			byFarm[key.Farm] = b
		}
	}
	return byFarm
}

// Ticket is a request's place in a queue. The request keeps it during its attempts.
type Ticket struct {
	set       *Set
	key       Key
	queue     *queue
	arrival   time.Time // or the end of its backoff
	backoff   Backoff
	size      int64
	hasWaited bool
	sentAt    time.Time // of its release; zero once it has come back or left
	released  chan struct{}
}

// Join returns a ticket for a request that occupies size bytes, or nil if a limit is reached. The
// caller must call Leave.
func (s *Set) Join(key Key, arrival time.Time, size int64) *Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tickets >= min(MaxRequests, s.limit()) || !s.share.Reserve(size) {
		return nil
	}
	q := s.queues[key]
	if q == nil {
		q = &queue{since: time.Now()}
		q.timer = time.AfterFunc(probeInterval, func() { s.releaseOldest(q) })
		s.queues[key] = q
	}
	s.tickets++
	q.tickets++
	return &Ticket{set: s, key: key, queue: q, arrival: arrival, size: size}
}

// Leave gives up the ticket.
func (t *Ticket) Leave() {
	s, q := t.set, t.queue
	s.share.Release(t.size)
	s.mu.Lock()
	defer s.mu.Unlock()
	t.sentAt = time.Time{}
	s.tickets--
	q.tickets--
	if q.tickets == 0 {
		q.timer.Stop()
		delete(s.queues, t.key)
	}
}

// Wait reports whether the request was released before the timeout, the end of ctx or Close.
func (t *Ticket) Wait(ctx context.Context, timeout time.Duration, backoff Backoff) bool {
	s := t.set
	place := t.enqueue(backoff)
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-t.released:
		return true
	case <-timer.C:
	case <-ctx.Done():
	case <-s.closed:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t.queue.waiting.Remove(place) // does nothing if it was just released
	return false
}

// enqueue inserts the ticket in order of arrival.
func (t *Ticket) enqueue(backoff Backoff) *list.Element {
	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	q, cameBack := t.queue, t.hasWaited
	t.hasWaited, t.released = true, make(chan struct{})
	t.backoff, t.sentAt = backoff, time.Time{}
	if !backoff.Until.IsZero() {
		t.arrival = backoff.Until
	}
	if cameBack || q.waiting.Len() == 0 {
		q.releases = 0
		q.timer.Reset(probeInterval)
	}
	// The search starts at the end of the list that is probably nearer.
	if cameBack {
		for e := q.waiting.Front(); e != nil; e = e.Next() {
			if !e.Value.(*Ticket).arrival.Before(t.arrival) {
				return q.waiting.InsertBefore(t, e)
			}
		}
	}
	for e := q.waiting.Back(); e != nil; e = e.Prev() {
		if !e.Value.(*Ticket).arrival.After(t.arrival) {
			return q.waiting.InsertAfter(t, e)
		}
	}
	return q.waiting.PushFront(t)
}

func (s *Set) releaseOldest(q *queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if oldest := q.waiting.Front(); oldest != nil {
		if b := oldest.Value.(*Ticket).backoff; time.Now().Before(b.Until) && !q.served.After(b.Since) {
			q.timer.Reset(probeInterval)
			return
		}
		q.sent = slices.DeleteFunc(q.sent, func(t *Ticket) bool { return time.Since(t.sentAt) >= answerTime })
		if len(q.sent) >= maxUnanswered {
			q.timer.Reset(4 * minPause)
			return
		}
		t := q.waiting.Remove(oldest).(*Ticket)
		if t.key.Member != "" {
			t.sentAt, q.sent = time.Now(), append(q.sent, t)
		}
		close(t.released)
		q.releases++
		q.timer.Reset(max(rampTime/time.Duration(rampStart+q.releases), minPause))
	}
}
