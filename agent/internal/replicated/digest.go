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

// contents is an immutable state of a table. Its digests are part of the protocol.
type contents struct {
	entries  map[string]Entry
	buckets  [numBuckets]uint64 // sums of the hashes of the keys and versions
	digest   uint64             // sum of buckets
	nextDrop time.Time          // the earliest keepUntil; zero for never
}

func bucketOf(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) % numBuckets }

func newContents(entries map[string]Entry) *contents {
	c := &contents{entries: entries}
	var b []byte
	for key, e := range entries {
		b = binary.BigEndian.AppendUint64(b[:0], e.Version.Counter)
		b = append(append(b, e.Version.Node[:]...), key...)
		sum := sha256.Sum256(b)
		hash := binary.BigEndian.Uint64(sum[:])
		c.buckets[bucketOf(key)] += hash
		c.digest += hash
		if !e.keepUntil.IsZero() && (c.nextDrop.IsZero() || e.keepUntil.Before(c.nextDrop)) {
			c.nextDrop = e.keepUntil
		}
	}
	return c
}

// differingRecords returns the entries of the buckets that differ from those of another agent. If
// they do not fit into a message, a random part follows in each exchange until none differs.
func (c *contents) differingRecords(theirs *[numBuckets]uint64, now time.Time) (records []Record) {
	var byBucket [numBuckets][]Record
	for key, e := range c.entries {
		if i := bucketOf(key); c.buckets[i] != theirs[i] {
			byBucket[i] = append(byBucket[i], e.Record(now))
		}
	}
	size := 0
	for _, i := range rand.Perm(numBuckets) {
		for _, r := range byBucket[i] {
			if size += r.maxSize(); size > maxMessageSize {
				return records
			}
			records = append(records, r)
		}
	}
	return records
}
