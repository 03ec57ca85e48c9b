// Package rate limits the request rate per client, in bounded memory.
//
// It uses the generic cell rate algorithm, which behaves like a token bucket but stores only one
// time per client: when its past requests are paid off. A client whose time has passed is the same
// as a new one, so no cleanup is needed.
package rate

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// Limiter enforces one rate limit for each client. It is immutable and safe for concurrent use.
type Limiter struct {
	table          *Table
	id             uint64        // distinguishes its clients from those of other limiters
	interval       time.Duration // cost of one request
	burstTolerance time.Duration // debt up to which a request is still allowed
	scale          uint8         // the bit length of the debt after a whole burst
	isShared       bool          // see Cluster
}

// NewLimiter returns a limiter that allows each client a burst of requests, and then one per
// interval. Limiters with equal arguments share their counters.
func (t *Table) NewLimiter(name string, interval time.Duration, burst int) *Limiter {
	id := sha256.Sum256(fmt.Appendf(nil, "%d %d %s", interval, burst, name)) // other agents compute it too
	return &Limiter{
		table: t, id: binary.BigEndian.Uint64(id[:]),
		interval: interval, burstTolerance: time.Duration(burst-1) * interval,
		scale: uint8(bits.Len64(uint64(burst) * uint64(interval))),
	}
}

// refillTime returns the debt after a whole burst.
func (l *Limiter) refillTime() time.Duration { return l.burstTolerance + l.interval }

// Quota is the state of a client's limit.
type Quota struct {
	Wait time.Duration // until a request is allowed; 0 if this one is
	Debt time.Duration // until the whole burst is available again
}

// Burst returns the number of requests that a client without debt can send at once.
func (l *Limiter) Burst() int { return int(l.refillTime() / l.interval) }

// Remaining returns the number of requests that a client can send at once.
func (l *Limiter) Remaining(q Quota) int { return int(max(0, l.refillTime()-q.Debt) / l.interval) }

func (l *Limiter) quota(paidUntil, at time.Duration) Quota {
	debt := max(0, paidUntil-at)
	return Quota{Wait: max(0, debt-l.burstTolerance), Debt: debt}
}

// Take counts an allowed request and returns 0. For a rejected one it returns the time to wait.
func (l *Limiter) Take(addr netip.Addr, now time.Time) (wait time.Duration) {
	return l.Count(AddrClient(addr), now).Wait
}

// Count counts a request if it is allowed.
func (l *Limiter) Count(c Client, now time.Time) Quota { return l.CountDelayed(c, now, 0) }

// CountDelayed is like Count, for a request that has waited since its arrival. It judges the debt
// as of now, because later requests may have been counted meanwhile. It charges the request as of
// its arrival, so that requests whose waits end together do not look like a burst.
func (l *Limiter) CountDelayed(c Client, arrival time.Time, delay time.Duration) Quota {
	at := l.table.elapsed(arrival)
	if l.isShared {
		return l.table.Cluster.count(l, l.sharedID(c), at, delay)
	}
	q, _ := l.countLocally(c, at, delay, 0)
	return q
}

// countLocally counts a request if both the table and sharedUntil, the time at which the client's
// requests to all agents are paid off, allow it. It also returns the table's previous time, which
// is 0 for an unknown client.
func (l *Limiter) countLocally(c Client, at, delay, sharedUntil time.Duration) (q Quota, before time.Duration) {
	s, slot := l.lockClient(c, at)
	defer s.Unlock()
	before = slot.paidUntil
	q = l.quota(max(before, sharedUntil), at+delay)
	if q.Wait == 0 {
		slot.paidUntil = max(before, at) + l.interval
		q.Debt += l.interval
	}
	return q, before
}

// Peek returns a client's quota without counting a request.
func (l *Limiter) Peek(c Client, now time.Time) Quota {
	var sharedUntil time.Duration
	if l.isShared {
		c = l.sharedID(c)
		sharedUntil = l.table.Cluster.paidUntil(c)
	}
	return l.quota(max(sharedUntil, l.localPaidUntil(c)), l.table.elapsed(now))
}

// localPaidUntil returns the client's time in the table, or 0. It does not add the client.
func (l *Limiter) localPaidUntil(c Client) time.Duration {
	s, key := l.lockShard(c)
	defer s.Unlock()
	if slot := s.find(key); slot != nil {
		return slot.paidUntil
	}
	return 0
}

// Refund undoes n allowed requests. The limiter must not be shared.
func (l *Limiter) Refund(addr netip.Addr, now time.Time, n int) {
	s, c := l.lockClient(AddrClient(addr), l.table.elapsed(now))
	defer s.Unlock()
	c.paidUntil -= time.Duration(n) * l.interval
}

// lockClient returns the client's locked shard and its slot.
func (l *Limiter) lockClient(c Client, at time.Duration) (*shard, *slot) {
	s, key := l.lockShard(c)
	return s, l.table.findOrAdd(s, key, at)
}

func (l *Limiter) lockShard(c Client) (*shard, slotKey) {
	hash := l.table.hash(l.id, c)
	s := &l.table.shards[hash%numShards]
	s.Lock()
	return s, newSlotKey(hash, l.scale)
}

// Client identifies the sender of a request, by address or by name.
type Client [2]uint64

// AddrClient returns the client for an address; see [node.ClientKey].
func AddrClient(addr netip.Addr) Client { return Client{0, node.ClientKey(addr)} }

// NamedClient returns the client for an API key, a cookie or a user. It is never an AddrClient.
func NamedClient(name []byte) Client {
	sum := sha256.Sum256(name)
	return Client{binary.BigEndian.Uint64(sum[:]) | 1, binary.BigEndian.Uint64(sum[8:])}
}
