package replicated

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// draft is the next state of a table. It shares the buckets that it has not modified.
type draft struct {
	contents
	now      time.Time
	isCopied [numBuckets]bool
	changed  []Entry
	numSet   int // the entries that are set, or -1 if they have not been counted
}

// newDraft returns a copy of c without the entries that need not be kept any longer.
func newDraft(c *contents, now time.Time) *draft {
	d := &draft{contents: *c, now: now, numSet: -1}
	if hasPassed(c.nextDrop, now) {
		d.nextDrop = time.Time{}
		for e := range c.all {
			if hasPassed(e.keepUntil, now) {
				d.remove(e.Key)
			} else {
				d.scheduleDrop(e)
			}
		}
	}
	return d
}

func (d *draft) scheduleDrop(e Entry) {
	if !e.keepUntil.IsZero() && (d.nextDrop.IsZero() || e.keepUntil.Before(d.nextDrop)) {
		d.nextDrop = e.keepUntil
	}
}

// remove deletes the key's entry, if any, and makes its bucket writable.
func (d *draft) remove(key string) {
	i := bucketOf(key)
	if !d.isCopied[i] {
		bucket := make(map[string]Entry, len(d.entries[i])+1)
		maps.Copy(bucket, d.entries[i])
		d.entries[i], d.isCopied[i] = bucket, true
	}
	if e, exists := d.entries[i][key]; exists {
		delete(d.entries[i], key)
		d.count(e, -1)
	}
}

// put stores e, and keeps it at least as long as the entry that it replaces.
func (d *draft) put(e Entry) Entry {
	if old, exists := d.get(e.Key); exists {
		e.keepUntil = laterDeadline(e.keepUntil, old.keepUntil)
	}
	d.remove(e.Key)
	d.entries[bucketOf(e.Key)][e.Key], d.changed = e, append(d.changed, e)
	d.count(e, 1)
	d.scheduleDrop(e)
	return e
}

// count adds e to the digests and counters if sign is 1, and subtracts it if sign is -1.
func (d *draft) count(e Entry, sign int) {
	hash := uint64(sign) * hashOf(e)
	d.buckets[bucketOf(e.Key)] += hash
	d.digest += hash
	d.size += sign
	if d.numSet >= 0 && e.IsSet(d.now) {
		d.numSet += sign
	}
}

// fits reports whether at most limit keys would be set after storing e.
func (d *draft) fits(e Entry, limit int) bool {
	if old, _ := d.get(e.Key); d.size < limit || !e.IsSet(d.now) || old.IsSet(d.now) {
		return true
	}
	if d.numSet < 0 {
		d.numSet = 0
		for e := range d.all {
			if e.IsSet(d.now) {
				d.numSet++
			}
		}
	}
	return d.numSet < limit
}

// trim removes the oldest deleted or expired entries until at most limit entries remain. All agents
// choose the same ones, so that their tables still converge.
func (d *draft) trim(limit int) {
	excess := d.size - limit
	if excess <= 0 {
		return
	}
	byAge := func(a, b Entry) int { return cmp.Or(a.Version.Compare(b.Version), strings.Compare(a.Key, b.Key)) }
	var oldest []Entry
	keepOldest := func() {
		slices.SortFunc(oldest, byAge)
		oldest = oldest[:min(len(oldest), excess)]
	}
	for e := range d.all {
		if e.IsSet(d.now) {
			continue
		}
		oldest = append(oldest, e)
		if len(oldest) == 2*excess {
			keepOldest()
		}
	}
	keepOldest()
	for _, e := range oldest {
		d.remove(e.Key)
	}
}
