package rate

import (
	"context"
	"time"
)

const (
	// Notes are at least minNoteSpacing apart, and datagramSpacing for each unicast copy. That is a
	// fifth of the notes that gossip accepts from a node.
	minNoteSpacing  = 10 * time.Millisecond
	datagramSpacing = 2 * time.Millisecond

	// A report is repeated in case it is lost, and renewed while the client keeps being refused.
	numRepeats    = 3
	repeatSpacing = 50 * time.Millisecond
	renewSpacing  = time.Second

	sweepInterval = time.Second
)

// Peers connects a Cluster to the other agents.
type Peers interface {
	// SendingKey returns the number of the key for new notes.
	SendingKey() uint8
	// Secret returns the secret of a key, or nil if the key is unknown or keys are not enforced.
	Secret(key uint8) []byte
	// Send sends a note to all agents, and returns the number of datagrams that it took.
	Send(note []byte) (datagrams int)
}

// priority selects the queue of a record that waits to be reported. The lowest is served first.
type priority uint8

const (
	limitedClient priority = iota
	significantClient
	repeatedReport
	singleRequest
	numPriorities
)

// queue is a first-in, first-out list of records.
type queue struct{ first, last *record }

type queueLinks struct {
	queue      *queue // nil if the record is in none
	prev, next *record
}

// enqueue moves r to the end of a queue, unless it is already in that queue.
func (c *Cluster) enqueue(r *record, p priority) {
	q := &c.queues[p]
	if r.queue == q {
		return
	}
	c.dequeue(r)
	r.queue, r.prev = q, q.last
	if q.last == nil {
		q.first = r
		c.wakeSender()
	} else {
		q.last.next = r
	}
	q.last = r
}

func (c *Cluster) dequeue(r *record) {
	if r.queue == nil {
		return
	}
	if r.prev == nil {
		r.queue.first = r.next
	} else {
		r.prev.next = r.next
	}
	if r.next == nil {
		r.queue.last = r.prev
	} else {
		r.next.prev = r.prev
	}
	r.queueLinks = queueLinks{}
}

func (c *Cluster) wakeSender() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// schedule queues a record whose count has changed.
func (c *Cluster) schedule(r *record) {
	r.repeats = numRepeats
	switch {
	case r.wasRefused:
		c.enqueue(r, limitedClient)
	case r.isSingle:
		c.enqueue(r, singleRequest)
	default:
		c.enqueue(r, significantClient)
	}
}

// noteRefusal raises a client's priority, and renews its report for agents that have missed it.
func (c *Cluster) noteRefusal(r *record, at time.Duration) {
	isFirst := !r.wasRefused
	r.wasRefused = true
	switch {
	case r.total.count == 0:
	case isFirst:
		c.schedule(r)
	case r.queue == nil && at-r.sentAt >= renewSpacing:
		c.enqueue(r, repeatedReport)
	}
}

// takeReports removes the most urgent reports from the queues. It also returns the current time,
// and how long the caller may wait before the next call unless it is woken.
func (c *Cluster) takeReports(now func() time.Time) (list []report, at, idle time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, idle = c.table.elapsed(now()), sweepInterval // under the lock, so that no request is later
	size := maxHeaderSize
	for p := range numPriorities {
		for q := &c.queues[p]; q.first != nil; {
			r := q.first
			if size+maxReportSize > MaxNote {
				return list, at, 0
			}
			if wait := r.sentAt + repeatSpacing - at; p == repeatedReport && wait > 0 {
				idle = wait
				break
			}
			list = append(list, report{r.id, r.total, r.recent})
			size += list[len(list)-1].encodedSize(at)
			c.dequeue(r)
			r.sentAt = at
			if r.repeats > 0 && (!r.isSingle || q.first == nil) { // not in a flood
				r.repeats--
				c.enqueue(r, repeatedReport)
			}
		}
	}
	return list, at, idle
}

// sweep removes expired records, and reports whether any are left.
func (c *Cluster) sweep(at time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeExpired(at)
	return len(c.records) > 0
}

// Run sends reports and removes expired records until ctx is done. Without records it only waits.
func (c *Cluster) Run(ctx context.Context, peers Peers, now func() time.Time) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for nextSweep := time.Duration(0); ctx.Err() == nil; {
		list, at, idle := c.takeReports(now)
		wake := c.wake
		if len(list) > 0 {
			idle, wake = max(minNoteSpacing, time.Duration(c.send(peers, list, at))*datagramSpacing), nil
		}
		timer.Reset(idle)
		if at >= nextSweep {
			nextSweep = at + sweepInterval
			if !c.sweep(at) && wake != nil {
				timer.Stop()
			}
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-timer.C:
		}
	}
}

func (c *Cluster) send(peers Peers, list []report, at time.Duration) (datagrams int) {
	key := peers.SendingKey()
	block := newIDCipher(peers.Secret(key))
	if block == nil {
		return 0
	}
	return peers.Send(note{c.instance, at, list}.encode(key, block))
}
