package rate

import (
	"maps"
	"slices"
	"time"
)

const (
	// maxLatency is the least delay between two agents that the estimates allow for.
	maxLatency = 50 * time.Millisecond

	// maxSenders bounds the processes whose notes are accepted. One that has been silent for
	// senderTimeout makes room for another.
	maxSenders    = 256
	senderTimeout = time.Minute

	// clockResetDelay is how long all of a sender's notes must seem late before that is attributed
	// to its clock, which stops while a virtual machine is suspended.
	clockResetDelay = 5 * time.Second
)

// source holds the part of one sender's count that a record has been charged for.
type source struct {
	instance uint64
	total    span          // on the sender's clock
	sentAt   time.Duration // likewise; further requests are later
}

// senderClock converts a sender's times, so that a note that was delayed does not seem new.
type senderClock struct {
	offset    time.Duration // the least difference between arrival and sending
	lateSince time.Duration // 0 if the last note was on time
	heardAt   time.Duration
}

func (s *senderClock) observe(sentAt, at time.Duration) {
	s.heardAt = at
	switch offset := at - sentAt; {
	case offset <= s.offset, s.lateSince > 0 && at-s.lateSince >= clockResetDelay:
		s.offset, s.lateSince = offset, 0
	case offset-s.offset <= maxLatency:
		s.lateSince = 0
	case s.lateSince == 0:
		s.lateSince = at
	}
}

// Receive applies a note from another agent. It ignores a note whose key is not enforced here, and
// the reports for limiters that this agent does not have.
func (c *Cluster) Receive(b []byte, peers Peers, now time.Time) error {
	limiters := c.limiters.Load()
	if limiters == nil {
		return nil
	}
	if len(b) == 0 {
		return errMalformedNote
	}
	block := newIDCipher(peers.Secret(b[0]))
	if block == nil {
		return nil
	}
	n, err := parseNote(b[1:], block)
	if err != nil || n.instance == c.instance {
		return err
	}
	at := c.table.elapsed(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	clock := c.findClock(&n, at)
	if clock == nil {
		c.overflows.Add(1)
		return nil
	}
	clock.observe(n.sentAt, at)
	for _, rep := range n.reports {
		if l := (*limiters)[uint32(rep.id[0]>>32)]; l != nil {
			if r := c.trackReport(l, rep, at); r != nil {
				c.applyReport(r, &n, rep, clock.offset-maxLatency, at)
			}
		}
	}
	return nil
}

// findClock returns the clock of a note's sender, or nil if there are too many senders.
func (c *Cluster) findClock(n *note, at time.Duration) *senderClock {
	if c.senders[n.instance] == nil {
		if len(c.senders) == maxSenders {
			maps.DeleteFunc(c.senders, func(_ uint64, s *senderClock) bool { return at-s.heardAt > senderTimeout })
		}
		if len(c.senders) < maxSenders {
			c.senders[n.instance] = &senderClock{offset: at - n.sentAt}
		}
	}
	return c.senders[n.instance]
}

// trackReport returns the record for a report's client, or nil if there is no room for it.
func (c *Cluster) trackReport(l *Limiter, rep report, at time.Duration) *record {
	if r := c.records[rep.id]; r != nil {
		return r
	}
	paidUntil := l.localPaidUntil(rep.id)
	if rep.total.count <= 1 && !l.isReturning(paidUntil, at) && !c.hasRoom(singleQuarters) {
		return nil
	}
	if !c.hasRoom(limitedQuarters) {
		c.overflows.Add(1)
		return nil
	}
	r := c.addRecord(l, rep.id, paidUntil, at)
	if r.total.count > 0 {
		c.schedule(r)
	}
	return r
}

// applyReport charges the requests that are new in a report. offset converts the sender's times.
func (c *Cluster) applyReport(r *record, n *note, rep report, offset, at time.Duration) {
	i := slices.IndexFunc(r.sources, func(s source) bool { return s.instance == n.instance })
	if i < 0 {
		if !c.hasRoom(limitedQuarters) && len(r.sources) > 0 {
			c.overflows.Add(1)
			return
		}
		known := span{start: rep.total.start}
		if rep.total.start+offset < c.restoredAt && c.restoredUntil(r.limiter, r.id) > 0 {
			known = rep.total // the previous process has charged them
		}
		i, r.sources = len(r.sources), append(r.sources, source{n.instance, known, known.start})
		c.size += sourceSize
	}
	s := &r.sources[i]
	if rep.total.start > s.total.start {
		s.total, s.sentAt = span{start: rep.total.start}, rep.total.start
	}
	if rep.total.start < s.total.start || rep.total.count < s.total.count {
		return // it was overtaken
	}
	added := rep.total.count - s.total.count
	recent := min(added, rep.recent.count)
	r.estimate.charge(r.limiter, span{s.sentAt + offset, added - recent}, at)
	r.estimate.charge(r.limiter, span{max(s.sentAt, rep.recent.start) + offset, recent}, at)
	s.total, s.sentAt = rep.total, max(s.sentAt, n.sentAt)
}
