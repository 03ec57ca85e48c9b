package admit

import (
	"time"

	"backhand/gossip/node"
)

// Most applications finish a request whose client has left. The limit cannot count such orphans,
// so it would replace each of them, and an origin that slows down with its concurrency would never
// catch up. After a run of them, only single requests are admitted until the origin responds.

// minOrphans is the length of such a run.
const minOrphans = 4

// maxCacheHits is the share of cache hits up to which an origin counts as having no cache.
const maxCacheHits = 0.02

// maxOrphanWait bounds that state, in case the origin needs several requests to answer one.
const maxOrphanWait = 2 * time.Minute

// orphanRun counts the requests that clients have abandoned since the origin's last response.
type orphanRun struct {
	count      int
	since      time.Duration // when count reached minOrphans
	admittedAt time.Duration // the last request
}

// awaitsOrphans reports whether a limited origin is probably busy with orphans. Cache hits would
// need no worker, so an origin that has them keeps getting requests.
func (m *Meter) awaitsOrphans() bool {
	return m.limiter.limit > 0 && m.orphans.count >= minOrphans && m.evidence.cacheHits < maxCacheHits &&
		m.updatedAt-m.orphans.since < maxOrphanWait
}

// isProbeDue reports whether the next single request may go. It follows sooner if the last one's
// client has left, because nothing else would show that a stalled origin works again.
func (m *Meter) isProbeDue() bool {
	const minInterval, maxInterval = time.Second, 5 * time.Second
	since := m.updatedAt - m.orphans.admittedAt
	return since >= maxInterval || (since >= minInterval && m.working() == 0)
}

// recordOrphan follows the end of a request that needs a worker.
func (m *Meter) recordOrphan(r *Metered, result node.Result) {
	switch {
	case result != node.GaveUp:
		m.orphans.count = 0
	case m.updatedAt-r.startedAt > minClientTimeout:
		m.orphans.count++
		if m.orphans.count == minOrphans {
			m.orphans.since = m.updatedAt
		}
	}
}
