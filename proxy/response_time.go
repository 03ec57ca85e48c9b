package proxy

import "time"

// minUnansweredWait is how long an attempt without a response must have waited to count in the
// member's latency. A member that hangs then looks slow, and one that fails at once does not look
// fast.
const minUnansweredWait = time.Second

// recordWait adds an attempt that has ended to the member's latency percentiles. It leaves out
// streams and large or unfinished uploads, whose timing depends on events or on the client.
// Requests that came over a hop count too, so that a host without clients knows its own latency.
func (at *attempt) recordWait() {
	if at.member == nil || at.isStream || !at.x.body.inMemory() {
		return
	}
	if !at.respondedAt.IsZero() {
		at.member.Live.RecordWait(at.respondedAt.Sub(at.start))
	} else if waited := at.x.now.Sub(at.start); waited >= minUnansweredWait {
		at.member.Live.RecordWait(waited)
	}
}
