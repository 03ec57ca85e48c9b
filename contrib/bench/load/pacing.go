package load

import (
	"math/rand/v2"
	"time"
)

// closedLoop sends each connection's next request as soon as its previous response is complete.
type closedLoop struct {
	g       *generator
	pending []*conn // new or failed connections to start in the next sendDue
}

const maxErrors = 10_000 // a closed loop stops retrying after this many

func newClosedLoop(g *generator) *closedLoop {
	l := &closedLoop{g: g}
	for i := range g.conns {
		l.pending = append(l.pending, &g.conns[i])
	}
	return l
}

func (l *closedLoop) sendDue(now int64) (time.Duration, bool) {
	if now >= l.g.end {
		return 0, false
	}
	if len(l.pending) > 0 && l.g.result.Errors < maxErrors {
		all := l.pending
		l.pending = nil
		for _, c := range all {
			l.g.startRequest(c, l.g.now())
		}
	}
	if len(l.pending) > 0 && l.g.result.Errors < maxErrors {
		return 0, true
	}
	return time.Duration(l.g.end - now), true
}

func (l *closedLoop) onResponse(c *conn, now int64) {
	if now < l.g.end {
		l.g.startRequest(c, now)
	}
}

func (l *closedLoop) onFailure(c *conn) { l.pending = append(l.pending, c) }

// openLoop sends requests on a schedule, and queues them while no connection is free.
type openLoop struct {
	g         *generator
	schedule  schedule
	due       []int64 // due times of queued requests, oldest first
	freeConns []*conn // longest idle first
}

// drainTimeout is how long an open loop waits for outstanding responses after its end.
const drainTimeout = 2 * time.Second

func newOpenLoop(g *generator) *openLoop {
	l := &openLoop{g: g, schedule: newSchedule(g.spec.Rate, g.end)}
	for i := range g.conns {
		l.freeConns = append(l.freeConns, &g.conns[i])
	}
	return l
}

func (l *openLoop) sendDue(now int64) (time.Duration, bool) {
	l.due = l.schedule.appendDue(now, l.due)
	for len(l.due) > 0 && len(l.freeConns) > 0 {
		c, start := l.freeConns[0], l.due[0]
		l.freeConns, l.due = l.freeConns[1:], l.due[1:]
		l.g.startRequest(c, start)
	}
	if now >= l.g.end && ((len(l.due) == 0 && len(l.freeConns) == len(l.g.conns)) || now > l.g.end+int64(drainTimeout)) {
		l.g.result.Unsent = len(l.due)
		return 0, false
	}
	if next, ok := l.schedule.next(); ok {
		return time.Duration(next - l.g.now()), true
	}
	return maxPollTimeout, true
}

func (l *openLoop) onResponse(c *conn, _ int64) { l.freeConns = append(l.freeConns, c) }

func (l *openLoop) onFailure(c *conn) { l.freeConns = append(l.freeConns, c) }

// schedule is a Poisson process with a fixed seed, so that all proxies get the same load.
type schedule struct {
	meanInterval float64 // nanoseconds
	nextDue      float64
	end          float64
	rnd          *rand.Rand
}

func newSchedule(rate float64, end int64) schedule {
	return schedule{meanInterval: float64(time.Second) / rate, end: float64(end), rnd: rand.New(rand.NewPCG(42, 42))}
}

// appendDue appends the due times up to now.
func (s *schedule) appendDue(now int64, due []int64) []int64 {
	for s.nextDue <= float64(now) && s.nextDue < s.end {
		due = append(due, int64(s.nextDue))
		s.nextDue += s.rnd.ExpFloat64() * s.meanInterval
	}
	return due
}

// next returns when the next request is due, or false if there is none.
func (s *schedule) next() (int64, bool) { return int64(s.nextDue), s.nextDue < s.end }

// idlePacer opens connections in batches, sends one request on each and keeps them open.
type idlePacer struct {
	g           *generator
	opened      int
	lastBatchAt int64
}

const (
	idleBatchSize     = 16
	idleBatchInterval = 5 * time.Millisecond
)

func (p *idlePacer) sendDue(now int64) (time.Duration, bool) {
	if now >= p.g.end {
		return 0, false
	}
	if p.opened == len(p.g.conns) {
		return maxPollTimeout, true
	}
	if p.opened == 0 || now-p.lastBatchAt >= int64(idleBatchInterval) {
		p.lastBatchAt = now
		for range min(idleBatchSize, len(p.g.conns)-p.opened) {
			p.opened++
			p.g.startRequest(&p.g.conns[p.opened-1], now)
		}
	}
	return time.Millisecond, true
}

func (p *idlePacer) onResponse(*conn, int64) {}

func (p *idlePacer) onFailure(*conn) {}
