package recent

import (
	"hash/maphash"

	"backhand/agent/control"
)

const (
	numMinutes  = 6 // the current minute and five complete ones
	maxKeyBytes = 160
	numSets     = 64
	setSize     = 16
	// numProtected is how many each of the busiest, slowest and most failing entries of a set are
	// safe from eviction.
	numProtected = 3
)

// counts are the statistics of some requests.
type counts struct {
	requests, errors, clientErrors uint32
	abandoned                      uint32
	timed                          uint32  // the requests that have a latency
	maxWait                        float32 // in seconds
	waitSum                        float64
}

func (c *counts) add(o counts) {
	c.requests = c.requests + o.requests
	c.errors = c.errors + o.errors
	c.clientErrors = c.clientErrors + o.clientErrors
	c.abandoned = c.abandoned + o.abandoned
	c.timed = c.timed + o.timed
	c.waitSum = c.waitSum + o.waitSum
	if o.maxWait > c.maxWait {
		c.maxWait = o.maxWait
	}
}

// table keeps the counts of the busiest, slowest and most failing keys in fixed memory.
//
// A key hashes to one set, which runs the Space-Saving algorithm: a new key replaces the entry with
// the lowest priority and inherits that priority. Keys that occur once therefore replace each
// other, and any key with more than a seventh of its set's requests stays. Counts are not inherited.
type table struct {
	seed    maphash.Seed
	hashes  [numSets][setSize]uint64 // 0: unused
	entries [numSets][setSize]entry
	hasLost [numMinutes]bool // counts of that minute were evicted
}

type entry struct {
	priority uint64 // the sum of priorities
	total    counts // the sum of minutes
	// Priorities expire with their minute. Otherwise inherited ones would outgrow all others.
	priorities [numMinutes]uint32
	minutes    [numMinutes]counts
	keyLen     uint8
	key        [maxKeyBytes]byte
}

func (t *table) add(key []byte, minute int, sample counts) {
	hash := maphash.Bytes(t.seed, key)
	hashes, set := &t.hashes[hash%numSets], &t.entries[hash%numSets]
	hash |= 1 // never 0; the set already tells this bit
	i := 0
	for i < setSize && hashes[i] != hash {
		i++
	}
	weight := sample.requests
	if i == setSize {
		// The first sample counts once. Otherwise each of a scanner's keys would look busy.
		sample = counts{
			1, min(sample.errors, 1), min(sample.clientErrors, 1), min(sample.abandoned, 1),
			min(sample.timed, 1), sample.maxWait, sample.waitSum / float64(weight),
		}
		i = chooseVictim(set)
		e := &set[i]
		for m := range e.minutes {
			t.hasLost[m] = t.hasLost[m] || e.minutes[m].requests > 0
		}
		*e = entry{priority: e.priority, priorities: e.priorities, keyLen: uint8(len(key))}
		copy(e.key[:], key)
		hashes[i] = hash
	}
	e := &set[i]
	e.priority += uint64(weight)
	e.priorities[minute] += weight
	e.total.add(sample)
	e.minutes[minute].add(sample)
}

// chooseVictim returns the entry with the lowest priority among those that are not protected.
func chooseVictim(set *[setSize]entry) int {
	for protected := 0; ; { // a bit mask; it gets at most 3*numProtected bits
		victim := -1
		for i := range set {
			if protected&(1<<i) == 0 && (victim < 0 || set[i].priority < set[victim].priority) {
				victim = i
			}
		}
		v := &set[victim].total
		asBusy, asSlow, asFailing := 0, 0, 0 // these include the victim
		for i := range set {
			c := &set[i].total
			if c.timed > 0 && c.waitSum*float64(v.timed) >= v.waitSum*float64(c.timed) {
				asSlow++
			}
			if c.requests >= v.requests {
				asBusy++
			}
			if c.errors+c.abandoned >= v.errors+v.abandoned {
				asFailing++
			}
		}
		if asBusy > numProtected && (v.timed == 0 || asSlow > numProtected) && asFailing > numProtected {
			return victim
		}
		protected |= 1 << victim
		if protected == 1<<setSize-1 { // only rounding could cause this
			return victim
		}
	}
}

// clearMinute removes the counts of a minute, and the keys that have no others.
func (t *table) clearMinute(minute int) {
	t.hasLost[minute] = false
	for s := range t.entries {
		for i := range t.entries[s] {
			if t.hashes[s][i] == 0 {
				continue
			}
			e := &t.entries[s][i]
			e.priority -= uint64(e.priorities[minute])
			e.priorities[minute] = 0
			e.minutes[minute] = counts{}
			e.total = counts{}
			for _, c := range e.minutes {
				e.total.add(c)
			}
			if e.total.requests == 0 {
				*e, t.hashes[s][i] = entry{}, 0
			}
		}
	}
}

// rows returns the sums over the given minutes of all keys with requests.
func (t *table) rows(minutes []int) (rows []control.TopRow) {
	for s := range t.entries {
		for i := range t.entries[s] {
			e := &t.entries[s][i]
			var sum counts
			for _, m := range minutes {
				sum.add(e.minutes[m])
			}
			if sum.requests > 0 {
				rows = append(rows, sum.row(string(e.key[:e.keyLen])))
			}
		}
	}
	return rows
}
