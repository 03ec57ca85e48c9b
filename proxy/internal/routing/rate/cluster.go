package rate

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// significance is the inverse of the fraction of a limit above which a client is reported.
	significance = 8

	// A client that exceeded its limit waits at most maxWait or maxWaitIntervals, if that is longer.
	maxWait          = 10 * time.Second
	maxWaitIntervals = 3

	// linger is how long a record outlasts its debt, so that repeated reports find it.
	linger = 3 * time.Second

	// Estimates of the bytes that a record, with its map entry, and a source occupy.
	recordSize, sourceSize = 256, 64
	maxClusterSize         = 16 << 20
)

// Cluster shares the counts of limiters between agents. It is safe for concurrent use.
//
// The table counts the requests to this agent, as for any limiter. In addition, a client that may
// matter has a record with an estimate of its debt in the whole cluster. Agents report cumulative
// counts of their own requests, and each receiver charges the increase. Records are never evicted,
// because a new record would report the same requests again. Instead, light clients may use only a
// part of the memory.
type Cluster struct {
	table     *Table
	instance  uint64                              // identifies this process in its notes
	limiters  atomic.Pointer[map[uint32]*Limiter] // by tag
	wake      chan struct{}
	overflows atomic.Int64

	mu      sync.Mutex
	records map[Client]*record // by shared ID
	size    int64              // of the records and their sources
	queues  [numPriorities]queue
	senders map[uint64]*senderClock // by instance

	restoredAt time.Duration
	restored   map[slotKey]time.Duration // see restoredUntil
}

// record is the state of one client of one shared limiter. All times are relative to Table.epoch.
type record struct {
	id       Client
	limiter  *Limiter
	estimate estimate
	sources  []source

	total      span          // the requests that this agent has allowed
	recent     span          // the part of total since the client last had no debt for them
	heatUntil  time.Duration // like a debt, but each request costs significance times as much
	isSingle   bool          // it has sent only one request
	wasRefused bool

	queueLinks
	sentAt  time.Duration
	repeats int // reports still to send after the next one
}

// span is a number of requests, none of which arrived before start.
type span struct {
	start time.Duration
	count uint64
}

func (c *Cluster) init(t *Table) {
	c.table = t
	c.instance = rand.Uint64()
	c.wake = make(chan struct{}, 1)
	c.records, c.senders = map[Client]*record{}, map[uint64]*senderClock{}
}

// Share makes new limiters count across the cluster, in place of the previous ones. They must not
// be in use yet. Agents add up the counts of limiters that were created with equal arguments.
func (c *Cluster) Share(limiters []*Limiter) {
	if len(limiters) == 0 {
		c.limiters.Store(nil)
		return
	}
	byTag := map[uint32]*Limiter{}
	for _, l := range limiters {
		l.isShared, byTag[uint32(l.id)] = true, l
	}
	c.limiters.Store(&byTag)
}

func (c *Cluster) isUsed() bool { return c.limiters.Load() != nil }

// Overflows returns how often a limited or reported client got no record for lack of memory.
func (c *Cluster) Overflows() int64 { return c.overflows.Load() }

// sharedID returns the client's ID on all agents: the limiter's 32-bit tag and a 96-bit digest.
func (l *Limiter) sharedID(c Client) Client {
	var b [24]byte
	for i, n := range [...]uint64{l.id, c[0], c[1]} {
		binary.BigEndian.PutUint64(b[8*i:], n)
	}
	sum := sha256.Sum256(b[:])
	return Client{l.id<<32 | uint64(binary.BigEndian.Uint32(sum[:])), binary.BigEndian.Uint64(sum[4:])}
}

func (c *Cluster) paidUntil(id Client) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records[id].paidUntil()
}

// paidUntil returns 0 for a nil record.
func (r *record) paidUntil() time.Duration {
	if r == nil {
		return 0
	}
	return r.estimate.paidUntil()
}

// count implements Limiter.CountDelayed.
func (c *Cluster) count(l *Limiter, id Client, at, delay time.Duration) Quota {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.records[id]
	q, before := l.countLocally(id, at, delay, r.paidUntil())
	isRefused := q.Wait > 0
	if r != nil {
		r.isSingle = false
	} else {
		r = c.trackRequest(l, id, before, at, isRefused)
		if r == nil {
			return q
		}
	}
	if isRefused {
		c.noteRefusal(r, at)
		return q
	}
	r.estimate.charge(l, span{at, 1}, at)
	r.addOwn(span{at, 1})
	if r.heatUntil-at >= l.refillTime() || len(r.sources) > 0 {
		c.schedule(r)
	}
	return q
}

// trackRequest adds a record for the client of a request if it may matter and there is room for it.
// before is the client's time in the table before the request.
func (c *Cluster) trackRequest(l *Limiter, id Client, before, at time.Duration, isRefused bool) *record {
	isReturning := l.isReturning(before, at)
	switch {
	case isRefused && !c.hasRoom(limitedQuarters):
		c.overflows.Add(1)
	case isRefused, isReturning && c.hasRoom(returningQuarters),
		l.Burst() <= significance && c.hasRoom(singleQuarters):
		r := c.addRecord(l, id, before, at)
		r.isSingle = !isReturning
		return r
	}
	return nil
}

// isReturning reports whether a client's previous request was recent enough for a significant rate.
func (l *Limiter) isReturning(paidUntil, at time.Duration) bool {
	return paidUntil > 0 && (at-paidUntil)/significance < l.interval
}

// The quarters of the memory up to which each kind of client gets a record.
const singleQuarters, returningQuarters, limitedQuarters = 1, 3, 4

func (c *Cluster) hasRoom(quarters int64) bool {
	return c.size+recordSize+sourceSize <= min(c.table.share.Limit()/2, maxClusterSize)/4*quarters
}

// addRecord adds a record that starts with the client's debt in the table.
func (c *Cluster) addRecord(l *Limiter, id Client, paidUntil, at time.Duration) *record {
	r := &record{id: id, limiter: l, estimate: newEstimate(), heatUntil: max(at, paidUntil)}
	if paidUntil > at {
		n := (paidUntil - at + l.interval - 1) / l.interval
		debt := span{paidUntil - n*l.interval, uint64(n)}
		r.estimate.charge(l, debt, at)
		if c.restoredUntil(l, id) <= max(0, debt.start) {
			r.addOwn(debt)
		}
	}
	if len(c.records) == 0 {
		c.wakeSender() // it also removes records
	}
	c.records[id] = r
	c.size += recordSize
	return r
}

// addOwn adds requests that this agent has allowed.
func (r *record) addOwn(s span) {
	l := r.limiter
	if r.total.count == 0 {
		r.total.start = s.start
	}
	if r.recent.count == 0 || r.recent.start+time.Duration(r.recent.count)*l.interval <= s.start {
		r.recent = span{start: s.start}
	}
	r.total.count += s.count
	r.recent.count += s.count
	heat := time.Duration(s.count) * l.interval * significance
	r.heatUntil = min(max(r.heatUntil, s.start)+heat, s.start+2*l.refillTime()+l.interval)
}

// removeExpired removes the records that no longer affect any decision.
func (c *Cluster) removeExpired(at time.Duration) {
	for id, r := range c.records {
		if at > max(r.paidUntil(), r.heatUntil)+linger {
			c.dequeue(r)
			c.size -= recordSize + int64(len(r.sources))*sourceSize
			delete(c.records, id)
		}
	}
	maps.DeleteFunc(c.restored, func(_ slotKey, until time.Duration) bool { return at > until+linger })
	if len(c.restored) == 0 {
		c.restored = nil
	}
	if len(c.records) == 0 {
		c.records = map[Client]*record{} // a map does not shrink
	}
}
