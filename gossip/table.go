package gossip

import (
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// Limits of a [Table]. They are needed because any accepted sender can invent nodes.
const (
	MaxNodes    = 16384 // nodes in the table; also the limit for remembered removed nodes
	MaxServices = 65536 // total farms of all nodes

	// MaxUnsealed limits the nodes that one source address can announce without encryption.
	MaxUnsealed = 256

	// Shown is how long a node stays in the table after it goes silent or leaves.
	Shown = time.Hour

	// ShownMost limits the silent nodes that stay that long. Beyond it, the most recently silent
	// are removed after minEvictionAge, so that a burst of fake nodes does not slow scans for an
	// hour.
	ShownMost = 1024

	// A full table evicts nodes that have been silent for minEvictionAge and for six intervals.
	// This takes a full scan, so it happens at most once per evictionInterval.
	minEvictionAge   = time.Minute
	evictionInterval = time.Second
)

// Result is the outcome of [Table.Observe] or [Table.ObserveNote].
type Result uint8

// Results. All but Added and Updated mean that the beat or note was not applied.
const (
	Added     Result = iota // the node is new
	Updated                 // the node was already known
	Replay                  // duplicate or out of date
	Own                     // our own datagram, looped back
	Clone                   // from another agent with our node ID
	Full                    // the table is full
	Malformed               // the parts of the beat are inconsistent
	Unsealed                // unencrypted, but the node recently sent encrypted beats
	Stranger                // a note from an unknown or silent node
	Flood                   // a note over the node's rate limit
)

// Table holds the state of the other nodes, identified by ID and never by source address. It is not
// safe for concurrent use, and callers supply the time.
//
// A beat is accepted only if its (boot, sequence) is higher than the node's last. This is also
// remembered for removed nodes, so that replayed beats cannot resurrect them. Encrypted beats are
// compared only with other encrypted beats, and while they keep arriving, unencrypted beats for the
// same node are rejected. So are those of a second agent at another address, while the node runs.
type Table struct {
	self         node.ID
	boot         uint64
	previousBoot uint64 // before the last SetBoot, or 0
	maxNodes     int
	maxServices  int

	nodes             map[node.ID]*tableEntry
	serviceCount      int                // total farms of all entries
	trafficCount      int                // total traffic records of all entries
	unencryptedByAddr map[netip.Addr]int // number of unencrypted nodes per source address
	sharedKeys        []node.KeyMark     // see internKeys
	lastEviction      time.Time

	duplicates map[duplicateKey]*duplicateAgent // agents that use another node's ID

	tombstones    map[node.ID]tombstone
	tombstoneRing []node.ID // in order of removal; the oldest is overwritten
	nextTombstone int       // next index in tombstoneRing
}

// NewTable returns an empty table for the node with the given ID and boot number.
func NewTable(self node.ID, boot uint64) *Table {
	return &Table{
		self: self, boot: boot, maxNodes: MaxNodes, maxServices: MaxServices,
		nodes: map[node.ID]*tableEntry{}, tombstones: map[node.ID]tombstone{}, unencryptedByAddr: map[netip.Addr]int{},
	}
}

// downgradeGuardIntervals is how long after an encrypted beat unencrypted ones are rejected.
const downgradeGuardIntervals = 3

// beatID identifies and orders the beats of one node.
type beatID struct{ boot, sequence uint64 }

// tombstone holds the replay protection state of a removed node.
type tombstone struct {
	lastAny, lastEncrypted beatID
	notes                  *noteState
	ringIndex              int // in tombstoneRing
}

// SetBoot changes this node's own boot number.
func (t *Table) SetBoot(boot uint64) { t.previousBoot, t.boot = t.boot, boot }

// Len returns the number of nodes in the table.
func (t *Table) Len() int { return len(t.nodes) }

// latest returns the entry of n's node if n belongs to the last beat that was accepted, or nil.
func (t *Table) latest(n *node.Node) *tableEntry {
	e := t.nodes[n.ID]
	if e == nil || e.lastBeat != (beatID{n.Boot, n.Sequence}) || e.keyID != n.Key {
		return nil
	}
	return e
}

// isSilent reports whether the node is in the table but has missed enough beats to count as gone.
func (t *Table) isSilent(id node.ID, now time.Time) bool {
	e := t.nodes[id]
	return e != nil && e.isSilent(now)
}

// Observe applies a beat, given its source address and arrival time. It retains only b's strings.
func (t *Table) Observe(b *wire.Beat, from netip.Addr, at time.Time) Result {
	n := &b.Node
	if n.ID == t.self {
		if n.Boot == t.boot || n.Boot == t.previousBoot { // older beats may still be in transit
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

// precedes reports whether n comes from a later beat than l.
func (l beatID) precedes(n *node.Node) bool {
	return n.Boot > l.boot || (n.Boot == l.boot && n.Sequence > l.sequence)
}

func partBit(part uint8) uint64 { return 1 << (part - 1) }

// addNode applies the first beat of a node that is not in the table.
func (t *Table) addNode(b *wire.Beat, from netip.Addr, at time.Time) Result {
	n := &b.Node
	m := t.tombstones[n.ID]
	if last := m.lastBeat(n.Key != 0); last != (beatID{}) && !last.precedes(n) {
		return Replay
	}
	if len(t.nodes) >= t.maxNodes || t.serviceCount+len(n.Services) > t.maxServices {
		t.evictSilent(at)
	}
	if len(t.nodes) >= t.maxNodes || (n.Key == 0 && t.unencryptedByAddr[from] >= MaxUnsealed) {
		return Full
	}
	e := &tableEntry{lastEncrypted: m.lastEncrypted, notes: m.notes, wantDetail: true, firstHeardAt: at}
	if r := t.checkFarms(e, b, true); r != Updated {
		return r
	}
	t.beginSequence(e, b, from, at)
	t.mergePart(e, b)
	t.nodes[n.ID] = e
	delete(t.tombstones, n.ID)
	return Added
}

// lastBeat returns the removed node's last encrypted beat, or its last beat of any kind.
func (m *tombstone) lastBeat(encrypted bool) beatID {
	if encrypted {
		return m.lastEncrypted
	}
	return m.lastAny
}

// checkFarms returns Updated if the beat's farms can be stored. first marks a new sequence.
func (t *Table) checkFarms(e *tableEntry, b *wire.Beat, first bool) Result {
	if !first && b.Parts != e.parts {
		return Malformed
	}
	fresh, added := 0, 0 // farms already seen in this sequence; farms new to the entry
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
			return Malformed // the farm appears in two parts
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

// beginSequence applies the node block of a new sequence.
func (t *Table) beginSequence(e *tableEntry, b *wire.Beat, from netip.Addr, at time.Time) {
	if b.Node.Boot != e.lastBeat.boot || (b.Node.Key == 0) != (e.keyID == 0) {
		// The agent restarted or was impersonated, so its previous farms no longer apply.
		t.serviceCount -= len(e.farms)
		e.farms = e.farms[:0]
		e.keys = nil
		e.leaving = false
		if e.detail != nil {
			e.detail.Labels = nil
			e.detail.Release, e.detail.Stats.Stale = "", 0
		}
	}
	t.countUnencrypted(e, -1)
	e.applyNodeBlock(b, from, at)
	t.countUnencrypted(e, 1)
}

// mergePart applies the farms and extensions of one part. Farms that no part mentions are removed
// once all parts have arrived or, if parts keep getting lost, after node.SilentBeats sequences.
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
	if state := b.Node.Deployment; len(state) > 0 {
		e.nextDeployment = e.deployment
		if !slices.Equal(e.deployment, state) {
			e.nextDeployment = slices.Clone(state)
		}
	}
	e.seenParts |= partBit(b.Part)
	whole := e.seenParts == partBit(e.parts)<<1-1
	t.mergeTraffic(e, b, whole)
	e.mergeAccess(b.Node.Access, whole)
	e.mergeRouteDigests(b.Node.RouteDigests, whole)
	e.mergeHostUse(&b.Node.Stats, whole)
	e.mergePages(b.Node.Pages, whole)
	e.mergeCheckedPages(b.Node.CheckedPages, whole)
	if whole {
		e.finishSequence()
	}
	t.serviceCount += len(e.farms)
}

// mergeHostUse stores the host's use from a part. It drops the use after a whole beat without any,
// or if its part keeps getting lost.
func (e *tableEntry) mergeHostUse(from *node.Stats, whole bool) {
	switch age := e.round - e.useRound; {
	case e.detail == nil:
	case from.Use.Cores > 0 || from.Disk.Path != "":
		e.detail.Stats.Use, e.detail.Stats.Disk, e.useRound = from.Use, from.Disk, e.round
	case whole && age > 0, age > node.SilentBeats:
		e.detail.Stats.Use, e.detail.Stats.Disk = node.HostUse{}, node.Disk{}
	}
}

// mergePages stores the counts of a part, and drops them after a whole beat without any.
func (e *tableEntry) mergePages(counts []node.PageCount, whole bool) {
	switch {
	case e.detail == nil:
	case len(counts) > 0:
		e.detail.Pages, e.pagesRound = slices.Clone(counts), e.round // published nodes share the old slice
	case whole && e.pagesRound != e.round:
		e.detail.Pages = nil
	}
}

// mergeCheckedPages stores the hashes of a part, and drops them after a whole beat without any.
func (e *tableEntry) mergeCheckedPages(hashes []uint64, whole bool) {
	switch {
	case e.detail == nil:
	case len(hashes) > 0:
		e.checksRound = e.round
		if !slices.Equal(e.detail.CheckedPages, hashes) {
			e.detail.CheckedPages = slices.Clone(hashes) // published nodes share the old slice
		}
	case whole && e.checksRound != e.round:
		e.detail.CheckedPages = nil
	}
}

// mergeAccess stores the access digests of a part, and drops them after a whole beat without any.
func (e *tableEntry) mergeAccess(digests []node.AccessDigest, whole bool) {
	switch {
	case e.detail == nil:
	case len(digests) > 0:
		e.accessRound = e.round
		if !slices.Equal(e.detail.Access, digests) {
			e.detail.Access = slices.Clone(digests) // published nodes share the old slice
		}
	case whole && e.accessRound != e.round:
		e.detail.Access = nil
	}
}

// internKeys returns a copy of keys that is shared between nodes, since most hold the same keys.
func (t *Table) internKeys(keys []node.KeyMark) []node.KeyMark {
	if !slices.Equal(t.sharedKeys, keys) {
		t.sharedKeys = slices.Clone(keys)
	}
	return t.sharedKeys
}

// countUnencrypted adjusts the count for e's source address if e is unencrypted.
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

// Expire removes the nodes that have sent no beat for an hour and returns their IDs. It keeps those
// that [Table.Find] has just returned, because requests may still pass although beats do not. If the
// clock was set back to before a node's last beat, its silence is counted from now.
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
	last := now // evictable nodes last heard after this time are removed
	if len(silent) > ShownMost {
		slices.SortFunc(silent, time.Time.Compare)
		last = silent[ShownMost-1]
	}
	return t.removeFunc(func(e *tableEntry) bool {
		return (now.Sub(e.receivedAt) >= Shown && !e.wasLookedUp(now)) || (e.isEvictable(now) && e.receivedAt.After(last))
	})
}

// evictSilent removes silent nodes early to make room. It never removes live nodes.
func (t *Table) evictSilent(now time.Time) {
	if since := now.Sub(t.lastEviction); since >= 0 && since < evictionInterval {
		return
	}
	t.lastEviction = now
	t.removeFunc(func(e *tableEntry) bool { return e.isEvictable(now) })
}

func (t *Table) removeFunc(silent func(*tableEntry) bool) (gone []node.ID) {
	for id, e := range t.nodes {
		if silent(e) {
			t.remove(id)
			gone = append(gone, id)
		}
	}
	return gone
}

// remove removes a node, which must be in the table.
func (t *Table) remove(id node.ID) {
	e := t.nodes[id]
	t.serviceCount -= len(e.farms)
	t.trafficCount -= len(e.traffic)
	t.countUnencrypted(e, -1)
	delete(t.nodes, id)
	t.addTombstone(id, e)
}

// addTombstone remembers a removed node's last beat, replacing the oldest tombstone if necessary.
func (t *Table) addTombstone(id node.ID, e *tableEntry) {
	if len(t.tombstoneRing) < t.maxNodes {
		t.tombstoneRing = append(t.tombstoneRing, node.ID{})
	}
	index := t.nextTombstone % t.maxNodes
	t.nextTombstone = index + 1
	old := t.tombstoneRing[index]
	if m, ok := t.tombstones[old]; ok && m.ringIndex == index { // otherwise it has since returned
		delete(t.tombstones, old)
	}
	t.tombstoneRing[index] = id
	t.tombstones[id] = tombstone{lastAny: e.lastBeat, lastEncrypted: e.lastEncrypted, notes: e.notes, ringIndex: index}
}

// AppendNodes appends all nodes to dst in unspecified order. The nodes are immutable and may be
// shared; repeated calls return the same pointer until the node's next beat.
func (t *Table) AppendNodes(dst []*node.Node) []*node.Node {
	for id, e := range t.nodes {
		dst = append(dst, e.publishedNode(id))
	}
	return dst
}
