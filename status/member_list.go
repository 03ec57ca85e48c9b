package status

import (
	"time"

	"backhand/gossip/node"
)

// memberList has an entry for every potential row: nodes in snapshot order, each with its farms by
// name, then physicals. Forged beats can make it very long, so entries are small, and rows and
// metrics are built only for those that limitByPriority keeps.
type memberList []memberEntry

// memberEntry holds the data from which a Row is built.
type memberEntry struct {
	index       int          // position in the list; 0 is this node if it sends beats
	member      *node.Member // a placeholder without a farm if the node serves none
	farm        *farmTotals
	priority    keepPriority
	faults      memberFaults
	timesChosen uint64 // read once, so that a farm's shares add up despite concurrent updates
}

// farmTotals is the data shared by a farm's entries.
type farmTotals struct {
	info        *node.Farm // nil for nodes that serve no farm
	hasRoute    bool
	candidates  map[*node.Member]bool
	timesChosen uint64 // sum over the members
}

// keepPriority decides which members are shown if there are too many; lower values win. It ignores
// names, because a host that poses as thousands of nodes could pick names that sort first.
type keepPriority uint8

const (
	prioritySelf     keepPriority = iota
	priorityPhysical              // listed in the configuration
	priorityChosen                // has been sent a request
	priorityRouted                // serves a farm that a route uses
	priorityOther
	numPriorities
)

func newMemberList(s *node.Snapshot, routes []Route, now time.Time) memberList {
	routed := make(map[string]bool, len(routes))
	for _, r := range routes {
		routed[r.Farm] = true
	}
	all, next := allocateNodeEntries(s, now)
	for _, f := range s.Farms {
		t := newFarmTotals(f, routed[f.Name])
		for _, m := range f.Members {
			e := newMemberEntry(m, t, now)
			t.timesChosen += e.timesChosen
			if m.Node == nil {
				all = append(all, e)
			} else {
				all[next[m.Node]] = e
				next[m.Node]++
			}
		}
	}
	for i := range all {
		all[i].index = i
	}
	return all
}

// allocateNodeEntries returns a list with a slot for each farm of each node, and the index of each
// node's first slot. The entries of nodes that serve no farm are already filled in.
func allocateNodeEntries(s *node.Snapshot, now time.Time) (memberList, map[*node.Node]int) {
	first, size := make(map[*node.Node]int, len(s.Nodes)), 0
	for _, n := range s.Nodes {
		first[n] = size
		size += max(1, len(n.Services))
	}
	all := make(memberList, size)
	noFarm := &farmTotals{}
	ready := &node.Service{Ready: true}
	live := new(node.Live)
	for _, n := range s.Nodes {
		if len(n.Services) == 0 {
			m := &node.Member{Name: n.Name, Self: n.ID == s.Self, Node: n, Service: ready, Live: live}
			all[first[n]] = newMemberEntry(m, noFarm, now)
		}
	}
	return all, first
}

func newFarmTotals(f *node.Farm, routed bool) *farmTotals {
	t := &farmTotals{info: f, hasRoute: routed, candidates: make(map[*node.Member]bool, len(f.Candidates))}
	for _, m := range f.Candidates {
		t.candidates[m] = true
	}
	return t
}

func newMemberEntry(m *node.Member, t *farmTotals, now time.Time) memberEntry {
	e := memberEntry{member: m, farm: t, faults: detectFaults(m, now), timesChosen: m.Live.Chosen(), priority: priorityOther}
	switch {
	case m.Self:
		e.priority = prioritySelf
	case m.Node == nil:
		e.priority = priorityPhysical
	case e.timesChosen > 0:
		e.priority = priorityChosen
	case t.hasRoute:
		e.priority = priorityRouted
	}
	return e
}

// requestShare returns the member's fraction of the requests sent to its farm.
func (e memberEntry) requestShare() float64 {
	if e.farm.timesChosen == 0 {
		return 0
	}
	return float64(e.timesChosen) / float64(e.farm.timesChosen)
}

// describeFaults describes all problems of the member and its farm, or returns "" if there are
// none.
func (e memberEntry) describeFaults(now time.Time) string {
	reason := e.faults.describeAll(e.member, now)
	if e.farm.info == nil || e.farm.info.Standing.Fit() {
		return reason
	}
	if reason != "" {
		reason += "; "
	}
	return reason + withReason("its farm is "+string(farmState(e.farm.info)), &e.farm.info.Standing, now)
}

// limitByPriority returns at most limit entries, preserving their order. It keeps those with the
// best priority and, among equals, the earliest.
func (r memberList) limitByPriority(limit int) memberList {
	if len(r) <= limit {
		return r
	}
	var quota [numPriorities]int
	for i := range r {
		quota[r[i].priority]++
	}
	left := limit
	for i := range quota {
		quota[i] = min(quota[i], left)
		left -= quota[i]
	}
	selected := make(memberList, 0, limit)
	for _, e := range r {
		if quota[e.priority] > 0 {
			quota[e.priority]--
			selected = append(selected, e)
		}
	}
	return selected
}

// farmMembers returns the entries that belong to a farm.
func (r memberList) farmMembers() memberList {
	out := make(memberList, 0, len(r))
	for _, e := range r {
		if e.member.Farm != "" {
			out = append(out, e)
		}
	}
	return out
}

// onePerNode returns each node's entry with the best priority.
func (r memberList) onePerNode() memberList {
	out := make(memberList, 0, len(r))
	for _, e := range r {
		last := len(out) - 1
		switch {
		case e.member.Node == nil:
		case last < 0 || out[last].member.Node != e.member.Node:
			out = append(out, e)
		case e.priority < out[last].priority:
			out[last] = e
		}
	}
	return out
}

// physicalKey identifies a physical, or one of its replicas, across farms.
type physicalKey struct{ name, replica string }

func newPhysicalKey(m *node.Member) physicalKey { return physicalKey{m.Name, m.Replica().Addr} }

// countPhysicals counts distinct physicals and replicas. One that is in several farms counts once.
func (r memberList) countPhysicals() int {
	names := map[physicalKey]bool{}
	for i := range r {
		if r[i].member.Node == nil {
			names[newPhysicalKey(r[i].member)] = true
		}
	}
	return len(names)
}
