package status

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"backhand/gossip/node"
)

// clusterStatus is how users, farms and members fare at one instant: a snapshot, read beside what is remembered. Page, JSON, terminal, metrics
// and the history itself are all made of one, so that they cannot disagree. It may be used while the lock of its history is held.
type clusterStatus struct {
	snapshot      *node.Snapshot
	info          *Info
	history       *History
	now           time.Time
	snapshotClock time.Time // by which the chooser judges members, see node.Snapshot.Clock

	allMembers       memberList
	members          []memberStatus // of those that have a row
	farms            []*farmStatus  // by name; at most maxFarms
	nodesWithoutFarm []*memberStatus

	requestRate, errorRate float64   // a second, of all farms
	activeFronts           int       // that have had requests lately
	uncountedNodes         nodeGroup // nodes that do not say so
}

// farmStatus is a farm in a survey.
type farmStatus struct {
	name             string
	info             *node.Farm // nil if only a route or a front knows of it
	hasRoute         bool
	members          []*memberStatus
	availableMembers int

	traffic          node.TrafficSum
	localRequestRate float64           // requests a second of our own clients
	errorsByMember   map[string]string // why, by the names of the members that fronts blame; "" for none

	utilization  *float64 // nil: not known
	spareMembers *int
}

// newClusterStatus reads the snapshot. Only measure makes it whole.
func newClusterStatus(s *node.Snapshot, info *Info, history *History, now time.Time) *clusterStatus {
	cs := &clusterStatus{snapshot: s, info: info, history: history, now: now, snapshotClock: s.Clock(now)}
	cs.allMembers = newMemberList(s, info.Routes, cs.snapshotClock)
	farms := farmSet{}
	for _, r := range info.Routes { // first: nobody pushes them out by announcing others
		farms.getOrAdd(s, r.Farm).hasRoute = true
	}
	shown := cs.allMembers.limitByPriority(MaxRows)
	cs.members = make([]memberStatus, len(shown))
	for i, e := range shown {
		m := &cs.members[i]
		m.memberEntry, m.history = e, history.members[newMemberKey(e.member)]
		if e.member.Farm == "" {
			cs.nodesWithoutFarm = append(cs.nodesWithoutFarm, m)
			continue
		}
		m.farmStatus = farms.getOrAdd(s, e.member.Farm)
		m.farmStatus.members = append(m.farmStatus.members, m)
	}
	for _, e := range cs.allMembers {
		if f := farms[e.member.Farm]; f != nil && e.canServe() {
			f.availableMembers++
		}
	}
	cs.addTraffic(farms)
	cs.farms = slices.SortedFunc(maps.Values(farms), func(a, b *farmStatus) int { return cmp.Compare(a.name, b.name) })
	for _, f := range cs.farms {
		cs.requestRate += f.traffic.Requests
		cs.errorRate += f.traffic.Errors
	}
	return cs
}

// computeUtilization works out how busy members and farms are.
func (cs *clusterStatus) computeUtilization() *clusterStatus {
	for i := range cs.members {
		cs.members[i].computeCondition(cs.now)
	}
	for _, f := range cs.farms {
		f.computeUtilization()
	}
	return cs
}

type farmSet map[string]*farmStatus

// getOrAdd returns the farm of that name; if there are too many, one that is not kept.
func (set farmSet) getOrAdd(s *node.Snapshot, name string) *farmStatus {
	f := set[name]
	if f != nil {
		return f
	}
	f = &farmStatus{name: name, info: s.Farm(name)}
	if f.info != nil && f.info.Standing.Fit() {
		f.availableMembers = f.info.Others.Candidates
	}
	if len(set) < maxFarms && name != "" {
		set[name] = f
	}
	return f
}

// addTraffic adds up what the fronts that are heard say of their clients.
func (cs *clusterStatus) addTraffic(farms farmSet) {
	s := cs.snapshot
	if o := s.Others; o != nil {
		cs.activeFronts, cs.uncountedNodes.count = o.Counted, o.Uncounted
		for name, sum := range o.Traffic {
			farms.getOrAdd(s, name).traffic = *sum
		}
	}
	for _, n := range s.Nodes {
		self := n.ID == s.Self
		switch {
		case !self && (n.Kept || n.Age(cs.snapshotClock) > n.Beats(node.SilentBeats)):
			continue
		case !self && n.Uncounted() && n.State != node.Leaving:
			cs.uncountedNodes.count++
			cs.uncountedNodes.names = append(cs.uncountedNodes.names, n.Name)
		case len(n.Traffic) > 0:
			cs.activeFronts++
		}
		for i := range n.Traffic {
			farms.getOrAdd(s, n.Traffic[i].Farm).addTraffic(&n.Traffic[i], self)
		}
	}
}

func (f *farmStatus) addTraffic(t *node.Traffic, own bool) {
	before := f.traffic.Requests
	f.traffic.Add(t)
	if own {
		f.localRequestRate = f.traffic.Requests - before
	}
	if t.Errors > 0 {
		if f.errorsByMember == nil {
			f.errorsByMember = map[string]string{}
		}
		f.errorsByMember[t.Blamed[:min(len(t.Blamed), node.MaxBlamed)]] = describeErrorReason(t.Reason)
	}
}

// memberCount is how many members the farm has, those that are not listed included.
func (f *farmStatus) memberCount() int {
	if f.info == nil {
		return 0
	}
	return len(f.info.Members) + f.info.Others.Members
}

// errorRatio is the part of its requests that failed.
func (f *farmStatus) errorRatio() float64 { return finiteOrZero(f.traffic.Errors / f.traffic.Requests) }

// maxUtilizationAfterLoss is how busy the rest of a farm may be for members to count as such that it could lose.
const maxUtilizationAfterLoss = 0.95

// computeUtilization works out how busy those are that can serve, and how many of them could go, the largest first. If that is not known of one
// of them, it is not of the farm.
func (f *farmStatus) computeUtilization() {
	if f.availableMembers <= 1 {
		f.spareMembers = new(0)
	}
	if f.availableMembers == 0 {
		return
	}
	var sizes []float64 // in requests a second, or in slots where nobody knows how fast one is
	load, capacity := 0.0, 0.0
	for _, m := range f.members {
		if !m.canServe() {
			continue
		}
		if m.utilization == nil {
			return
		}
		size := m.capacity() * cmp.Or(finiteOrZero(m.member.Mu()), finiteOrZero(f.info.Mu), 1)
		sizes, load, capacity = append(sizes, size), load+size**m.utilization, capacity+size
	}
	if !(capacity > 0) {
		return
	}
	f.utilization = new(finiteOrZero(load / capacity))
	slices.Sort(sizes)
	spare := 0
	for _, size := range slices.Backward(sizes[1:]) {
		if capacity -= size; load > maxUtilizationAfterLoss*capacity {
			break
		}
		spare++
	}
	f.spareMembers = new(spare * f.availableMembers / len(sizes)) // those that are listed are a fair sample of thousands
}

// filterByCondition returns those of the members that are so.
func filterByCondition(members []*memberStatus, c Condition) (out []*memberStatus) {
	for _, m := range members {
		if m.condition == c {
			out = append(out, m)
		}
	}
	return out
}
