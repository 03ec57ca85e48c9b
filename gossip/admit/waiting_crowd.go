package admit

import "time"

// A crowd that joins a chat looks like a flood at first, and a limit would then queue the polls of
// those who talk behind those who only listen. But a flood goes on, and a busy origin keeps
// responding. So if the calls of one path are all that is open, and for a while none arrives or
// ends, they get idle places. Its clients must have behaved like those of a chat before.

// recordRepeat adds an arrival at the usual concurrency. A client that polls sends its next call
// right after a response. Of calls that arrive at random, only two in five come as soon.
func (c *callFlow) recordRepeat(now time.Duration) {
	const memory = 32 // arrivals
	if float64(c.open) > 2*c.usualOpen {
		return
	}
	c.repeatShare -= c.repeatShare / memory
	if (now - c.silentSince).Seconds() <= c.usualGap/2 {
		c.repeatShare += 1.0 / memory
	}
}

// isWaitingCrowd reports whether the open calls of the path have stood still like that. A late
// response before it suggests that they are costly work instead.
func (p *pathTime) isWaitingCrowd(now time.Duration) bool {
	const minSeconds, minGaps, minRepeatShare = 2, 6, 0.6
	c := &p.calls
	stillFor := now - max(c.arrivedAt, c.silentSince)
	mayBePolls := !p.hasPages && p.isQuickWork() && c.repeatShare >= minRepeatShare
	return mayBePolls && !c.wasLate && stillFor.Seconds() >= max(minSeconds, minGaps*c.usualGap)
}

// reviewWaitingCrowd gives such calls their places, and ends what they have caused.
func (m *Meter) reviewWaitingCrowd() {
	p, l, now := m.busiest, &m.limiter, m.updatedAt
	counted := m.working() + m.queue.Len()
	if counted <= minLimit || p == nil || !p.isWaitingCrowd(now) {
		return
	}
	areAlone := counted <= p.inFlight-p.idlePlaces.busy
	if !areAlone || (l.limit > 0 && l.hasHeld) {
		return
	}
	p.idlePlaces.lend(p.calls.open, now)
	if l.limit > 0 {
		l.suspend(now, counted)
		m.chat = chatTrial{}
		m.admitQueued()
	}
	if p.isOf(m.polls.closedBy) {
		m.dismissStallOf(m.polls.closedBy)
	}
}
