package status

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"backhand/gossip/node"
)

// survey is how users, farms and members fare at one instant: a snapshot, read beside what is remembered. Page, JSON, terminal, metrics
// and the history itself are all made of one, so that they cannot disagree. It may be used while the lock of its history is held.
type survey struct {
	snapshot *node.Snapshot
	info     *Info
	past     *History
	now      time.Time
	clock    time.Time // by which the chooser judges members, see node.Snapshot.Clock

	all      roster
	members  []memberNow // of those that have a row
	farms    []*farmNow  // by name; at most maxFarms
	farmless []*memberNow

	requests, errors float64 // a second, of all farms
	fronts           int     // that have had requests lately
	uncounted        group   // nodes that do not say so
}

// farmNow is a farm in a survey.
type farmNow struct {
	name     string
	of       *node.Farm // nil if only a route or a front knows of it
	routed   bool
	members  []*memberNow
	canServe int

	traffic node.TrafficSum
	own     float64           // requests a second of our own clients
	blamed  map[string]string // why, by the names of the members that fronts blame; "" for none

	busy  *float64 // nil: not known
	spare *int
}

// newSurvey reads the snapshot. Only measure makes it whole.
func newSurvey(s *node.Snapshot, info *Info, past *History, now time.Time) *survey {
	y := &survey{snapshot: s, info: info, past: past, now: now, clock: s.Clock(now)}
	y.all = newRoster(s, info.Routes, y.clock)
	farms := farmSet{}
	for _, r := range info.Routes { // first: nobody pushes them out by announcing others
		farms.get(s, r.Farm).routed = true
	}
	kept := y.all.keep(MaxRows)
	y.members = make([]memberNow, len(kept))
	for i, e := range kept {
		m := &y.members[i]
		m.entry, m.past = e, past.members[keyOf(e.member)]
		if e.member.Farm == "" {
			y.farmless = append(y.farmless, m)
			continue
		}
		m.in = farms.get(s, e.member.Farm)
		m.in.members = append(m.in.members, m)
	}
	for _, e := range y.all {
		if f := farms[e.member.Farm]; f != nil && e.canServe() {
			f.canServe++
		}
	}
	y.addTraffic(farms)
	y.farms = slices.SortedFunc(maps.Values(farms), func(a, b *farmNow) int { return cmp.Compare(a.name, b.name) })
	for _, f := range y.farms {
		y.requests += f.traffic.Requests
		y.errors += f.traffic.Errors
	}
	return y
}

// measure works out how busy members and farms are.
func (y *survey) measure() *survey {
	for i := range y.members {
		y.members[i].measure(y.now)
	}
	for _, f := range y.farms {
		f.measure()
	}
	return y
}

type farmSet map[string]*farmNow

// get returns the farm of that name; if there are too many, one that is not kept.
func (set farmSet) get(s *node.Snapshot, name string) *farmNow {
	f := set[name]
	if f != nil {
		return f
	}
	f = &farmNow{name: name, of: s.Farm(name)}
	if f.of != nil && f.of.Standing.Fit() {
		f.canServe = f.of.Others.Candidates
	}
	if len(set) < maxFarms && name != "" {
		set[name] = f
	}
	return f
}

// addTraffic adds up what the fronts that are heard say of their clients.
func (y *survey) addTraffic(farms farmSet) {
	s := y.snapshot
	if o := s.Others; o != nil {
		y.fronts, y.uncounted.n = o.Counted, o.Uncounted
		for name, sum := range o.Traffic {
			farms.get(s, name).traffic = *sum
		}
	}
	for _, n := range s.Nodes {
		self := n.ID == s.Self
		switch {
		case !self && (n.Kept || n.Age(y.clock) > n.Beats(node.SilentBeats)):
			continue
		case !self && n.Uncounted() && n.State != node.Leaving:
			y.uncounted.n++
			y.uncounted.names = append(y.uncounted.names, n.Name)
		case len(n.Traffic) > 0:
			y.fronts++
		}
		for i := range n.Traffic {
			farms.get(s, n.Traffic[i].Farm).add(&n.Traffic[i], self)
		}
	}
}

func (f *farmNow) add(t *node.Traffic, own bool) {
	before := f.traffic.Requests
	f.traffic.Add(t)
	if own {
		f.own = f.traffic.Requests - before
	}
	if t.Errors > 0 {
		if f.blamed == nil {
			f.blamed = map[string]string{}
		}
		f.blamed[t.Blamed[:min(len(t.Blamed), node.MaxBlamed)]] = inWords(t.Reason)
	}
}

// size is how many members the farm has, those that are not listed included.
func (f *farmNow) size() int {
	if f.of == nil {
		return 0
	}
	return len(f.of.Members) + f.of.Others.Members
}

// errorShare is the part of its requests that failed.
func (f *farmNow) errorShare() float64 { return finite(f.traffic.Errors / f.traffic.Requests) }

// spareBelow is how busy the rest of a farm may be for members to count as such that it could lose.
const spareBelow = 0.95

// measure works out how busy those are that can serve, and how many of them could go, the largest first. If that is not known of one
// of them, it is not of the farm.
func (f *farmNow) measure() {
	if f.canServe <= 1 {
		f.spare = new(0)
	}
	if f.canServe == 0 {
		return
	}
	var sizes []float64 // in requests a second, or in slots where nobody knows how fast one is
	work, room := 0.0, 0.0
	for _, m := range f.members {
		if !m.canServe() {
			continue
		}
		if m.busy == nil {
			return
		}
		size := m.slots() * cmp.Or(finite(m.member.Mu()), finite(f.of.Mu), 1)
		sizes, work, room = append(sizes, size), work+size**m.busy, room+size
	}
	if !(room > 0) {
		return
	}
	f.busy = new(finite(work / room))
	slices.Sort(sizes)
	spare := 0
	for _, size := range slices.Backward(sizes[1:]) {
		if room -= size; work > spareBelow*room {
			break
		}
		spare++
	}
	f.spare = new(spare * f.canServe / len(sizes)) // those that are listed are a fair sample of thousands
}

// withCondition returns those of the members that are so.
func withCondition(members []*memberNow, c Condition) (out []*memberNow) {
	for _, m := range members {
		if m.condition == c {
			out = append(out, m)
		}
	}
	return out
}
