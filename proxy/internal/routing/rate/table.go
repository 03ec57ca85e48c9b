package rate

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"backhand/proxy/internal/message/memory"
)

const (
	numShards   = 256
	slotsPerRow = 8
	rowSize     = int64(unsafe.Sizeof(row{}))

	// maxTableSize bounds the table on a host with much memory. It holds four million clients.
	maxTableSize = 64 << 20
)

// Table holds the clients of any number of limiters, so that its size depends on the clients that
// are in debt and not on the number of limiters. It is safe for concurrent use.
//
// A seeded hash assigns each client of each limiter to a row. If the row is full, its shard
// doubles. At the maximum size, the row evicts the client that has used the least of its burst, so
// a flood of new addresses is not locked out and does not reset clients that are at their limit.
type Table struct {
	Cluster  Cluster
	Attempts Attempts

	share      *memory.Share
	epoch      time.Time
	seed       [4]uint64
	shards     [numShards]shard
	lostLimits atomic.Int64
}

type shard struct {
	sync.Mutex
	rows []row // a power of two; nil until first use
}

type row [slotsPerRow]slot

type slot struct {
	key       slotKey
	paidUntil time.Duration // relative to Table.epoch
}

// slotKey is a client's hash, with Limiter.scale in place of the byte that selects the shard.
type slotKey uint64

func newSlotKey(hash uint64, scale uint8) slotKey { return slotKey(hash&^0xff | uint64(scale)) }

func (k slotKey) rowIn(rows []row) *row { return &rows[int(k>>8)&(len(rows)-1)] }

// usage returns between half and all of the fraction of its burst that the client has used. Unlike
// the debt, it is comparable between limiters.
func (c *slot) usage(at time.Duration) float64 {
	return math.Ldexp(float64(max(0, c.paidUntil-at)), -int(uint8(c.key)))
}

// NewTable returns an empty table that grows within share. It never shrinks.
func NewTable(share *memory.Share, now time.Time) *Table {
	t := &Table{share: share, epoch: now}
	for i := range t.seed {
		t.seed[i] = rand.Uint64()
	}
	t.Cluster.init(t)
	return t
}

func (t *Table) elapsed(now time.Time) time.Duration { return max(0, now.Sub(t.epoch)) }

// hash mixes its arguments with the secret seed, in the manner of wyhash. Unlike that of package
// maphash, the seed can be passed to the new process of an upgrade.
func (t *Table) hash(limiter uint64, c Client) uint64 {
	mix := func(a, b uint64) uint64 {
		hi, lo := bits.Mul64(a, b)
		return hi ^ lo
	}
	h := mix(mix(c[0]^t.seed[0], c[1]^t.seed[1])^t.seed[2], limiter^t.seed[3])
	return mix(h, 0x9e3779b97f4a7c15)
}

// maxSize returns the bytes that the rows may use. A cluster in use gets half of the share.
func (t *Table) maxSize() int64 {
	if t.Cluster.isUsed() {
		return min(t.share.Limit()/2, maxTableSize)
	}
	return min(t.share.Limit(), maxTableSize)
}

// find returns the slot for key, or nil. s must be locked.
func (s *shard) find(key slotKey) *slot {
	if s.rows == nil {
		return nil
	}
	r := key.rowIn(s.rows)
	for i := range r {
		if r[i].key == key {
			return &r[i]
		}
	}
	return nil
}

// LostLimits returns how often the full table has evicted a client that had used much of its burst.
func (t *Table) LostLimits() int64 { return t.lostLimits.Load() }

// findOrAdd returns the slot for key. s must be locked.
func (t *Table) findOrAdd(s *shard, key slotKey, at time.Duration) *slot {
	if s.rows == nil {
		s.rows = make([]row, 1) // 32 KiB in all shards, which even the smallest share can spare
	}
	for {
		if c := s.find(key); c != nil {
			return c
		}
		least, usage := key.rowIn(s.rows).findLeastUsed(at)
		if usage > 0 && t.grow(s, at) {
			continue
		}
		if usage >= 0.25 {
			t.lostLimits.Add(1)
		}
		*least = slot{key: key}
		return least
	}
}

// findLeastUsed prefers the oldest of the slots without debt, so that Cluster can recognize a
// client that returns.
func (r *row) findLeastUsed(at time.Duration) (least *slot, usage float64) {
	least = &r[0]
	for i := range r {
		if r[i].paidUntil < least.paidUntil {
			least = &r[i]
		}
	}
	usage = least.usage(at)
	for i := 0; i < len(r) && usage > 0; i++ {
		if u := r[i].usage(at); u < usage {
			least, usage = &r[i], u
		}
	}
	return least, usage
}

// grow doubles a shard, unless it would exceed its equal part of the share.
func (t *Table) grow(s *shard, at time.Duration) bool {
	size := int64(len(s.rows)) * rowSize
	if 2*size*numShards > t.maxSize() || !t.share.Reserve(size) {
		return false
	}
	rows := make([]row, 2*len(s.rows))
	for i := range s.rows {
		for _, c := range &s.rows[i] {
			if c.paidUntil > at { // a row splits into two, so there is a free slot
				free, _ := c.key.rowIn(rows).findLeastUsed(at)
				*free = c
			}
		}
	}
	s.rows = rows
	return true
}
