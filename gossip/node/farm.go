package node

import (
	"slices"
	"time"
	"unique"
)

// Farm is a backend pool: a set of members that provide the same service.
type Farm struct {
	FarmInfo
	Members    []*Member    // nodes in the order of Snapshot.Nodes, then physicals as configured
	Candidates []*Member    // the eligible members, which are the input of chains
	Draining   []*Member    // members that would be eligible if they were not draining
	Self       *Member      // this node, or nil if it does not serve the farm
	Weighted   bool         // the candidates' weights differ
	Others     OtherMembers // aggregates of the members that are not listed

	// HasNoStandIn says that no member is known to work, so that no session may move.
	HasNoStandIn bool

	// MixedVersions says that the live candidates and draining members differ in [Member.Version].
	MixedVersions bool

	// Aggregates of the live nodes' beats. They change slowly, so sharing them causes no herding.
	Level float64 // requests in flight divided by total capacity in requests/s; 0 if unknown
	Mu    float64 // median service rate of one busy slot in requests/s; 0 if unknown

	LearnedSlots float64 // the median of the learned capacities; 0 if there is none

	// Uncertain says that the members' load reports may count waiting requests as work.
	Uncertain bool

	Fleet // the same in all farms of a snapshot

	// Prepared holds data that chains precompute, each under its own key; see package candidacy. It
	// is written only before the snapshot is published.
	Prepared map[unique.Handle[PreparedKey]]any

	maxLongPolls int64     // how many lingering requests of a member count as long polls
	Mix          StatusMix // of the median member
	capacity     float64   // of the live candidates
	clients      clientCount
	history      *farmHistory
	live         *LiveSet // the members' Live values; may be nil
}

// Fleet holds the cluster-wide values that apply to every farm.
type Fleet struct {
	Front     uint64  // hash of this node's ID
	Fronts    int     // live nodes that balance requests, including this one; at least 1
	Share     float64 // this node's share of all balanced requests, from 1/Fronts to 1
	HighWater float64 // load that counts as full, see type [HighWater]
	Fastest   float64 // highest speed of a live node, see [Stats]; 0 if unknown
	Zone      string  // this node's zone, or ""
}

// AllReachable reports whether no member is in backoff; see [Live.Unreachable]. A false result
// means only that some may be.
func (f *Farm) AllReachable(now time.Time) bool {
	return f.live != nil && Nanos(now) >= f.live.backoffUntil.Load()
}

// SilentBeats is the number of missed beats after which a node counts as gone.
const SilentBeats = 6

// IsSilent reports whether the node has missed more than SilentBeats beats.
func (n *Node) IsSilent(now time.Time) bool { return n.Age(now) > n.Beats(SilentBeats) }

// IsSilent is like [Node.IsSilent]. This node and physicals are never silent.
func (m *Member) IsSilent(now time.Time) bool {
	return m.Node != nil && !m.Self && m.Node.IsSilent(now)
}

// newFleet aggregates the nodes' announcements.
func newFleet(p *Parts, nodes []*Node) Fleet {
	f := Fleet{Front: FrontOf(p.Self), Fronts: 1, Share: 1, HighWater: p.HighWater}
	own, all := 0.0, 0.0
	if o := p.Others; o != nil {
		f.Fronts = 1 + o.Fronts
		f.Fastest = o.Fastest
		all = o.Dispatched
	}
	for _, n := range nodes {
		if n.ID == p.Self {
			f.Zone = n.Zone
		}
		if n.ID == p.Self || !n.IsSilent(p.Taken) {
			f.Fastest = max(f.Fastest, n.Stats.Speed)
		}
		switch {
		case n.ID == p.Self:
			own = n.Stats.Dispatched
		case n.Stats.Dispatched > 0 && !n.IsSilent(p.Taken):
			f.Fronts++
		default:
			continue
		}
		all += n.Stats.Dispatched
	}
	minShare := 1 / float64(f.Fronts)
	if all > 0 {
		f.Share = max(own/all, minShare)
	}
	return f
}

// aggregateLoad computes the farm-wide values from the members' announcements, and returns the
// candidates that are not silent.
func (f *Farm) aggregateLoad(now time.Time) (alive []*Member) {
	alive = make([]*Member, 0, len(f.Candidates))
	inFlight := f.Others.InFlight
	capacity := f.Others.Capacity
	mus := slices.Clone(f.Others.Mus)
	for _, m := range f.Candidates {
		f.Weighted = f.Weighted || m.Weight() != f.Candidates[0].Weight()
		if m.IsSilent(now) {
			continue
		}
		alive = append(alive, m)
		if m.Mu() <= 0 {
			continue
		}
		mus = append(mus, m.Service.Mu)
		inFlight += m.Service.Average
		capacity += m.Service.Mu * max(m.Service.Slots, minSlots)
	}
	learned := slices.DeleteFunc(slices.Clone(alive), func(m *Member) bool { return m.Service == nil || !m.Service.Learned })
	f.LearnedSlots = lowerMedian(learned, (*Member).Slots)
	f.Mu = lowerMedian(mus, func(mu float64) float64 { return mu })
	if len(mus) > 0 {
		f.Level = inFlight / capacity
	}
	return alive
}

// judgeMembers compares the members, and sets their capacities, penalties and health. It updates
// the history that successive snapshots share.
func (f *Farm) judgeMembers(alive []*Member, now time.Time) {
	f.assessLingering(alive)
	f.setCapacities(alive, now)
	f.setOtherShares(alive)
	f.compareMembers(alive, now)
	f.assessMembers(alive, now)
	if slices.ContainsFunc(f.Members, func(m *Member) bool { return m.Live.pages.Load() != nil }) {
		f.findBrokenMembers(alive, now)
	}
	f.assessPages(alive, now)
	f.restartAbsences(alive, now)
}

// stableHash is 64-bit FNV-1a followed by Mix. It must be the same on all nodes and in all
// versions. hash/fnv is not used because it allocates.
func stableHash(b []byte) uint64 {
	h := uint64(0xcbf29ce484222325)
	for _, c := range b {
		h = (h ^ uint64(c)) * 0x100000001b3
	}
	return Mix(h)
}

// Mix scrambles v so that each output bit depends on every input bit (Sebastiano Vigna's
// splitmix64).
func Mix(v uint64) uint64 {
	v += 0x9e3779b97f4a7c15
	v = (v ^ v>>30) * 0xbf58476d1ce4e5b9
	v = (v ^ v>>27) * 0x94d049bb133111eb
	return v ^ v>>31
}

// PreparedKey identifies a chain in [Farm.Prepared].
type PreparedKey struct {
	Registry any // of package candidacy, which imports this one
	Steps    string
}
