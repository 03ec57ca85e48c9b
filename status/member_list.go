package status

import (
	"time"

	"backhand/gossip/node"
)

// memberList is all that is known, with an entry for each row of a page without end: the nodes in the order of the snapshot,
// each with its farms by name, and then the physicals. Whoever announces nodes can make it long, so an entry is small, and
// rows and figures are made only of those that are kept.
type memberList []memberEntry

// memberEntry is what a row is made of.
type memberEntry struct {
	index       int          // from 0, which is this node if it announces anything
	member      *node.Member // of a node that serves nothing a stand-in, without a farm
	farm        *farmTotals
	priority    keepPriority
	faults      memberFaults
	timesChosen uint64 // others go on counting, so it is read only once: the shares of a farm add up
}

// farmTotals is what the entries of one farm share.
type farmTotals struct {
	info        *node.Farm // nil for nodes that serve nothing
	hasRoute    bool       // a route names the farm
	candidates  map[*node.Member]bool
	timesChosen uint64 // the sum over its members
}

// keepPriority says who is kept where there are too many. It does not depend on names: a host that poses as thousands of nodes
// chooses theirs, and would choose those that come first.
type keepPriority uint8

const (
	prioritySelf     keepPriority = iota
	priorityPhysical              // stands in the file
	priorityChosen                // was handed a request
	priorityRouted                // serves a farm that a route names
	priorityOther
	numPriorities // how many there are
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

// allocateNodeEntries returns a roster with a place for each member that a node is, and where the places of each node begin. Those
// of nodes that serve nothing are taken already.
func allocateNodeEntries(s *node.Snapshot, now time.Time) (memberList, map[*node.Node]int) {
	first, size := make(map[*node.Node]int, len(s.Nodes)), 0
	for _, n := range s.Nodes {
		first[n] = size
		size += max(1, len(n.Services))
	}
	all := make(memberList, size)
	noFarm, ready, live := &farmTotals{}, &node.Service{Ready: true}, new(node.Live)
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

// requestShare returns how much of all that was handed to the farm the member got.
func (e memberEntry) requestShare() float64 {
	if e.farm.timesChosen == 0 {
		return 0
	}
	return float64(e.timesChosen) / float64(e.farm.timesChosen)
}

// describeFaults returns all that is wrong with the member in words, what is said of its farm included; "" if nothing is.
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

// limitByPriority returns at most that many entries, of the best ranks, in the order in which they were. Of the rank for which there
// is no more room, the first stay.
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

// farmMembers returns the entries without those of nodes that serve nothing.
func (r memberList) farmMembers() memberList {
	out := make(memberList, 0, len(r))
	for _, e := range r {
		if e.member.Farm != "" {
			out = append(out, e)
		}
	}
	return out
}

// onePerNode returns one entry for each node: that of its members that ranks best.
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

// countPhysicals returns how many countPhysicals there are. Those of one name that several farms list are one.
func (r memberList) countPhysicals() int {
	names := map[string]bool{}
	for i := range r {
		if r[i].member.Node == nil {
			names[r[i].member.Name] = true
		}
	}
	return len(names)
}
