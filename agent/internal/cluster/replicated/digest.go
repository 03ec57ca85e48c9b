package replicated

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"time"
)

const (
	// numBuckets is the number of parts of a table that agents compare separately, so that they
	// need not exchange the whole table for one change.
	numBuckets = 256
	// maxMessageSize is a bound for the records of a message that is below the channel's limit.
	maxMessageSize = 3 << 20
)

// contents is a state of a table, which is immutable once it is published. Its digests are part of
// the protocol.
type contents struct {
	entries  [numBuckets]map[string]Entry // a change copies only the maps that it modifies
	buckets  [numBuckets]uint64           // sums of the hashes of the keys and versions
	digest   uint64                       // sum of buckets
	size     int                          // the number of entries
	nextDrop time.Time                    // at most the earliest keepUntil; zero for never
}

func bucketOf(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) % numBuckets }

func hashOf(e Entry) uint64 {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), e.Version.Counter)
	sum := sha256.Sum256(append(append(b, e.Version.Node[:]...), e.Key...))
	return binary.BigEndian.Uint64(sum[:])
}

func (c *contents) get(key string) (Entry, bool) {
	e, ok := c.entries[bucketOf(key)][key]
	return e, ok
}

// all yields the entries, including deleted and expired ones.
func (c *contents) all(yield func(Entry) bool) {
	for i := range c.entries {
		for _, e := range c.entries[i] {
			if !yield(e) {
				return
			}
		}
	}
}

// differingRecords returns the entries of the buckets that differ from those of another agent,
// except for those that known has in the same version. If they do not fit into a message, more is
// set, and a random part follows in each exchange until none differs.
func (c *contents) differingRecords(theirs *[numBuckets]uint64, known []Record) (records []Record, more bool) {
	byKey := make(map[string]*Record, len(known))
	for i := range known {
		byKey[known[i].Key] = &known[i]
	}
	size, now := 0, time.Now()
	for _, i := range rand.Perm(numBuckets) {
		if c.buckets[i] == theirs[i] {
			continue
		}
		for _, e := range c.entries[i] {
			r := e.Record(now)
			if k := byKey[r.Key]; k != nil && k.Counter == r.Counter && k.Node == r.Node {
				continue
			}
			size += r.maxSize()
			if size > maxMessageSize {
				return records, true
			}
			records = append(records, r)
		}
	}
	return records, false
}
