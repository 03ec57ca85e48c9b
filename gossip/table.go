package gossip

import (
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// Bounds of a [Table]. Whoever may send us beats could make up any number of nodes.
const (
	MaxNodes    = 16384 // nodes known at a time, and as many of those that are gone
	MaxServices = 65536 // farms of all nodes together

	// MaxUnsealed is how many nodes are listed that one address has announced without a key: it could make up any number.
	MaxUnsealed = 256

	// Shown is how long a node that fell silent, or left, is still listed.
	Shown = time.Hour

	// ShownMost is how many silent nodes are listed for that long. Of more, those that fell silent last go after roomAfter:
	// a burst of beats of made-up nodes shall not cost every look at the table for an hour.
	ShownMost = 1024

	// Where there is no room for a new node, those that have been silent for minEvictionAge, and for six of their intervals,
	// make it; they are looked for at most once in roomEvery, since that takes a walk through all.
	minEvictionAge   = time.Minute
	evictionInterval = time.Second
)

// Result is what [Table.Observe] did with a beat.
type Result uint8

// The results. From Replay on they leave the table as it was.
const (
	Added     Result = iota // of a node that was not listed
	Updated                 // of a node that was
	Replay                  // known already, or older than what is known
	Own                     // our own, come back
	Clone                   // of an agent that has our node id, but is not we
	Full                    // there is no room for it
	Malformed               // its parts do not fit together
	Unsealed                // of a node that seals its beats, as was heard a moment ago
	Stranger                // a note of a node that is not listed, or is silent
	Flood                   // a note too many of one node
)

// Table is what is known of the other nodes. It has no lock and no clock: one goroutine at a time may use it, and time
// comes in. Nodes are told apart by their id alone, never by where a beat came from.
//
// Of each node only a greater (boot, sequence) is taken than the last. That is remembered for nodes that are no longer
// listed, too, so that beats of old cannot be played again to raise the dead. Beats that are sealed are compared with those
// that were, whatever somebody without a key has said in between; and what he says counts for nothing as long as the node
// itself is heard.
type Table struct {
	self         node.ID
	boot         uint64
	previousBoot uint64 // boot before the last SetBoot; 0 if there was none
	maxNodes     int
	maxServices  int

	nodes             map[node.ID]*tableEntry
	serviceCount      int                // farms of all entries
	trafficCount      int                // and those of which they tell how their clients fare
	unencryptedByAddr map[netip.Addr]int // nodes that were not sealed, by the address that they came from
	sharedKeys        []node.KeyMark     // that some node holds, see held
	lastEviction      time.Time

	duplicates map[duplicateKey]*duplicateAgent // nodes that two agents take themselves for

	tombstones    map[node.ID]tombstone
	tombstoneRing []node.ID // as they went; the oldest makes room
	nextTombstone int       // place in goneRing that is taken next
}

// NewTable returns an empty table for the node with that id and boot.
func NewTable(self node.ID, boot uint64) *Table {
	return &Table{
		self: self, boot: boot, maxNodes: MaxNodes, maxServices: MaxServices,
		nodes: map[node.ID]*tableEntry{}, tombstones: map[node.ID]tombstone{}, unencryptedByAddr: map[netip.Addr]int{},
	}
}

// downgradeGuardIntervals is for how many intervals a node that sealed its beats is not believed to have stopped that.
const downgradeGuardIntervals = 3

// beatID is which beat of a node was the last.
type beatID struct{ boot, sequence uint64 }

// tombstone is the last that came from a node that is gone.
type tombstone struct {
	lastAny, lastEncrypted beatID
	notes                  *noteState
	ringIndex              int // in goneRing
}

// SetBoot changes our own boot.
func (t *Table) SetBoot(boot uint64) { t.previousBoot, t.boot = t.boot, boot }

// Len returns how many nodes are listed.
func (t *Table) Len() int { return len(t.nodes) }

// isSilent reports whether the node is listed, and has not been heard for so long that all take it for gone.
func (t *Table) isSilent(id node.ID, now time.Time) bool {
	e := t.nodes[id]
	return e != nil && now.Sub(e.receivedAt) > node.Beats(e.interval, node.SilentBeats)
}

// Observe takes in a beat that came from that address at that time. It keeps nothing of b but its strings.
func (t *Table) Observe(b *wire.Beat, from netip.Addr, at time.Time) Result {
	n := &b.Node
	if n.ID == t.self {
		if n.Boot == t.boot || n.Boot == t.previousBoot { // of before SetBoot some may still be on their way
			return Own
		}
		return Clone
	}
	e := t.nodes[n.ID]
	if e == nil {
		return t.addNode(b, from, at)
	}
	if e.startsNewSequence(n, at) {
		if r := t.checkFarms(e, b, true); r != Updated {
			return r
		}
		t.beginSequence(e, b, from, at)
	} else {
		otherBeat := e.lastBeat != beatID{n.Boot, n.Sequence} || (n.Key == 0) != (e.keyID == 0)
		switch {
		case otherBeat && n.Key == 0 && e.recentlyEncrypted(at):
			return Unsealed
		case otherBeat || e.seenParts&partBit(b.Part) != 0:
			t.recordDuplicate(e, n, from, at)
			return Replay
		}
		if r := t.checkFarms(e, b, false); r != Updated {
			return r
		}
	}
	t.mergePart(e, b)
	return Updated
}

// precedes reports whether n was announced after that.
func (l beatID) precedes(n *node.Node) bool {
	return n.Boot > l.boot || n.Boot == l.boot && n.Sequence > l.sequence
}

func partBit(part uint8) uint64 { return 1 << (part - 1) }

// addNode takes in the first beat of a node that is not listed.
func (t *Table) addNode(b *wire.Beat, from netip.Addr, at time.Time) Result {
	n := &b.Node
	m := t.tombstones[n.ID]
	if last := m.lastBeat(n.Key != 0); last != (beatID{}) && !last.precedes(n) {
		return Replay
	}
	if len(t.nodes) >= t.maxNodes || t.serviceCount+len(n.Services) > t.maxServices {
		t.evictSilent(at)
	}
	if len(t.nodes) >= t.maxNodes || n.Key == 0 && t.unencryptedByAddr[from] >= MaxUnsealed {
		return Full
	}
	e := &tableEntry{lastEncrypted: m.lastEncrypted, notes: m.notes, wantDetail: true}
	if r := t.checkFarms(e, b, true); r != Updated {
		return r
	}
	t.beginSequence(e, b, from, at)
	t.mergePart(e, b)
	t.nodes[n.ID] = e
	delete(t.tombstones, n.ID)
	return Added
}

// lastBeat returns which beat of a node that is gone was the lastBeat, of those that were sealed or of all.
func (m *tombstone) lastBeat(encrypted bool) beatID {
	if encrypted {
		return m.lastEncrypted
	}
	return m.lastAny
}

// checkFarms returns Updated if the farms of the beat can be taken in; first says that it begins a new sequence.
func (t *Table) checkFarms(e *tableEntry, b *wire.Beat, first bool) Result {
	if !first && b.Parts != e.parts {
		return Malformed
	}
	fresh, added := 0, 0 // farms that this sequence told of already; that the entry has not got
	if !first {
		for i := range e.farms {
			if e.farms[i].round == e.round {
				fresh++
			}
		}
	}
	for i := range b.Node.Services {
		f := e.findFarm(b.Node.Services[i].Farm)
		switch {
		case f == nil:
			added++
		case !first && f.round == e.round:
			return Malformed // the farm is in two parts
		}
	}
	switch {
	case fresh+len(b.Node.Services) > node.MaxFarms:
		return Malformed
	case t.serviceCount+added > t.maxServices:
		return Full
	}
	return Updated
}

// beginSequence takes the node block of a new sequence.
func (t *Table) beginSequence(e *tableEntry, b *wire.Beat, from netip.Addr, at time.Time) {
	if b.Node.Boot != e.lastBeat.boot || (b.Node.Key == 0) != (e.keyID == 0) {
		// The agent was started anew, or somebody else spoke in its name. What it served before says nothing.
		t.serviceCount -= len(e.farms)
		e.farms, e.keys, e.leaving = e.farms[:0], nil, false
		if e.detail != nil {
			e.detail.Labels, e.detail.Release = nil, ""
		}
	}
	t.countUnencrypted(e, -1)
	e.applyNodeBlock(b, from, at)
	t.countUnencrypted(e, 1)
}

// mergePart takes the farms of a part, and of the first one the labels. Once all parts came, farms that are in none of them go;
// until then they stay, since the part that tells of them may only be late or lost. But a part that never comes is as good as silence.
func (t *Table) mergePart(e *tableEntry, b *wire.Beat) {
	e.published = nil
	t.serviceCount -= len(e.farms)
	for i := range b.Node.Services {
		s := &b.Node.Services[i]
		f := e.findFarm(s.Farm)
		if f == nil {
			f = e.allocFarm()
			*f = farmEntry{hash: node.MemberHash(b.Node.ID, s.Farm)}
		}
		e.updateFarm(f, s, uint16(b.Part)<<8+uint16(i))
	}
	if e.detail != nil && b.Node.Release != "" {
		e.detail.Release, e.detail.Stats.Stale = b.Node.Release, b.Node.Stats.Stale
	}
	if b.Part == 1 {
		if e.detail != nil && !slices.Equal(e.detail.Labels, b.Node.Labels) {
			e.detail.Labels = slices.Clone(b.Node.Labels)
		}
		if !slices.Equal(e.keys, b.Node.Keys) {
			e.keys = t.internKeys(b.Node.Keys)
		}
	}
	e.farms = slices.DeleteFunc(e.farms, func(f farmEntry) bool { return e.round-f.round > node.SilentBeats })
	e.seenParts |= partBit(b.Part)
	whole := e.seenParts == partBit(e.parts)<<1-1
	t.mergeTraffic(e, b, whole)
	e.mergeAccess(b.Node.Access, whole)
	if whole {
		e.finishSequence()
	}
	t.serviceCount += len(e.farms)
}

// mergeAccess stores the access digests of a part, and drops them after a whole beat without any.
func (e *tableEntry) mergeAccess(digests []node.AccessDigest, whole bool) {
	switch {
	case e.detail == nil:
	case len(digests) > 0:
		if e.accessRound = e.round; !slices.Equal(e.detail.Access, digests) {
			e.detail.Access = slices.Clone(digests) // published nodes share the old slice
		}
	case whole && e.accessRound != e.round:
		e.detail.Access = nil
	}
}

// internKeys returns a copy of the keys that a node holds; most hold the same, and share it.
func (t *Table) internKeys(keys []node.KeyMark) []node.KeyMark {
	if !slices.Equal(t.sharedKeys, keys) {
		t.sharedKeys = slices.Clone(keys)
	}
	return t.sharedKeys
}

// countUnencrypted keeps the account of who announces how many nodes without a key.
func (t *Table) countUnencrypted(e *tableEntry, by int) {
	if e.keyID != 0 || !e.from.IsValid() {
		return
	}
	if n := t.unencryptedByAddr[e.from] + by; n > 0 {
		t.unencryptedByAddr[e.from] = n
	} else {
		delete(t.unencryptedByAddr, e.from)
	}
}

// Expire takes nodes off the list that have been silent for an hour, be it that they left or that they fell silent, and
// returns their ids. If now is before a node was heard, then the clock was set back; its silence counts from now.
func (t *Table) Expire(now time.Time) []node.ID {
	var silent []time.Time
	for _, e := range t.nodes {
		if e.receivedAt.After(now) {
			e.receivedAt, e.published = now, nil
		}
		if e.isEvictable(now) {
			silent = append(silent, e.receivedAt)
		}
	}
	last := now // of those that are silent, who was heard after that goes
	if len(silent) > ShownMost {
		slices.SortFunc(silent, time.Time.Compare)
		last = silent[ShownMost-1]
	}
	return t.removeFunc(func(e *tableEntry) bool {
		return now.Sub(e.receivedAt) >= Shown || e.isEvictable(now) && e.receivedAt.After(last)
	})
}

// evictSilent takes the silent off the list before their hour is over. The living are never touched.
func (t *Table) evictSilent(now time.Time) {
	if since := now.Sub(t.lastEviction); since >= 0 && since < evictionInterval {
		return
	}
	t.lastEviction = now
	t.removeFunc(func(e *tableEntry) bool { return e.isEvictable(now) })
}

func (t *Table) removeFunc(silent func(*tableEntry) bool) (gone []node.ID) {
	for id, e := range t.nodes {
		if !silent(e) {
			continue
		}
		t.serviceCount -= len(e.farms)
		t.trafficCount -= len(e.traffic)
		t.countUnencrypted(e, -1)
		delete(t.nodes, id)
		t.addTombstone(id, e)
		gone = append(gone, id)
	}
	return gone
}

// addTombstone notes the last that came from a node. Of those noted longest ago one is forgotten, if there are too many.
func (t *Table) addTombstone(id node.ID, e *tableEntry) {
	if len(t.tombstoneRing) < t.maxNodes {
		t.tombstoneRing = append(t.tombstoneRing, node.ID{})
	}
	index := t.nextTombstone % t.maxNodes
	t.nextTombstone = index + 1
	old := t.tombstoneRing[index]
	if m, ok := t.tombstones[old]; ok && m.ringIndex == index { // else it came back, and perhaps went again later
		delete(t.tombstones, old)
	}
	t.tombstoneRing[index] = id
	t.tombstones[id] = tombstone{lastAny: e.lastBeat, lastEncrypted: e.lastEncrypted, notes: e.notes, ringIndex: index}
}

// AppendNodes appends all nodes that are listed, in no order. They never change and may be shared; of one that was not
// heard since, the next call returns the same.
func (t *Table) AppendNodes(dst []*node.Node) []*node.Node {
	for id, e := range t.nodes {
		dst = append(dst, e.publishedNode(id))
	}
	return dst
}
