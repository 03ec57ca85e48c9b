package pages

import (
	"encoding/binary"
	"sync/atomic"

	"backhand/gossip/pagekey"
)

// key identifies a page, a URL or a client. Those of pages are saved and sent to other agents.
type key uint64

func newKey(words ...string) key { return key(pagekey.Hash(words...)) }

// mark is a set of facts about a page or a client.
type mark uint32

const (
	wasServed mark = 1 << iota
	hasFailed      // since it was last served

	allMarks = wasServed | hasFailed
)

// markSlots is the size of a markTable. An entry lasts until about so many other keys have been
// set.
const markSlots = 1 << 14

// markTable is a lossy map of fixed size that takes no lock. Concurrent updates may be lost.
type markTable [markSlots]atomic.Uint32

// find returns the slot of k, and its value without marks. That value determines the slot.
func (t *markTable) find(k key) (*atomic.Uint32, uint32) {
	id := uint32(k) &^ uint32(allMarks)
	return &t[id/(1<<32/markSlots)], id
}

func (t *markTable) get(k key) mark {
	slot, id := t.find(k)
	if m := mark(slot.Load() ^ id); m <= allMarks {
		return m
	}
	return 0
}

func (t *markTable) set(k key, m mark) {
	if slot, id := t.find(k); slot.Load() != id|uint32(m) {
		slot.Store(id | uint32(m))
	}
}

// addFailure sets hasFailed, and returns the marks before.
func (t *markTable) addFailure(k key) mark {
	before := t.get(k)
	t.set(k, before|hasFailed)
	return before
}

// marshal returns the keys that were served.
func (t *markTable) marshal() (b []byte) {
	for i := range t {
		if v := t[i].Load(); mark(v)&wasServed != 0 {
			b = binary.BigEndian.AppendUint32(b, v)
		}
	}
	return b
}

func (t *markTable) unmarshal(b []byte) {
	for ; len(b) >= 4; b = b[4:] {
		t.set(key(binary.BigEndian.Uint32(b)), wasServed)
	}
}
