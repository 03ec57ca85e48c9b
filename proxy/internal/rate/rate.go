// Package rate limits how many requests each client makes in a time, in memory that does not grow with the clients.
//
// Of a client one number is kept: the time until which its requests so far are paid for (the generic cell rate algorithm, which
// behaves as a token bucket does). A client whose time has passed is as one that was never seen, so nothing needs sweeping.
package rate

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"sync"
	"time"

	"backhand/proxy/internal/netset"
)

// A client has its place in one row, which a seeded hash chooses. Where a row is full, the one is forgotten that owes least: a
// crowd of new addresses is not locked out, and does not free those who are at their limit.
const (
	numShards    = 256
	rowsPerShard = 32 // of a shard
	slotsPerRow  = 8  // of a row

	// Clients is how many a limiter knows at once, in 16 bytes each.
	Clients = numShards * rowsPerShard * slotsPerRow
)

// Limiter is one limit. Any number of goroutines may use it.
type Limiter struct {
	interval       time.Duration // what a request costs
	burstTolerance time.Duration // what a client may owe, and still make one
	epoch          time.Time
	seed           maphash.Seed

	shards [numShards]struct {
		sync.Mutex
		rows *[rowsPerShard][slotsPerRow]clientSlot // nil until somebody comes
	}
}

type clientSlot struct {
	hash      uint64
	paidUntil time.Duration // from since
}

// New returns a limiter that lets a client make burst requests at once, and then one every so often.
func New(interval time.Duration, burst int, now time.Time) *Limiter {
	return &Limiter{interval: interval, burstTolerance: time.Duration(burst-1) * interval, epoch: now, seed: maphash.MakeSeed()}
}

// Take counts a request and returns 0, or returns how long the client has to wait. What is refused is not counted.
func (l *Limiter) Take(addr netip.Addr, now time.Time) (wait time.Duration) {
	hash, at := maphash.Comparable(l.seed, KeyOf(addr)), max(0, now.Sub(l.epoch))
	s := &l.shards[hash%numShards]
	s.Lock()
	defer s.Unlock()
	if s.rows == nil {
		s.rows = new([rowsPerShard][slotsPerRow]clientSlot)
	}
	c := findOrEvict(&s.rows[hash/numShards%rowsPerShard], hash)
	if wait = c.paidUntil - at - l.burstTolerance; wait > 0 {
		return wait
	}
	c.paidUntil = max(c.paidUntil, at) + l.interval
	return 0
}

func findOrEvict(row *[slotsPerRow]clientSlot, hash uint64) *clientSlot {
	least := &row[0]
	for i := range row {
		switch c := &row[i]; {
		case c.hash == hash:
			return c
		case c.paidUntil < least.paidUntil:
			least = c
		}
	}
	*least = clientSlot{hash: hash}
	return least
}

// Key is who counts as one client.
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
		return 0xff<<56 | Key(binary.BigEndian.Uint32(b[12:])) // among those of multicast, from which nobody comes
	}
	return Key(binary.BigEndian.Uint64(b[:8]))
}
