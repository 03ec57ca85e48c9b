package status

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/status/history"
)

// clusterStatus is the state of traffic, farms and members at one instant, derived from a snapshot
// and the history. The page, JSON, terminal output, metrics and history are all built from it, so
// they cannot disagree. It may be used only while history.mu is held.
type clusterStatus struct {
	costs         history.Costs // since the last sample; only set in one
	snapshot      *node.Snapshot
	info          *Info
	history       *History
	now           time.Time
	snapshotClock time.Time // the time that balancing uses for ages; see node.Snapshot.Clock

	allMembers       memberList
	members          []memberStatus  // the members that get a row
	farms            []*farmStatus   // sorted by name; at most maxFarms
	nodesWithoutFarm []*memberStatus // the fronts
	watchOnlyNodes   []*memberStatus

	requestRate, errorRate float64 // per second, across all farms; requests include maintenance pages
	abandonedRate          float64 // likewise
	activeFronts           int     // fronts with recent requests

	maintenance       farmStatus // only the traffic; its errorsByMember has the names of routes
	maintenanceFronts []string
}

// farmStatus is the state of one farm in a clusterStatus.
type farmStatus struct {
	name             string
	info             *node.Farm // nil if only a route or another front names the farm
	hasRoute         bool
	sites            []Site
	members          []*memberStatus
	availableMembers int

	traffic          node.TrafficSum
	localRequestRate float64           // requests per second from this agent's clients
	errorsByMember   map[string]string // error text by member name; key "" if no member is at fault
	// The kinds of the fronts' last errors: their own, a member's, and a member's other than 503.
	hasOwnError, hasMemberError, hasOtherThan503 bool

	pages     *PageProblem // nil without one
	history   *farmHistory // nil if not sampled yet
	spell     *slowSpell   // nil without one
	diagnosis diagnosis    // set by causes

	utilization  *float64 // nil if unknown
	spareMembers *int     // likewise
}

// newClusterStatus reads the snapshot. The result is incomplete until computeUtilization is called.
func newClusterStatus(s *node.Snapshot, info *Info, history *History, now time.Time) *clusterStatus {
	cs := &clusterStatus{snapshot: s, info: info, history: history, now: now, snapshotClock: s.Clock(now)}
	cs.allMembers = newMemberList(s, info.Routes, cs.snapshotClock)
	farms := farmSet{}
	for _, r := range info.Routes { // first, so that announced farms cannot displace them
		farms.getOrAdd(s, r.Farm).hasRoute = true
	}
	shown := cs.allMembers.limitByPriority(MaxRows)
	cs.members = make([]memberStatus, len(shown))
	for i, e := range shown {
		m := &cs.members[i]
		m.memberEntry, m.history = e, history.members[newMemberKey(e.member)]
		if e.member.Farm == "" && e.member.Node.IsWatchOnly() {
			cs.watchOnlyNodes = append(cs.watchOnlyNodes, m)
			continue
		}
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
	for _, site := range info.Sites {
		if f := farms[site.Farm]; f != nil {
			f.sites = append(f.sites, site)
		}
	}
	for i, p := range info.PageProblems {
		farms.getOrAdd(s, p.Farm).pages = &info.PageProblems[i]
	}
	for name, p := range history.speeds {
		if p.spell != nil {
			farms.getOrAdd(s, name).spell = p.spell
		}
	}
	cs.farms = slices.SortedFunc(maps.Values(farms), func(a, b *farmStatus) int { return cmp.Compare(a.name, b.name) })
	for _, f := range cs.farms {
		f.history = history.farms[f.name]
		if f.hasHarmlessPageProblem(now) {
			f.pages = nil
		}
		cs.requestRate += f.traffic.Requests
		cs.errorRate += f.traffic.Errors
		cs.abandonedRate += f.traffic.Abandoned
	}
	cs.requestRate += cs.maintenance.traffic.Requests
	return cs
}

// computeUtilization fills in the load and condition of all members and farms.
func (cs *clusterStatus) computeUtilization() *clusterStatus {
	for i := range cs.members {
		cs.members[i].computeCondition(cs.now)
	}
	for _, f := range cs.farms {
		cs.computeFarmUtilization(f)
	}
	return cs
}

// hasFailedRequests reports whether any client has recently gone without a proper response.
func (cs *clusterStatus) hasFailedRequests() bool {
	return cs.errorRate > 0 || cs.abandonedRate > 0 ||
		slices.ContainsFunc(cs.farms, func(f *farmStatus) bool { return f.traffic.Hanging > 0 })
}

type farmSet map[string]*farmStatus

// getOrAdd returns the named farm. Beyond maxFarms it returns a new value without storing it.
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

// addTraffic sums the client traffic reported by all live fronts.
func (cs *clusterStatus) addTraffic(farms farmSet) {
	s := cs.snapshot
	farmNamed := func(name string) *farmStatus {
		if name == "" {
			return &cs.maintenance
		}
		return farms.getOrAdd(s, name)
	}
	if o := s.Others; o != nil {
		cs.activeFronts = o.Counted
		for name, sum := range o.Traffic {
			farmNamed(name).traffic = *sum
		}
	}
	for _, n := range s.Nodes {
		self := n.ID == s.Self
		switch {
		case !self && (n.Kept || n.IsSilent(cs.snapshotClock)):
			continue
		case len(n.Traffic) > 0:
			cs.activeFronts++
		}
		for i := range n.Traffic {
			farmNamed(n.Traffic[i].Farm).addTraffic(&n.Traffic[i], self)
			if n.Traffic[i].Farm == "" {
				cs.maintenanceFronts = append(cs.maintenanceFronts, n.Name)
			}
		}
	}
}

// ownErrorReasons are the values of node.Traffic.Reason that say nothing about the members.
var ownErrorReasons = []string{"empty", "service", "resources"}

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
		isOwn := slices.Contains(ownErrorReasons, t.Reason)
		f.hasOwnError = f.hasOwnError || isOwn
		f.hasMemberError = f.hasMemberError || !isOwn
		f.hasOtherThan503 = f.hasOtherThan503 || (!isOwn && t.Reason != "503")
	}
}

// memberCount includes unlisted members.
func (f *farmStatus) memberCount() int {
	if f.info == nil {
		return 0
	}
	return len(f.info.Members) + f.info.Others.Members
}

func (f *farmStatus) errorRatio() float64 { return FiniteOrZero(f.traffic.Errors / f.traffic.Requests) }

// mayHoldLongPolls reports whether the farm's utilization may be due to long polls that are too few
// to be recognized: no capacity is known to be configured, and many requests are quick, but would
// fill less than half of it.
func (f *farmStatus) mayHoldLongPolls() bool {
	const maxQuickWait = 2 * time.Second
	capacity, quickLoad := 0.0, 0.0
	for _, m := range f.members {
		if !m.canServe() {
			continue
		}
		if s := m.member.Service; s == nil || (m.member.Answers() && !s.Learned) {
			return false
		}
		capacity += m.capacity()
	}
	for percent := 0.5; percent < 100; percent++ {
		if wait := f.traffic.Wait(percent / 100); wait < maxQuickWait {
			quickLoad += wait.Seconds() * f.traffic.Requests / 100
		}
	}
	return quickLoad < capacity/2 && f.traffic.Wait(0.25) < maxQuickWait
}

func filterByCondition(members []*memberStatus, c Condition) (out []*memberStatus) {
	for _, m := range members {
		if m.condition == c {
			out = append(out, m)
		}
	}
	return out
}
