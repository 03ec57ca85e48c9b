package rate

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"backhand/proxy/internal/memory"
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
	share      *memory.Share
	epoch      time.Time
	seed       maphash.Seed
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
	return &Table{share: share, epoch: now, seed: maphash.MakeSeed()}
}

// LostLimits returns how often the full table has evicted a client that had used much of its burst.
func (t *Table) LostLimits() int64 { return t.lostLimits.Load() }

// findOrAdd returns the slot for key. s must be locked.
func (t *Table) findOrAdd(s *shard, key slotKey, at time.Duration) *slot {
	if s.rows == nil {
		s.rows = make([]row, 1) // 32 KiB in all shards, which even the smallest share can spare
	}
	for {
		r := key.rowIn(s.rows)
		for i := range r {
			if r[i].key == key {
				return &r[i]
			}
		}
		least, usage := r.findLeastUsed(at)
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

func (r *row) findLeastUsed(at time.Duration) (least *slot, usage float64) {
	usage = math.Inf(1)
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
	if 2*size*numShards > min(t.share.Limit(), maxTableSize) || !t.share.Reserve(size) {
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
