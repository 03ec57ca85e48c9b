package overload

import (
	"hash/maphash"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// Reputation is how a client's address has behaved lately. Unlike a header, it cannot be copied.
type Reputation uint8

// The zero Reputation also applies if nothing is known.
const (
	Regular   Reputation = iota // it has sent several requests, or loaded a file after any request
	Stranger                    // like each request of a crawler that keeps changing its address
	Repeating                   // a stranger that requests the same URL again, as after the reload page
)

const (
	// regularRequests is the number of requests that make an address a regular. A crawler's proxies
	// often repeat an address once.
	regularRequests = 3
	// An address is remembered for the rest of its period, and for the next one.
	historyPeriod = 10 * time.Minute
)

// History remembers the reputation of recent client addresses in 512 KiB. A new entry replaces the
// one in its slot, whose address becomes a stranger again. Strangers have their own table, so no
// number of them displaces a regular.
//
// The zero value is ready to use. It is safe for concurrent use, but an update may be lost.
type History struct {
	regulars  [1 << 16]atomic.Uint32 // a stamp
	strangers [1 << 15]atomic.Uint64 // a stamp, above a 24-bit hash of the last URL and an 8-bit count
}

// A stamp is a 24-bit hash of an address, above the 8-bit number of the period of its last request.
type stamp uint32

// renews reports whether old is a recent stamp of the same address.
func (s stamp) renews(old stamp) bool { return s>>8 == old>>8 && uint8(s)-uint8(old) <= 1 }

// addressSeed keeps clients from choosing whose entries they replace.
var addressSeed = rand.Uint64()

// Record adds a request, and returns the reputation of its client. client identifies the address or
// the IPv6 prefix, and path is the normalized path of target.
func (h *History) Record(uptime time.Duration, client uint64, target []byte, path string) Reputation {
	hash := node.Mix(client ^ addressSeed)
	now := stamp(hash>>40<<8) | stamp(uint8(uptime/historyPeriod))
	regular := &h.regulars[hash%uint64(len(h.regulars))]
	switch old := stamp(regular.Load()); {
	case old == now: // without a write, the cache line stays shared between processors
		return Regular
	case now.renews(old):
		regular.Store(uint32(now))
		return Regular
	}

	stranger := &h.strangers[hash%uint64(len(h.strangers))]
	old, url := stranger.Load(), uint32(maphash.Bytes(seed, target))>>8
	count, reputation := uint8(1), Stranger
	if now.renews(stamp(old >> 32)) {
		count = uint8(old) + 1
		if count >= regularRequests || node.ClassOf("", "", path).IsFile() {
			regular.Store(uint32(now))
			return Regular
		}
		if url == uint32(old)>>8 {
			reputation = Repeating
		}
	}
	stranger.Store(uint64(now)<<32 | uint64(url)<<8 | uint64(count))
	return reputation
}
