package node

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unique"
)

// Snapshot is an immutable view of the cluster, which requests read without locking. The status
// page shows the same structure from which members are chosen.
type Snapshot struct {
	Taken     time.Time
	Self      ID
	Nodes     []*Node // this node first, then sorted by name and ID; excludes Others
	Others    *Others // aggregates of the unlisted nodes; nil if all are listed
	Farms     []*Farm // sorted by name
	HighWater float64 // load that counts as full, see type [HighWater]

	MixedVersions bool // some farm has Farm.MixedVersions

	byName map[string]*Farm
	hosts  map[ID]*host
}

// host is a node with what a snapshot knows about it.
type host struct {
	node    *Node
	members []*Member
	losses  *hostLosses // nil if its metrics are outdated or unknown
}

// Parts is the input of NewSnapshot.
type Parts struct {
	Taken     time.Time
	Self      ID
	Nodes     []*Node // includes this node if it serves a farm or sends beats
	Others    *Others // aggregates of the unlisted nodes; may be nil
	Physicals []Physical
	Farms     []FarmInfo // the farms that have configuration or state
	HighWater float64
	Live      *LiveSet // supplies each member's Live; must not be used concurrently
}

// NewSnapshot builds a snapshot. It omits a node that has been silent for three intervals if
// another was heard more recently at the same address, as happens when a host is reinstalled with a
// new ID.
func NewSnapshot(p Parts) *Snapshot {
	s := &Snapshot{
		Taken: p.Taken, Self: p.Self, HighWater: p.HighWater, Others: p.Others,
		Nodes: withoutReplaced(p.Nodes, p.Self, p.Taken), byName: map[string]*Farm{}, hosts: make(map[ID]*host, len(p.Nodes)),
	}
	slices.SortFunc(s.Nodes, func(a, b *Node) int {
		switch {
		case a.ID == p.Self:
			return -1
		case b.ID == p.Self:
			return 1
		}
		return cmp.Or(strings.Compare(a.Name, b.Name), slices.Compare(a.ID[:], b.ID[:]))
	})
	for _, f := range p.Farms {
		s.getOrAddFarm(f.Name).FarmInfo = f
	}
	for _, n := range s.Nodes {
		h := &host{node: n}
		s.hosts[n.ID] = h
		for i := range n.Services {
			m := &Member{
				Key: n.ID.memberKey(n.Services[i].Farm), Name: n.Name, Farm: n.Services[i].Farm,
				Self: n.ID == p.Self, Node: n, Service: &n.Services[i], host: h,
			}
			h.members = append(h.members, m)
			s.addMember(m, p.Live)
		}
	}
	for i := range p.Physicals {
		ph := new(Physical) // a separate copy, so that retaining a member does not retain the rest
		*ph = p.Physicals[i]
		m := &Member{Key: ph.Farm + "/" + ph.Name, Name: ph.Name, Farm: ph.Farm, URL: ph.URL, Physical: ph}
		if ph.Replica.Addr != "" {
			m.nameHash = stableHash([]byte(m.Key))
			m.Key += "@" + ph.Replica.Addr
		}
		s.addMember(m, p.Live)
	}
	slices.SortFunc(s.Farms, func(a, b *Farm) int { return strings.Compare(a.Name, b.Name) })
	fleet := newFleet(&p, s.Nodes)
	for _, f := range s.Farms {
		f.Fleet = fleet
	}
	s.measureOtherWork(p.Live)
	for _, f := range s.Farms {
		f.live = p.Live
		f.Others = p.Others.forFarm(f.Name)
		f.judgeMembers(f.aggregateLoad(p.Taken), p.Taken)
		f.MixedVersions = f.hasMixedVersions(p.Taken)
		s.MixedVersions = s.MixedVersions || f.MixedVersions
	}
	return s
}

// maxSnapshotAge is the age at which Clock stops. An idle agent makes a snapshot about that often.
const maxSnapshotAge = time.Second

// Clock returns the time to use for the ages of members: now, unless the snapshot is overdue. In
// that case this process has stalled, and its peers must not be taken for silent.
func (s *Snapshot) Clock(now time.Time) time.Time {
	if latest := s.Taken.Add(maxSnapshotAge); now.After(latest) {
		return latest
	}
	return now
}

// Farm returns the named farm, or nil if it has neither members nor a FarmInfo.
func (s *Snapshot) Farm(name string) *Farm { return s.byName[name] }

// Node returns the node with that ID, or nil.
func (s *Snapshot) Node(id ID) *Node {
	if h := s.hosts[id]; h != nil {
		return h.node
	}
	return nil
}

func (s *Snapshot) addMember(m *Member, live *LiveSet) {
	m.hostPort, m.path = m.HostPort(), m.computePath() // cached because every request needs them
	f := s.getOrAddFarm(m.Farm)
	m.Live, m.Hash = live.Get(m.Key), m.computeHash()
	f.Members = append(f.Members, m)
	if m.Self {
		f.Self = m
	}
	eligible := m.Unfit() == "" && f.Standing.Fit()
	m.Live.recordBeat(m.Node)
	m.Live.updateEligibility(m, eligible, s.Taken)
	m.Live.updateAbsence((!eligible && !m.eligibleExceptDraining()) || m.IsSilent(s.Taken), s.Taken)
	switch {
	case eligible:
		f.Candidates = append(f.Candidates, m)
	case m.eligibleExceptDraining() && f.Standing.Fit():
		f.Draining = append(f.Draining, m)
	}
}

func (s *Snapshot) getOrAddFarm(name string) *Farm {
	f := s.byName[name]
	if f == nil {
		f = &Farm{Name: name, Prepared: map[unique.Handle[PreparedKey]]any{}}
		s.byName[name] = f
		s.Farms = append(s.Farms, f)
	}
	return f
}

// withoutReplaced filters out silent nodes, other than self, whose address another has taken over.
func withoutReplaced(nodes []*Node, self ID, now time.Time) []*Node {
	newest := make(map[netip.AddrPort]*Node, len(nodes))
	for _, n := range nodes {
		if o := newest[n.Addr]; o == nil || n.Heard.After(o.Heard) {
			newest[n.Addr] = n
		}
	}
	out := make([]*Node, 0, len(nodes))
	for _, n := range nodes {
		if n == newest[n.Addr] || n.ID == self || now.Sub(n.Heard) <= 3*n.Interval {
			out = append(out, n)
		}
	}
	return out
}
