package pages

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
)

// A page is slow if it takes lateFactor times its usual time, and minDelay more.
const (
	lateFactor = 2.5
	minDelay   = 250 * time.Millisecond
	// A page that usually takes maxUsualTime is an export or a report. Several at once delay each
	// other, so it is not compared.
	maxUsualTime = 2 * time.Second
	// A page that usually takes at most maxQuickTime is quick. A client that repeats one is a monitor,
	// which on a quiet site would outnumber the visitors.
	maxQuickTime = 20 * time.Millisecond
	// A response that takes an eighth of the usual time has come from a cache.
	cacheHitLevels = 3 * node.LevelsPerDoubling
	// maxLearningPause limits how quickly a usual time follows a change, however busy the page is.
	maxLearningPause = 10 * time.Minute
	// An entry that has not learned for so long yields its slot to another page.
	idleEntryAge = 24 * time.Hour
)

var (
	maxUsualLevel = node.LevelOf(maxUsualTime)
	maxQuickLevel = node.LevelOf(maxQuickTime)
)

// usualTime estimates the time within which four in five requests for a page end. A mean would make
// every cache miss of a page that is mostly cached look slow.
type usualTime struct {
	tag       uint32     // identifies the page; 0 in an empty slot
	level     node.Level // of that time
	samples   uint8      // up to maxSamples
	client    uint8      // a few bits of the last one's key
	learnedAt uint32     // Unix seconds, modulo clockRange
}

const maxSamples, clockRange = 15, 1 << 20

func (u usualTime) pack() uint64 {
	return uint64(u.tag)<<42 | uint64(u.level)<<32 | uint64(u.samples)<<28 | uint64(u.client)<<20 | uint64(u.learnedAt)
}

func unpackUsualTime(v uint64) usualTime {
	return usualTime{uint32(v >> 42), node.Level(v>>32) & node.MaxLevel, uint8(v>>28) & maxSamples, uint8(v >> 20), uint32(v) % clockRange}
}

func (u usualTime) age(now uint32) time.Duration {
	return time.Duration((now-u.learnedAt)%clockRange) * time.Second
}

// isDue reports whether u takes another sample. The pause doubles with each.
func (u usualTime) isDue(now uint32) bool {
	return u.age(now) >= min(time.Second<<u.samples/2, maxLearningPause)
}

// learn adds a sample. In the end, a longer one moves the level four times as far as a shorter one.
func (u *usualTime) learn(sample node.Level, now uint32) {
	const busyPause = 10 * time.Second
	step, n := int(sample)-int(u.level), int(u.samples)+1
	switch {
	case step > 0 && n > 3:
		step, n = min(step, node.LevelsPerDoubling), min(n, 4)
	case step > 0 && u.age(now) <= busyPause:
		n = 1 // a busy page with a lucky first sample would begin a spell, which stops all learning
	case n > 8: // a first sample from a cold cache is soon forgotten
		step = max(step, -node.LevelsPerDoubling)
	}
	u.level = node.Level(int(u.level) + step/n)
	u.samples, u.learnedAt = min(u.samples+1, maxSamples), now%clockRange
}

// isSlow reports whether a request took far longer than usual.
func (u usualTime) isSlow(took time.Duration) bool {
	return took > minDelay && took > max(time.Duration(lateFactor*float64(u.level.Duration())), u.level.Duration()+minDelay)
}

// usualTimes is a lossy map of fixed size that takes no lock. Concurrent updates may be lost.
type usualTimes [markSlots]atomic.Uint64

func tagOf(k key) uint32 { return uint32(k>>42) | 1 }

// get returns the entry of k, and whether there is one.
func (t *usualTimes) get(k key) (usualTime, bool) {
	u := unpackUsualTime(t[k%markSlots].Load())
	return u, u.tag == tagOf(k)
}

func (t *usualTimes) set(k key, u usualTime) { t[k%markSlots].Store(u.pack()) }

// add begins the entry of k, unless its slot holds a page that is in use. A crawler thus displaces
// only the pages that it has added.
func (t *usualTimes) add(k key, level node.Level, client uint8, now uint32) {
	if old, _ := t.get(k); old.samples <= 1 || old.age(now) > idleEntryAge {
		t.set(k, usualTime{tagOf(k), level, 1, client, now % clockRange})
	}
}

// UsualTime returns the usual time of a page, or 0 if it has none.
func (c *Component) UsualTime(page pagekey.Key) time.Duration {
	if u, isKnown := c.usual.get(key(page.OnSite)); isKnown {
		return u.level.Duration()
	}
	return 0
}

const savedEntrySize = 2 + 8

func (t *usualTimes) marshal() (b []byte) {
	for i := range t {
		if v := t[i].Load(); v != 0 {
			b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(b, uint16(i)), v)
		}
	}
	return b
}

func (t *usualTimes) unmarshal(b []byte) {
	for ; len(b) >= savedEntrySize; b = b[savedEntrySize:] {
		t[binary.BigEndian.Uint16(b)%markSlots].Store(binary.BigEndian.Uint64(b[2:]))
	}
}
