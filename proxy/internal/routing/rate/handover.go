package rate

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"
)

// maxSavedClients bounds the state for an upgrade to 512 KiB.
const maxSavedClients = 1 << 15

// The saved state consists of little-endian 64-bit words: the seed, the wall clock in nanoseconds,
// and two words for each client. The first is its slot key, the second its debt in microseconds
// above the number of its shard. A version that hashes differently just finds none of the clients.
const savedHeaderWords = len(Table{}.seed) + 1

// Save returns the debts of the clients that have used the most of their burst, for Restore.
func (t *Table) Save(now time.Time) []byte {
	at := t.elapsed(now)
	t.Cluster.copyDebtsToTable(at)
	var byUsage [64][]uint64 // by halvings of the burst
	for i := range t.shards {
		s := &t.shards[i]
		s.Lock()
		for j := range s.rows {
			for _, c := range &s.rows[j] {
				if c.paidUntil <= at {
					continue
				}
				_, exp := math.Frexp(c.usage(at))
				if list := &byUsage[min(max(0, -exp), len(byUsage)-1)]; len(*list) < 2*maxSavedClients {
					*list = append(*list, uint64(c.key), uint64((c.paidUntil-at).Microseconds())<<8|uint64(i))
				}
			}
		}
		s.Unlock()
	}
	clients := slices.Concat(byUsage[:]...)
	words := slices.Concat(t.seed[:], []uint64{uint64(now.UnixNano())}, clients[:min(len(clients), 2*maxSavedClients)])
	b, _ := binary.Append(nil, binary.LittleEndian, words) // the type is valid
	return b
}

// Restore adds the clients from Save. It must be called before the table is used.
func (t *Table) Restore(b []byte, now time.Time) error {
	words := make([]uint64, len(b)/8)
	if _, err := binary.Decode(b, binary.LittleEndian, words); err != nil || len(words) < savedHeaderWords ||
		len(words) > savedHeaderWords+2*maxSavedClients {
		return errors.New("malformed rate limit state")
	}
	copy(t.seed[:], words)
	at := t.elapsed(now)
	// The wall clock may have been set meanwhile.
	age := min(max(0, now.Sub(time.Unix(0, int64(words[len(t.seed)])))), time.Minute)
	c := &t.Cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restoredAt, c.restored = at, map[slotKey]time.Duration{}
	for words = words[savedHeaderWords:]; len(words) >= 2; words = words[2:] {
		debt := time.Duration(min(words[1]>>8, uint64(maxAge/time.Microsecond))) * time.Microsecond
		if debt <= age {
			continue
		}
		s := &t.shards[uint8(words[1])]
		s.Lock()
		t.findOrAdd(s, slotKey(words[0]), at).paidUntil = at + debt - age
		s.Unlock()
		if c.isUsed() {
			c.restored[slotKey(words[0])] = at + debt - age
		}
	}
	return nil
}

// restoredUntil returns when the debt that the previous process knew for a client is paid off, or
// 0. That debt has already been reported, and includes the earlier reports of other agents.
func (c *Cluster) restoredUntil(l *Limiter, id Client) time.Duration {
	return c.restored[newSlotKey(c.table.hash(l.id, id), l.scale)]
}

func (c *Cluster) copyDebtsToTable(at time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, r := range c.records {
		if r.paidUntil() > at {
			s, slot := r.limiter.lockClient(id, at)
			slot.paidUntil = max(slot.paidUntil, r.paidUntil())
			s.Unlock()
		}
	}
}
