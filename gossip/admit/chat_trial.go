package admit

import "time"

// A chat server ends a long poll when another request brings a message. Its polls take longer with
// each user, as pages do at a saturated origin, and a limit below their number stops it altogether.
// Work goes on whether or not further requests arrive, so an experiment tells the two apart.
//
// When a new limit silences the calls, some queued requests are released. If earlier calls end
// right after several releases, and seldom otherwise, the limit ends. Each silence has to be longer
// than the one before, so that workers which finish at regular intervals do not pass for a chat.

const (
	// The silence before the first release is at least minChatPause and minChatGaps response gaps.
	minChatPause, minChatGaps = 500 * time.Millisecond, 2
	// A chat server delivers the first message of a release within maxChatLag, and all of them
	// within maxChatBurst.
	maxChatLag, maxChatBurst = 400 * time.Millisecond, time.Second
	// timelyPerLate is how many further responses within those times excuse a late one.
	timelyPerLate = 8
	// A release scores 1 if it ends a call in time, and a late response -1. These end the trial.
	chatScore, workScore = 3, -2
	// maxFutileReleases ends it too. A release may have had only new polls, and no message.
	maxFutileReleases = 6
	// firstRelease limits the requests of the first release, which a busy origin must work off. It
	// doubles with each release that shows no work.
	firstRelease = 8
)

// chatTrial is the state of that experiment. The zero value means that none is running.
type chatTrial struct {
	score, futile int
	timely        int           // see timelyPerLate
	maxWorking    int           // a release goes beyond this by only one request
	pause         time.Duration // the silence before the next release
	releasedAt    time.Duration // the last release, or the start
	respondedAt   time.Duration // the last response to an earlier call, or releasedAt
	isAwaited     bool          // the last release has had no such response yet
}

func (c *chatTrial) isRunning() bool { return c.pause > 0 }

// startChatTrial is called when the limit has been lowered. Browsers load no chat as a page.
func (m *Meter) startChatTrial() {
	m.chat = chatTrial{}
	if m.limiter.hasHeld || m.busiest == nil || m.busiest.hasPages {
		return
	}
	gap := time.Duration(m.limiter.responseGap * float64(time.Second))
	m.chat = chatTrial{
		maxWorking: m.working() + m.working()/2, pause: max(minChatPause, minChatGaps*gap),
		releasedAt: m.updatedAt, respondedAt: m.updatedAt,
	}
}

// recordWrite lets a write that passes the queue stand for a release, since it may bring a message.
func (c *chatTrial) recordWrite(now time.Duration) {
	if c.isRunning() && now-c.respondedAt > c.pause {
		c.releasedAt, c.respondedAt, c.isAwaited = now, now, true
	}
}

// recordResponse scores the response to r.
func (c *chatTrial) recordResponse(now time.Duration, r *Metered) {
	if !c.isRunning() || r.isPage || r.isFile || (c.isAwaited && r.startedAt >= c.releasedAt) {
		return
	}
	lag := now - c.releasedAt
	switch isLate := now-c.respondedAt > maxChatLag || lag > maxChatBurst; {
	case isLate && c.timely >= timelyPerLate:
		c.timely -= timelyPerLate
	case isLate:
		c.score--
	case c.isAwaited:
		c.score++
		c.maxWorking *= 2
		c.pause += lag + c.pause/4
	default:
		c.timely++
	}
	c.respondedAt, c.isAwaited = now, false
}

// reviewChatTrial starts or ends a trial, or releases requests, if that is due.
func (m *Meter) reviewChatTrial() {
	l, c, now := &m.limiter, &m.chat, m.updatedAt
	switch {
	case l.state == limitLowering && l.since == now:
		m.startChatTrial()
	case !c.isRunning():
	case c.score <= workScore || c.futile == maxFutileReleases || l.hasHeld || l.limit == 0:
		*c = chatTrial{}
	case c.score >= chatScore:
		*c = chatTrial{}
		l.suspend(now, m.working())
	case m.queue.Len() > 0 && now-c.respondedAt > c.pause:
		if c.isAwaited {
			c.futile++
			c.pause += c.pause / 4
		}
		c.releasedAt, c.respondedAt, c.isAwaited = now, now, true
		size := firstRelease << (max(c.score, 0) + c.futile)
		for range min(max(c.maxWorking-m.working(), 1), size, m.queue.Len()) {
			m.admitEntry(m.queue.Next(m.createdAt.Add(now), nil))
		}
	}
}
