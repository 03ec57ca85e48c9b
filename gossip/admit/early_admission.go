package admit

// A crawler on a costly path frees a place in the limit only seldom, and a cheap page would wait
// far longer for that than for its response. So the page takes its turn in advance: it starts at
// once, and counts toward the limit, which delays the next admission. It never does so while its
// own path has a backlog, or while a clearly lighter user of the server waits.

const (
	// maxEarlyCost is the cost of such a page, relative to the costly path's.
	maxEarlyCost = 0.6
	// maxEarlyLimits bounds the number of such pages at the origin, as a multiple of the limit.
	maxEarlyLimits = 2
	// minBacklogLimits is the number of waiting requests, likewise, from which a path has a backlog.
	minBacklogLimits = 2
	// clearlyLighter is the ratio between the excesses of two requests; see admissionShares.excess.
	clearlyLighter = 0.5
)

// admitEarly starts the queued requests that need not wait for a free place.
func (m *Meter) admitEarly() {
	for m.queue.Len() > 0 && m.early < maxEarlyLimits*m.limiter.limit && m.hasMainPath() && !m.awaitsOrphans() {
		e := m.findEarly()
		if e == nil {
			return
		}
		e.Value.isEarly = true
		m.early++
		m.admitEntry(e)
	}
}

// hasMainPath reports whether most requests are for m.busiest. Rare paths differ in their costs, so
// they do not count as one here.
func (m *Meter) hasMainPath() bool {
	return m.busiest != &m.paths.rarePages && 2*m.busiest.inFlight > m.working()-m.early+m.queue.Len()
}

// findEarly returns the next request to start in advance, or nil.
func (m *Meter) findEarly() (best *QueueEntry[waiter]) {
	q := m.queue
	latest := q.entries[max(len(q.entries)-scannedEntries, 0):]
	var bestExcess float32
	for _, e := range latest {
		if e.path == m.busiest.key || e.Value.seconds > maxEarlyCost*m.busiest.seconds {
			continue
		}
		if excess := q.shares.excess(e.groups); best == nil || excess < bestExcess {
			best, bestExcess = e, excess
		}
	}
	if best == nil {
		return nil
	}
	samePath := 0
	for _, e := range latest {
		if q.shares.excess(e.groups) < clearlyLighter*bestExcess {
			return nil
		}
		if e.path == best.path {
			samePath++
		}
	}
	if samePath >= minBacklogLimits*m.limiter.limit {
		return nil
	}
	return best
}
