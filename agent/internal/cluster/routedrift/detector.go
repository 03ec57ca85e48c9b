package routedrift

import (
	"maps"
	"slices"
	"sync"
	"time"

	"backhand/gossip/node"
)

const (
	// ReportDelay is how long a difference must last, so that a rolling reload is not reported.
	ReportDelay = 30 * time.Second
	// peerRetention is how long a silent peer is remembered, so that its default site is still
	// recognized after a restart.
	peerRetention = 10 * time.Minute

	maxPeers        = 1024
	maxSitesPerPeer = 64
)

// Detector compares this agent's sites with those that its peers announce. The zero value has no
// sites. It is safe for concurrent use.
type Detector struct {
	mu    sync.Mutex
	table *Table
	peers map[node.ID]*peer
	next  int // index of the entry at which the next page begins
}

type peer struct {
	summary
	node          *node.Node // as of its last beat
	isLive        bool       // it was compared in the last call of Observe
	lastSeen      time.Time
	changed       time.Time // when its summary or the local table last changed
	sharesDefault bool      // its default site is the same site as this agent's
	differences   map[uint64]difference
}

// difference is a site for which a peer has announced another digest than this agent's.
type difference struct {
	digest uint16
	bucket uint16 // the digest of the peer's bucket then; the entry is outdated once that changes
	since  time.Time
}

// SetTable replaces this agent's sites. With nil, it announces and compares nothing.
func (d *Detector) SetTable(t *Table, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.table
	d.table = t
	if t == nil {
		d.peers = nil
	} else if old == nil || old.summary != t.summary {
		for _, p := range d.peers {
			p.changed = now
			p.dropResolved(t)
		}
	}
}

// Announce returns the announcement for the next beat, or nil.
func (d *Detector) Announce() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.table
	if t == nil {
		return nil
	}
	var wanted [numBuckets]bool
	for _, p := range d.peers {
		for i, digest := range p.buckets {
			wanted[i] = wanted[i] || (p.isLive && digest != 0 && digest != t.buckets[i])
		}
	}
	var page []entry
	for i := 0; i < len(t.entries) && len(page) < pageSize; i++ {
		d.next = (d.next + 1) % len(t.entries)
		if e := t.entries[d.next]; wanted[bucketOf(e.key)] {
			page = append(page, e)
		}
	}
	return appendAnnouncement(nil, &t.summary, page)
}

// Observe compares the announcements of the live peers. It should see most of their beats.
func (d *Detector) Observe(live []*node.Node, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.table == nil {
		return
	}
	if d.peers == nil {
		d.peers = map[node.ID]*peer{}
	}
	for id, p := range d.peers {
		p.isLive = false
		if now.Sub(p.lastSeen) > peerRetention {
			delete(d.peers, id)
		}
	}
	for _, n := range live {
		p := d.peers[n.ID]
		if p == nil || p.node != n {
			s, page, ok := parseAnnouncement(n.RouteDigests)
			if !ok || (p == nil && len(d.peers) == maxPeers) {
				continue
			}
			if p == nil {
				p = &peer{differences: map[uint64]difference{}}
				d.peers[n.ID] = p
			}
			if p.summary != s {
				p.summary, p.changed = s, now
			}
			p.node = n
			p.compare(d.table, page)
		}
		p.isLive, p.lastSeen = p.isMember == d.table.isMember, now
	}
}

// compare updates the differences from the peer's summary and a page of its sites.
func (p *peer) compare(t *Table, page []entry) {
	p.sharesDefault = p.sharesDefault || p.summary == t.summary
	for i := 1; i < numBuckets; i++ {
		p.sharesDefault = p.sharesDefault || (p.buckets[i] != 0 && p.buckets[i] == t.buckets[i])
	}
	for _, e := range page {
		i, found := t.find(e.key)
		if !found {
			continue
		}
		p.sharesDefault = p.sharesDefault || e.key != defaultKey
		if e.digest == t.entries[i].digest {
			delete(p.differences, e.key)
			continue
		}
		d, known := p.differences[e.key]
		if !known {
			d.since = p.changed // the difference is at least that old
			if len(p.differences) == maxSitesPerPeer {
				maps.DeleteFunc(p.differences, func(key uint64, d difference) bool {
					return !p.isCurrent(key, d)
				})
			}
		}
		if known || len(p.differences) < maxSitesPerPeer {
			p.differences[e.key] = difference{e.digest, p.buckets[bucketOf(e.key)], d.since}
		}
	}
	p.dropResolved(t)
}

func (p *peer) isCurrent(key uint64, d difference) bool { return d.bucket == p.buckets[bucketOf(key)] }

// dropResolved removes the sites that are now equal, or that one of the two no longer has.
func (p *peer) dropResolved(t *Table) {
	maps.DeleteFunc(p.differences, func(key uint64, d difference) bool {
		i, found := t.find(key)
		bucket := p.buckets[bucketOf(key)]
		return !found || bucket == 0 || bucket == t.buckets[bucketOf(key)] ||
			(p.isCurrent(key, d) && d.digest == t.entries[i].digest)
	})
}

// Drift is a site for which peers have other routes than this agent.
type Drift struct {
	Site  string
	Peers []*node.Node
	Since time.Time
}

// Drifts returns the differences that have lasted for ReportDelay, sorted by site.
func (d *Detector) Drifts(now time.Time) (all []Drift) {
	d.mu.Lock()
	defer d.mu.Unlock()
	bySite := map[string]Drift{}
	for _, p := range d.peers {
		for key, diff := range p.differences {
			if !p.isLive || !p.isCurrent(key, diff) || now.Sub(diff.since) < ReportDelay ||
				(key == defaultKey && !p.sharesDefault) {
				continue
			}
			i, _ := d.table.find(key) // dropResolved keeps only local sites
			name := d.table.names[i]
			drift := bySite[name]
			if drift.Peers == nil || diff.since.Before(drift.Since) {
				drift.Since = diff.since
			}
			bySite[name] = Drift{name, append(drift.Peers, p.node), drift.Since}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(bySite)) {
		all = append(all, bySite[name])
	}
	return all
}
