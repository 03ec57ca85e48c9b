package gossip

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// A node that stops receiving a peer's beats from the group asks that peer directly: it sends its
// own beats there by unicast, with node.Node.Asks set. The peer answers with its beats and notes
// for as long as it is asked. Answers do not ask, so unicast ends when the group delivers again.

const (
	// maxDirectSendRate limits the datagrams per second, and in a burst. Over ten seconds, they stay
	// below maxUnicastSendRate.
	maxDirectSendRate = 224
	// maxDirectPerBeat leaves a part of that rate to notes. If more peers need a beat, they take
	// turns, except for the fronts.
	maxDirectPerBeat = 160

	// A peer that does not answer is asked after pauses of a fraction of its silence.
	askBackoffDivisor = 10
	maxAskPause       = 30 * time.Second
)

// directPeer is a node that has been heard through a multicast group or by broadcast.
type directPeer struct {
	name     string
	addr     netip.Addr // the source of its beats
	interval time.Duration
	beatSize int  // bytes in all parts of its last beat
	isFront  bool // it accepts clients, or serves no farm
	isSealed bool // its beats are encrypted

	via *link // that delivered its last beat; nil if none has
	// mayBeRemote is set if that beat came by unicast and named no group, as from a host that lists
	// this one. Such a peer may be beyond the groups' TTL.
	mayBeRemote bool

	addedAt time.Time // when this process learned of it
	heardAt time.Time // on any path, also by an earlier process
	groupAt time.Time // by another path than the direct one; zero if never
	sentAt  time.Time // of the last beat that was sent to it directly

	// It has asked this node from asksSince to askedAt, and may be sent credit more bytes.
	asksSince, askedAt time.Time
	credit             int
}

// directPeers decides which peers get datagrams by unicast. It does no locking and reads no clock.
type directPeers struct {
	byID map[node.ID]*directPeer

	budget   float64 // datagrams that may be sent now
	budgetAt time.Time
	reserved int // the part of budget that the next beat will need
}

// arrivalPath is the way in which a datagram has arrived.
type arrivalPath uint8

const (
	pathListed arrivalPath = iota // from gossip.peers or memberlist
	pathGroup                     // by multicast or broadcast
	pathDirect                    // by unicast to the group's port
)

// recordBeat records a datagram of size bytes with a part of the node's latest beat. It may be a
// second copy, from another path. recordBeat reports whether the node has just begun to ask.
func (d *directPeers) recordBeat(e *tableEntry, n *node.Node, size int, path arrivalPath, via *link, now time.Time) (beginsToAsk bool) {
	p := d.byID[n.ID]
	if p == nil && !e.leaving && (path != pathListed || n.Asks) {
		p = d.add(n.ID, e.from, now)
	}
	if p == nil {
		return false
	}
	p.name, p.addr, p.interval = e.name, e.from, e.interval
	p.beatSize = size * int(e.parts)
	p.isFront = len(e.farms) == 0 || e.dispatched > 0
	p.isSealed = e.keyID != 0
	p.via, p.mayBeRemote = via, path != pathGroup && len(n.Groups) == 0
	p.heardAt = now
	if path != pathDirect {
		p.groupAt = now
	}
	if !n.Asks {
		return false
	}
	beginsToAsk = !p.isAsking(now)
	if now.Sub(p.askedAt) > node.Beats(p.interval, quietAfterBeats) {
		p.asksSince = now
	}
	p.askedAt, p.credit = now, addReplyCredit(p.credit, size)
	return beginsToAsk
}

// add adds a peer in place of those that no longer use its address. It returns nil if there are too
// many.
func (d *directPeers) add(id node.ID, addr netip.Addr, now time.Time) *directPeer {
	if d.byID == nil {
		d.byID = map[node.ID]*directPeer{}
	}
	if len(d.byID) >= MaxPeers {
		return nil
	}
	maps.DeleteFunc(d.byID, func(_ node.ID, p *directPeer) bool { return p.addr == addr && p.isSilent(now) })
	d.byID[id] = &directPeer{addr: addr, interval: time.Second, addedAt: now}
	return d.byID[id]
}

// silence returns for how long this process has known the peer without hearing it.
func (p *directPeer) silence(now time.Time) time.Duration {
	return min(now.Sub(p.heardAt), now.Sub(p.addedAt))
}

func (p *directPeer) isSilent(now time.Time) bool {
	return p.silence(now) > node.Beats(p.interval, node.SilentBeats)
}

// missesGroup reports whether the peer's last beats have not come through the group.
func (p *directPeer) missesGroup(now time.Time) bool {
	return now.Sub(p.groupAt) > node.Beats(p.interval, quietAfterBeats)
}

func (p *directPeer) isAsking(now time.Time) bool {
	return now.Sub(p.askedAt) <= node.Beats(p.interval, node.SilentBeats)
}

// needsAsking reports whether this node's next beat should ask the peer. That includes one that has
// left, because it may return while the group does not work.
func (p *directPeer) needsAsking(now time.Time) bool {
	return p.missesGroup(now) && now.Sub(p.sentAt) >= p.askPause(now)
}

func (p *directPeer) askPause(now time.Time) time.Duration {
	if !p.isSilent(now) {
		return 0
	}
	return min(p.silence(now)/askBackoffDivisor, maxAskPause)
}

// route returns the way to the peer, given the TTL of the groups.
func (p *directPeer) route(ttl int, now time.Time) directRoute {
	if p.mayBeRemote && !p.isSilent(now) {
		ttl = SystemTTL
	}
	return directRoute{p.addr, p.via, ttl}
}

// directCopy is an order to send a beat to one peer.
type directCopy struct {
	directRoute
	asks int // how often to send it with Asks set; 0 sends it once, as an answer
}

// planBeat returns the recipients of a beat that has the given datagrams. self is this host.
func (d *directPeers) planBeat(datagrams [][]byte, self netip.Addr, ttl int, now time.Time) (copies []directCopy) {
	size := 0
	for _, b := range datagrams {
		size += len(b)
	}
	due := d.prioritize(func(p *directPeer) bool {
		return p.addr != self && (p.needsAsking(now) || (p.isAsking(now) && p.credit >= size))
	}, now)
	available := min(d.refill(now), maxDirectPerBeat)
	d.reserved = 0
	for _, p := range due {
		c := directCopy{directRoute: p.route(ttl, now)}
		if p.needsAsking(now) {
			// The size of an answer is limited by the bytes that ask for it. Repeat the beat if the
			// peer's is much larger, as when it serves many farms.
			c.asks = min(1+p.beatSize/(newcomerReplyFactor*size), wire.MaxParts)
		}
		cost := max(c.asks, 1) * len(datagrams)
		if d.reserved+cost > available {
			continue
		}
		d.reserved += cost
		p.sentAt = now
		if c.asks == 0 {
			p.credit -= size
		}
		copies = append(copies, c)
	}
	d.budget -= float64(d.reserved)
	return copies
}

// planNote returns the recipients of a note of the given size. Without encryption, anyone can ask in
// a peer's name, so notes then use its credit too.
func (d *directPeers) planNote(size, ttl int, now time.Time) (to []directRoute) {
	due := d.prioritize(func(p *directPeer) bool { return p.isAsking(now) && (p.isSealed || p.credit >= size) }, now)
	for _, p := range due[:min(len(due), max(0, d.refill(now)-d.reserved))] {
		if !p.isSealed {
			p.credit -= size
		}
		to = append(to, p.route(ttl, now))
	}
	d.budget -= float64(len(to))
	return to
}

// prioritize returns the peers for which isDue returns true: the live fronts, and then the others
// in the order in which they were last sent a beat.
func (d *directPeers) prioritize(isDue func(*directPeer) bool, now time.Time) (due []*directPeer) {
	for _, p := range d.byID {
		if isDue(p) {
			due = append(due, p)
		}
	}
	rank := func(p *directPeer) int {
		if p.isFront && !p.isSilent(now) {
			return 0
		}
		return 1
	}
	slices.SortFunc(due, func(a, b *directPeer) int { return cmp.Or(rank(a)-rank(b), a.sentAt.Compare(b.sentAt)) })
	return due
}

// refill returns the number of datagrams that may be sent now.
func (d *directPeers) refill(now time.Time) int {
	d.budget = min(d.budget+max(0, now.Sub(d.budgetAt).Seconds())*maxDirectSendRate, maxDirectSendRate)
	d.budgetAt = now
	return int(d.budget)
}

// countAsking returns the number of peers that get notes by unicast.
func (d *directPeers) countAsking(now time.Time) (n int) {
	for _, p := range d.byID {
		if p.isAsking(now) {
			n++
		}
	}
	return n
}
