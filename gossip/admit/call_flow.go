package admit

import (
	"time"

	"backhand/gossip/node"
)

// An API that hangs and a chat that falls silent look alike: many calls of a path that was quick get
// no response. They differ in how many calls are open and arrive, compared with the time before.
// Each client of a chat has one poll open at all times, so their number does not jump. And it sends
// the next one only when that has ended, so far fewer arrive, or they come in waves.

// callFlow follows the calls of a path, whether they pass for work or for polls.
type callFlow struct {
	open, ended int     // open includes the queued calls
	usualOpen   float64 // at the origin, beside the recent timely responses
	usualGap    float64 // the recent mean of the seconds between those
	timely      float64 // how many that mean has
	arrivals    int     // since timelyAt
	repeatShare float64 // of the recent arrivals, those right after a response; see recordRepeat
	wasLate     bool    // the last response was late, and its call had begun in a backlog

	timelyAt, arrivedAt time.Duration
	silentSince         time.Duration // the last response, or the end of the last pause in the arrivals
}

// minTimelyCalls is how many timely responses show the usual flow of a path.
const minTimelyCalls = 16

// minSilence is how long calls must keep arriving without a response for their path to hang.
const minSilence = 30 * time.Second

func (p *pathTime) isQuickWork() bool {
	return p.calls.timely >= minTimelyCalls && p.seconds <= maxWorkSeconds
}

// hangs reports whether the path was quick work, and has stopped responding.
func (p *pathTime) hangs(now time.Duration) bool {
	const (
		minGrowth = 3   // of the open calls
		minRate   = 0.5 // of the arrivals, relative to the usual responses
	)
	c := &p.calls
	return p.isQuickWork() && now-c.silentSince >= minSilence &&
		float64(c.open) >= minGrowth*c.usualOpen && float64(c.arrivals)*c.usualGap >= minRate*(now-c.timelyAt).Seconds()
}

// countCall adds a request to the flow of its path, if its time is known.
func (m *Meter) countCall(r *Metered, job *Job) {
	const minPauseSeconds, minPauseGaps = 5, 12 // random arrivals almost never leave such a gap
	if job.Page || job.File || (job.Stream && !job.Poll) {
		return
	}
	r.callPath = m.paths.known(job.Class)
	if r.callPath != nil {
		c := &r.callPath.calls
		r.earlierCalls = c.ended + c.open
		c.recordRepeat(m.updatedAt)
		c.open++
		c.arrivals++
		isPause := (m.updatedAt - c.arrivedAt).Seconds() > max(minPauseSeconds, minPauseGaps*c.usualGap)
		if isPause && c.arrivedAt-c.silentSince < minSilence { // later, fronts may be avoiding the member
			c.silentSince = m.updatedAt
		}
		c.arrivedAt = m.updatedAt
	}
}

// endCall follows the end of a request that countCall has added.
func (m *Meter) endCall(r *Metered, result node.Result, wasSent bool) {
	const openMemory, gapMemory = 4, 64 // responses
	p, now := r.callPath, m.updatedAt
	c, took := &p.calls, (now - r.startedAt).Seconds()
	c.open--
	isTimely := took <= lateTypicalTimes*p.seconds
	atOrigin := min(c.open, m.inFlight-m.queue.Len()-m.polls.queued)
	overtaken := min(r.earlierCalls-c.ended, atOrigin)
	c.ended++
	if !wasSent || result == node.GaveUp || (result == node.Failed && !isTimely) {
		return
	}
	c.silentSince, c.wasLate = now, !isTimely && r.concurrency > minLimit
	if isTimely && result == node.Completed {
		c.usualOpen += (float64(atOrigin+1) - c.usualOpen) / openMemory
		if c.timelyAt != 0 {
			c.timely = min(c.timely+1, gapMemory)
			c.usualGap += ((now - c.timelyAt).Seconds() - c.usualGap) / c.timely
		}
		c.timelyAt, c.arrivals = now, 0
		if r.isBesidePolls && p.isOf(m.polls.stalledBy) { // such a call cannot end the stall as a page
			m.polls.unanswered = 0
		}
		m.assignPlacesToOvertaken(p, took, overtaken, atOrigin)
	}
	m.releaseHungPath(p)
}
