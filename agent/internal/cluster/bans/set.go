package bans

import (
	"hash/maphash"
	"maps"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/control"
)

// numShards limits the part of a set that a change has to copy.
const numShards = 256

var shardSeed = maphash.MakeSeed()

// Set is an immutable set of banned networks. The zero value is empty. A lookup takes one hash for
// each prefix length in use, and does not allocate.
type Set struct {
	shards  [numShards]map[netip.Prefix]time.Time // the expiry; zero for never
	counts  [2][129]int32                         // by family and prefix length
	lengths [2][]int                              // those in use, ascending
	size    int
}

// Change adds, replaces or removes a ban.
type Change struct {
	Network netip.Prefix // from [control.ParseBanNetwork]
	IsSet   bool
	Expires time.Time // zero for never
}

func shardOf(p netip.Prefix) uint64 {
	return maphash.Comparable(shardSeed, p.Addr().As16()) % numShards
}

func familyOf(addr netip.Addr) int { return addr.BitLen() / 128 }

func hasExpired(expires, now time.Time) bool { return !expires.IsZero() && !now.Before(expires) }

// Len returns the number of bans, including expired ones until [Set.WithoutExpired].
func (s *Set) Len() int { return s.size }

// Find returns the widest ban that covers a client.
func (s *Set) Find(client netip.Addr, now time.Time) (netip.Prefix, bool) {
	client = control.NormalizeAddr(client)
	for _, bits := range s.lengths[familyOf(client)] {
		p, _ := client.Prefix(bits) // an invalid prefix is in no shard
		if expires, ok := s.shards[shardOf(p)][p]; ok && !hasExpired(expires, now) {
			return p, true
		}
	}
	return netip.Prefix{}, false
}

// With returns a set with the changes.
func (s *Set) With(changes []Change) *Set {
	if len(changes) == 0 {
		return s
	}
	next := new(*s)
	var isCopied [numShards]bool
	for _, c := range changes {
		i, count := shardOf(c.Network), &next.counts[familyOf(c.Network.Addr())][c.Network.Bits()]
		if !isCopied[i] {
			next.shards[i], isCopied[i] = make(map[netip.Prefix]time.Time, len(s.shards[i])+1), true
			maps.Copy(next.shards[i], s.shards[i])
		}
		before := len(next.shards[i])
		delete(next.shards[i], c.Network)
		if c.IsSet {
			next.shards[i][c.Network] = c.Expires
		}
		*count += int32(len(next.shards[i]) - before)
		next.size += len(next.shards[i]) - before
	}
	for family := range next.lengths {
		var lengths []int
		for bits, count := range next.counts[family] {
			if count > 0 {
				lengths = append(lengths, bits)
			}
		}
		next.lengths[family] = slices.Clip(lengths)
	}
	return next
}

// WithoutExpired returns a set without the bans that have expired.
func (s *Set) WithoutExpired(now time.Time) *Set {
	var changes []Change
	for i := range s.shards {
		for p, expires := range s.shards[i] {
			if hasExpired(expires, now) {
				changes = append(changes, Change{Network: p})
			}
		}
	}
	return s.With(changes)
}
