package gossip

import (
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// tableEntry is a node in the Table. Every entry has the summary fields needed to order beats and
// to compute aggregates and the focus. Only nodes in focus, a few hundred of thousands, have
// detail.
type tableEntry struct {
	lastBeat       beatID
	name           string
	addr           netip.AddrPort
	from           netip.Addr
	receivedAt     time.Time
	firstHeardAt   time.Time     // zero if unknown; see removeSuperseded
	sampleAge      time.Duration // age of the metrics when they were sent
	interval       time.Duration
	state          node.State
	keyID          uint8 // key that encrypted the last beat; 0 if none
	tls            bool
	direct         bool
	acme           bool
	reportsTraffic bool
	deploys        bool
	diskFull       bool
	leaving        bool // irreversible until the node restarts
	cameDirectly   bool // the last datagram came by unicast to a group's port
	wantDetail     bool // in focus: the next beat fills in detail

	speed, load, dispatched float64        // as in node.Stats
	keys                    []node.KeyMark // shared with other nodes; read-only
	farms                   []farmEntry
	traffic                 []trafficEntry

	// deployment is from the last complete sequence, so the farms and labels are at least as new.
	// Both are read-only.
	deployment, nextDeployment []byte

	lastEncrypted   beatID // zero if no beat was encrypted
	lastEncryptedAt time.Time
	notes           *noteState // nil until the first note

	parts       uint8
	round       uint32 // counts accepted sequences
	accessRound uint32 // the last round that had access digests
	routesRound uint32 // the last round that had route digests
	pagesRound  uint32 // the last round that had Pages
	checksRound uint32 // the last round that had CheckedPages
	useRound    uint32 // the last round that had Stats.Use
	seenParts   uint64 // bitmap of the parts received of the newest sequence

	// detail is the node as announced, apart from the fields above, or nil if it is out of focus.
	// Its Labels are read-only because published nodes share them.
	detail     *node.Node
	published  *node.Node // cache for publishedNode; nil after a change
	lookedUpAt int64      // time of the last lookup by ID, see node.Nanos
}

// farmEntry is a farm of a tableEntry, from the last complete sequence or a newer partial one.
type farmEntry struct {
	name     string
	hash     uint64 // node.MemberHash
	round    uint32
	position uint16 // order within the sequence: by part, then by index
	ready    bool

	slots, mu, average float64       // as in node.Service
	service            *node.Service // the full announcement; nil if out of focus
}

// applyNodeBlock stores the node block of a new sequence.
func (e *tableEntry) applyNodeBlock(b *wire.Beat, from netip.Addr, at time.Time) {
	n := &b.Node
	e.lastBeat = beatID{n.Boot, n.Sequence}
	e.addr = n.Addr
	e.from = from
	e.receivedAt = at
	e.sampleAge = n.SampleAge
	e.interval = n.Interval
	e.state = n.State
	e.keyID = n.Key
	e.tls = n.TLS
	e.direct = n.AnnounceOnly
	e.name, e.acme = n.Name, n.ACME
	e.diskFull = n.DiskFull
	e.speed = n.Stats.Speed
	e.load = n.Stats.Load1
	e.dispatched = n.Stats.Dispatched
	e.reportsTraffic = n.Counts
	e.deploys = n.Deploys
	e.nextDeployment = nil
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
		// These fields are not in every part.
		labels := e.detail.Labels
		release := e.detail.Release
		access := e.detail.Access
		routes := e.detail.RouteDigests
		use, disk := e.detail.Stats.Use, e.detail.Stats.Disk
		pages, checked := e.detail.Pages, e.detail.CheckedPages
		stale := e.detail.Stats.Stale
		*e.detail = *n
		e.detail.Stats.Use, e.detail.Stats.Disk = use, disk
		e.detail.Pages, e.detail.CheckedPages = pages, checked
		e.detail.Stats.Stale = stale
		e.detail.RouteDigests = routes
		e.detail.Traffic = nil
		e.detail.Access = access
		e.detail.Deployment = nil
		e.detail.Labels = labels
		e.detail.Release = release
		e.detail.Services = nil
		e.detail.Keys = nil
		e.detail.Asks, e.detail.Groups = false, nil
	}
}

// updateFarm stores the announced state of one farm.
func (e *tableEntry) updateFarm(f *farmEntry, s *node.Service, position uint16) {
	f.name = s.Farm
	f.round = e.round
	f.position = position
	f.ready = s.Ready
	f.slots = s.Slots
	f.mu = s.Mu
	f.average = s.Average
	if e.detail == nil {
		return
	}
	if f.service == nil {
		f.service = new(node.Service)
	}
	pushed := f.service.Pushed // read-only, like Labels
	if !slices.Equal(pushed, s.Pushed) {
		pushed = append([]node.Stat(nil), s.Pushed...)
	}
	*f.service = *s
	f.service.Pushed = pushed
}

// dropDetail frees the data that only nodes in focus need.
func (e *tableEntry) dropDetail() {
	e.wantDetail = false
	e.detail = nil
	e.published = nil
	for i := range e.farms {
		e.farms[i].service = nil
	}
}

// fillSummary sets *n to the entry's summary fields, without farms.
func (e *tableEntry) fillSummary(id node.ID, n *node.Node) {
	*n = node.Node{
		ID: id, Boot: e.lastBeat.boot, Sequence: e.lastBeat.sequence, Addr: e.addr, TLS: e.tls, AnnounceOnly: e.direct, State: e.state,
		Interval: e.interval, Stats: node.Stats{Speed: e.speed, Load1: e.load, Dispatched: e.dispatched},
		Heard: e.receivedAt, SampleAge: e.sampleAge, From: e.from, Key: e.keyID, Keys: e.keys, Counts: e.reportsTraffic, Name: e.name, ACME: e.acme,
		DiskFull: e.diskFull, Deploys: e.deploys, Deployment: e.deployment,
	}
}

// publishedNode returns an immutable copy of the node, or of its summary if it is out of focus.
func (e *tableEntry) publishedNode(id node.ID) *node.Node {
	if e.published != nil {
		return e.published
	}
	n := new(node.Node)
	if e.detail == nil {
		e.fillSummary(id, n)
	} else {
		*n = *e.detail
		n.Heard = e.receivedAt
		n.From = e.from
		n.State = e.state
		n.Keys = e.keys
		n.Deployment = e.deployment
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

// allocFarm returns a slot for a new farm. At the limit it reuses the stalest one, which checkFarms
// guarantees is not part of the current sequence.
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

// finishSequence sorts the farms of a complete sequence and drops those that it did not mention.
func (e *tableEntry) finishSequence() {
	e.deployment = e.nextDeployment
	e.farms = slices.DeleteFunc(e.farms, func(f farmEntry) bool { return f.round != e.round })
	slices.SortFunc(e.farms, func(a, b farmEntry) int { return int(a.position) - int(b.position) })
}

// ageAt returns the age of the node's metrics, like node.Node.Age.
func (e *tableEntry) ageAt(now time.Time) time.Duration {
	return max(0, now.Sub(e.receivedAt)) + e.sampleAge
}

// recentlyEncrypted reports whether the node sent an encrypted beat within the downgrade guard.
func (e *tableEntry) recentlyEncrypted(at time.Time) bool {
	return e.lastEncrypted != beatID{} && at.Sub(e.lastEncryptedAt) <= downgradeGuardIntervals*e.interval
}

// startsNewSequence reports whether n is accepted as the node's next beat.
func (e *tableEntry) startsNewSequence(n *node.Node, at time.Time) bool {
	if e.isDuplicate(n, at) {
		return false
	}
	if n.Key != 0 {
		return e.lastEncrypted.precedes(n)
	}
	return (e.lastBeat.precedes(n) || e.allowsBootRollback(n, at)) && !e.recentlyEncrypted(at)
}

// isDuplicate reports whether n comes from a second agent with the ID of this running node. A node
// that has moved is accepted once it has left or gone silent at its old address. An unencrypted
// entry cannot keep out an encrypted beat, because anyone could have sent it.
func (e *tableEntry) isDuplicate(n *node.Node, at time.Time) bool {
	isRunning := !e.leaving && !e.isSilent(at)
	return n.Boot != e.lastBeat.boot && n.Addr != e.addr && isRunning && (e.keyID != 0 || n.Key == 0)
}

// allowsBootRollback reports whether n has a lower boot number and the higher one has gone silent.
// Without keys, one forged beat with the maximum boot number could otherwise silence a node
// forever. This never applies to encrypted beats, because it would allow replays.
func (e *tableEntry) allowsBootRollback(n *node.Node, at time.Time) bool {
	return e.keyID == 0 && n.Boot < e.lastBeat.boot && e.isSilent(at)
}

// isSilent reports whether the node has missed enough beats to count as gone.
func (e *tableEntry) isSilent(now time.Time) bool {
	return now.Sub(e.receivedAt) > node.Beats(e.interval, node.SilentBeats)
}

// isEvictable reports whether the node has been silent long enough to be removed early.
func (e *tableEntry) isEvictable(now time.Time) bool {
	return now.Sub(e.receivedAt) >= max(minEvictionAge, 6*e.interval)
}

// trafficEntry is a node's client traffic for one farm. It is stored even for nodes out of focus,
// so that the totals cover all clients.
type trafficEntry struct {
	node.Traffic
	round uint32 // the last round that included it
}

// mergeTraffic applies the traffic records of one part; whole means that the sequence is complete.
// Like farms, records survive lost parts for a few beats. Records over the farm limits are skipped.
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
	e.traffic = slices.DeleteFunc(e.traffic, func(f trafficEntry) bool { return (whole && f.round != e.round) || e.round-f.round > node.SilentBeats })
	if len(e.traffic) < cap(e.traffic)/2 { // shrink, since the limit is meant to bound memory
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
