// Package rate limits the request rate per client, in constant memory.
//
// It uses the generic cell rate algorithm, which behaves like a token bucket but stores only one
// time per client: when its past requests are paid off. A client whose time has passed is the same
// as a new one, so no cleanup is needed.
package rate

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"sync"
	"time"

	"backhand/proxy/internal/netset"
)

// A seeded hash assigns each client to a row. A full row evicts the client with the least debt, so
// a flood of new addresses is not locked out and does not reset clients that are at their limit.
const (
	numShards    = 256
	rowsPerShard = 32
	slotsPerRow  = 8

	// MaxClients is the number of clients that a Limiter can track, at 16 bytes each.
	MaxClients = numShards * rowsPerShard * slotsPerRow
)

// Limiter enforces one rate limit for each client. It is safe for concurrent use.
type Limiter struct {
	interval       time.Duration // cost of one request
	burstTolerance time.Duration // debt up to which a request is still allowed
	epoch          time.Time
	seed           maphash.Seed

	shards [numShards]struct {
		sync.Mutex
		rows *[rowsPerShard][slotsPerRow]clientSlot // allocated on first use
	}
}

type clientSlot struct {
	hash      uint64
	paidUntil time.Duration // relative to Limiter.epoch
}

// New returns a limiter that allows each client a burst of requests, and then one per interval.
func New(interval time.Duration, burst int, now time.Time) *Limiter {
	return &Limiter{interval: interval, burstTolerance: time.Duration(burst-1) * interval, epoch: now, seed: maphash.MakeSeed()}
}

// Take counts an allowed request and returns 0. For a rejected one it returns the time to wait.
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
