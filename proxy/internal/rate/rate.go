// Package rate limits the request rate per client, in bounded memory.
//
// It uses the generic cell rate algorithm, which behaves like a token bucket but stores only one
// time per client: when its past requests are paid off. A client whose time has passed is the same
// as a new one, so no cleanup is needed.
package rate

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"net/netip"
	"time"

	"backhand/proxy/internal/netset"
)

// Limiter enforces one rate limit for each client. It is immutable and safe for concurrent use.
type Limiter struct {
	table          *Table
	id             uint64        // distinguishes its clients from those of other limiters
	interval       time.Duration // cost of one request
	burstTolerance time.Duration // debt up to which a request is still allowed
	scale          uint8         // the bit length of the debt after a whole burst
}

// NewLimiter returns a limiter that allows each client a burst of requests, and then one per
// interval. Limiters with equal arguments share their counters.
func (t *Table) NewLimiter(name string, interval time.Duration, burst int) *Limiter {
	type identity struct {
		name     string
		interval time.Duration
		burst    int
	}
	return &Limiter{
		table: t, id: maphash.Comparable(t.seed, identity{name, interval, burst}),
		interval: interval, burstTolerance: time.Duration(burst-1) * interval,
		scale: uint8(bits.Len64(uint64(burst) * uint64(interval))),
	}
}

// Take counts an allowed request and returns 0. For a rejected one it returns the time to wait.
func (l *Limiter) Take(addr netip.Addr, now time.Time) (wait time.Duration) {
	s, c, at := l.lockClient(addr, now)
	defer s.Unlock()
	if wait = c.paidUntil - at - l.burstTolerance; wait > 0 {
		return wait
	}
	c.paidUntil = max(c.paidUntil, at) + l.interval
	return 0
}

// Refund undoes n allowed requests.
func (l *Limiter) Refund(addr netip.Addr, now time.Time, n int) {
	s, c, _ := l.lockClient(addr, now)
	defer s.Unlock()
	c.paidUntil -= time.Duration(n) * l.interval
}

// lockClient returns the client's slot, its locked shard, and now relative to the table's epoch.
func (l *Limiter) lockClient(addr netip.Addr, now time.Time) (*shard, *slot, time.Duration) {
	t := l.table
	hash := maphash.Comparable(t.seed, [2]uint64{l.id, uint64(KeyOf(addr))})
	at := max(0, now.Sub(t.epoch))
	s := &t.shards[hash%numShards]
	s.Lock()
	return s, t.findOrAdd(s, newSlotKey(hash, l.scale), at), at
}

// Key identifies a client for rate limiting.
type Key uint64

// localNAT64 is the range of prefixes for local IPv4/IPv6 translation (RFC 8215).
var localNAT64 = netip.MustParsePrefix("64:ff9b:1::/48")

// KeyOf returns the key for an IPv4 address or an IPv6 /64, because a client can use any address
// of its /64. IPv4 clients behind a NAT64 gateway share a /64, but count separately.
func KeyOf(addr netip.Addr) Key {
	addr = netset.BehindNAT64(addr)
	b := addr.As16()
	if localNAT64.Contains(addr) { // the position of the IPv4 address depends on the prefix length
		return Key(binary.BigEndian.Uint64(b[:8]) ^ binary.BigEndian.Uint64(b[8:])*0x9e3779b97f4a7c15)
	}
	if addr.Unmap().Is4() {
		return 0xff<<56 | Key(binary.BigEndian.Uint32(b[12:])) // multicast is never a source
	}
	return Key(binary.BigEndian.Uint64(b[:8]))
}
