package gossip

import (
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// tableEntry is a node that is listed. What tells its beats apart, and what sums and the focus are made of, is kept of every node;
// all else only of those that are looked at: of ten thousand nodes, a front works with a few hundred.
type tableEntry struct {
	lastBeat       beatID // beat that was taken
	name           string
	addr           netip.AddrPort
	from           netip.Addr
	receivedAt     time.Time
	sampleAge      time.Duration // of the sample, when it was sent
	interval       time.Duration
	state          node.State
	keyID          uint8 // that the last beat was sealed with; 0: none
	tls            bool
	direct         bool
	acme           bool
	reportsTraffic bool
	leaving        bool // said that it leaves; nothing it says later in this boot takes that back
	wantDetail     bool // somebody looks at it: the next beat brings the detail

	speed, load, dispatched float64        // as in node.Stats
	keys                    []node.KeyMark // that it holds; shared with other nodes, never written to
	farms                   []farmEntry
	traffic                 []trafficEntry

	lastEncrypted   beatID     // beat that came sealed; zero: none did
	lastEncryptedAt time.Time  // when that was
	notes           *noteState // what came of its notes; nil: none did

	parts       uint8
	round       uint32 // counts sequences
	accessRound uint32 // the last round that had access digests
	seenParts   uint64 // a bit for each part of the newest sequence that came

	// detail is the node as it announced itself, but for what stands above; nil: nobody looks. Its Labels are never written
	// to, since what was published shares them.
	detail     *node.Node
	published  *node.Node // made when asked for; nil if something changed since
	lookedUpAt int64      // when somebody asked for it by its id, see node.Nanos
}

// farmEntry is one of an entry, of which the newest sequence that is whole, or a part of a newer one, told.
type farmEntry struct {
	name     string
	hash     uint64 // node.MemberHash
	round    uint32
	position uint16 // in the sequence of that round, by part and then within it
	ready    bool

	slots, mu, average float64       // as in node.Service
	service            *node.Service // all that was announced; nil: see entry.detail
}

// applyNodeBlock takes the node block of a new sequence.
func (e *tableEntry) applyNodeBlock(b *wire.Beat, from netip.Addr, at time.Time) {
	n := &b.Node
	e.lastBeat = beatID{n.Boot, n.Sequence}
	e.addr, e.from, e.receivedAt, e.sampleAge, e.interval = n.Addr, from, at, n.SampleAge, n.Interval
	e.state, e.keyID, e.tls, e.direct = n.State, n.Key, n.TLS, n.Direct
	e.name, e.acme = n.Name, n.ACME
	e.speed, e.load, e.dispatched = n.Stats.Speed, n.Stats.Load1, n.Stats.Dispatched
	e.reportsTraffic = n.Counts
	if e.keyID != 0 {
		e.lastEncrypted, e.lastEncryptedAt = e.lastBeat, at
	}
	e.leaving = e.leaving || e.state == node.Leaving
	if e.leaving {
		e.state = node.Leaving
	}
	e.parts, e.seenParts = b.Parts, 0
	e.round++
	if e.detail == nil && e.wantDetail {
		e.detail = new(node.Node)
	}
	if e.detail != nil {
		labels, release, access := e.detail.Labels, e.detail.Release, e.detail.Access // which not every part has
		*e.detail = *n
		e.detail.Traffic, e.detail.Access = nil, access
		e.detail.Labels, e.detail.Release, e.detail.Services, e.detail.Keys = labels, release, nil, nil
	}
}

// updateFarm takes what a part tells of a farm.
func (e *tableEntry) updateFarm(f *farmEntry, s *node.Service, position uint16) {
	f.name, f.round, f.position, f.ready = s.Farm, e.round, position, s.Ready
	f.slots, f.mu, f.average = s.Slots, s.Mu, s.Average
	if e.detail == nil {
		return
	}
	if f.service == nil {
		f.service = new(node.Service)
	}
	pushed := f.service.Pushed // never written to, as Labels
	if !slices.Equal(pushed, s.Pushed) {
		pushed = append([]node.Stat(nil), s.Pushed...)
	}
	*f.service = *s
	f.service.Pushed = pushed
}

// dropDetail drops all that only those who look at the node need.
func (e *tableEntry) dropDetail() {
	e.wantDetail, e.detail, e.published = false, nil, nil
	for i := range e.farms {
		e.farms[i].service = nil
	}
}

// fillSummary makes n the node with that id as far as it is known of everybody, without its farms.
func (e *tableEntry) fillSummary(id node.ID, n *node.Node) {
	*n = node.Node{
		ID: id, Boot: e.lastBeat.boot, Sequence: e.lastBeat.sequence, Addr: e.addr, TLS: e.tls, Direct: e.direct, State: e.state,
		Interval: e.interval, Stats: node.Stats{Speed: e.speed, Load1: e.load, Dispatched: e.dispatched},
		Heard: e.receivedAt, SampleAge: e.sampleAge, From: e.from, Key: e.keyID, Keys: e.keys, Counts: e.reportsTraffic, Name: e.name, ACME: e.acme,
	}
}

// publishedNode returns the node with that id as others may have it. If nobody has looked at it, that is what is kept of everybody.
func (e *tableEntry) publishedNode(id node.ID) *node.Node {
	if e.published != nil {
		return e.published
	}
	n := new(node.Node)
	if e.detail == nil {
		e.fillSummary(id, n)
	} else {
		*n = *e.detail
		n.Heard, n.From, n.State, n.Keys = e.receivedAt, e.from, e.state, e.keys
	}
	n.Services = e.appendServices(make([]node.Service, 0, len(e.farms)))
	n.Traffic = e.appendTraffic(nil)
	e.published = n
	return n
}

func (e *tableEntry) appendServices(dst []node.Service) []node.Service {
	for i := range e.farms {
		f := &e.farms[i]
		if f.service != nil {
			dst = append(dst, *f.service)
			continue
		}
		dst = append(dst, node.Service{Farm: f.name, Ready: f.ready, Slots: f.slots, Mu: f.mu, Average: f.average})
	}
	return dst
}

func (e *tableEntry) findFarm(name string) *farmEntry {
	for i := range e.farms {
		if e.farms[i].name == name {
			return &e.farms[i]
		}
	}
	return nil
}

// allocFarm returns a place for one more farm: of a node that has as many as it may, one that this sequence has not told of.
// There is such a one, see fits.
func (e *tableEntry) allocFarm() *farmEntry {
	if len(e.farms) < node.MaxFarms {
		e.farms = append(e.farms, farmEntry{})
		return &e.farms[len(e.farms)-1]
	}
	oldest := &e.farms[0]
	for i := range e.farms {
		if e.farms[i].round < oldest.round {
			oldest = &e.farms[i]
		}
	}
	return oldest
}

// finishSequence puts the farms of a sequence of which all parts came in order, and drops those of which none told.
func (e *tableEntry) finishSequence() {
	e.farms = slices.DeleteFunc(e.farms, func(f farmEntry) bool { return f.round != e.round })
	slices.SortFunc(e.farms, func(a, b farmEntry) int { return int(a.position) - int(b.position) })
}

// ageAt returns how old what is known of the node is at the time now, as node.Node.Age.
func (e *tableEntry) ageAt(now time.Time) time.Duration {
	return max(0, now.Sub(e.receivedAt)) + e.sampleAge
}

// recentlyEncrypted reports whether the node is known to seal its beats.
func (e *tableEntry) recentlyEncrypted(at time.Time) bool {
	return e.lastEncrypted != beatID{} && at.Sub(e.lastEncryptedAt) <= downgradeGuardIntervals*e.interval
}

// startsNewSequence reports whether n begins a new sequence of the node.
func (e *tableEntry) startsNewSequence(n *node.Node, at time.Time) bool {
	if n.Key != 0 {
		return e.lastEncrypted.precedes(n)
	}
	return (e.lastBeat.precedes(n) || e.allowsBootRollback(n, at)) && !e.recentlyEncrypted(at)
}

// allowsBootRollback reports whether the node speaks in an earlier boot, and nobody does in the later one any more. Without keys anybody can
// send one beat with the greatest boot that there is, and the node itself has none above it: that must not silence it for ever.
// Sealed beats are never taken so, since they can be played again.
func (e *tableEntry) allowsBootRollback(n *node.Node, at time.Time) bool {
	return e.keyID == 0 && n.Boot < e.lastBeat.boot && at.Sub(e.receivedAt) > node.Beats(e.interval, node.SilentBeats)
}

// isEvictable reports whether a node was not heard for so long that it may go if there are too many of them.
func (e *tableEntry) isEvictable(now time.Time) bool {
	return now.Sub(e.receivedAt) >= max(minEvictionAge, 6*e.interval)
}

// trafficEntry is how the clients of a node fare with one farm. It is kept of every node, in focus or not: the sums are of all users.
type trafficEntry struct {
	node.Traffic
	round uint32 // that told of it last
}

// mergeTraffic takes what a part tells; whole says that all parts of its sequence are there now. As with the farms that a node serves,
// what may be in a part that was lost stays for a few beats. There is room for as many; beyond that, only the figures are left out.
func (t *Table) mergeTraffic(e *tableEntry, b *wire.Beat, whole bool) {
	t.trafficCount -= len(e.traffic)
	for i := range b.Node.Traffic {
		record, at := trafficEntry{b.Node.Traffic[i], e.round}, 0
		for at < len(e.traffic) && e.traffic[at].Farm != record.Farm {
			at++
		}
		if at < len(e.traffic) {
			e.traffic[at] = record
		} else if at < node.MaxFarms && t.trafficCount+at < t.maxServices {
			e.traffic = append(e.traffic, record)
		}
	}
	e.traffic = slices.DeleteFunc(e.traffic, func(f trafficEntry) bool { return whole && f.round != e.round || e.round-f.round > node.SilentBeats })
	if len(e.traffic) < cap(e.traffic)/2 { // the bound is one of memory
		e.traffic = append([]trafficEntry(nil), e.traffic...)
	}
	t.trafficCount += len(e.traffic)
}

func (e *tableEntry) appendTraffic(dst []node.Traffic) []node.Traffic {
	dst = slices.Grow(dst, len(e.traffic))
	for i := range e.traffic {
		dst = append(dst, e.traffic[i].Traffic)
	}
	return dst
}
