package recent

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/agent/control"
	"backhand/proxy"
)

const (
	maxIDBytes   = 128
	maxPathBytes = 200
	// staleAge is the age from which a failure is dropped before newer ones, however rare it is.
	staleAge = 24 * time.Hour
)

// failureList holds the failures of one class. When it is full, the largest group loses its oldest
// failure, so a frequent failure cannot displace a rare one.
type failureList struct {
	mu         sync.Mutex
	slots      []failureSlot // its capacity is fixed
	groups     []failureGroup
	lastLostAt time.Duration // the latest start of a dropped failure
	// lastLostEnd is the latest end of a dropped failure other than a hop, or 0.
	lastLostEnd time.Duration
}

// failureKind has the properties that the failures of a group share.
type failureKind struct {
	status                      int
	hop, gotCopy                bool
	reason, route, farm, member string
}

// failureGroup is a queue of slots.
type failureGroup struct {
	failureKind
	oldest, newest, size int
}

// failureSlot is one failure. It has no pointers, so the garbage collector does not scan it.
type failureSlot struct {
	start, took time.Duration
	next        int // the next newer slot of the group
	attempts    int
	client      [16]byte
	ends        [5]uint16 // of the ID, method, host, path and error in text
	text        [512]byte
}

func (l *failureList) add(o *proxy.Outcome, start time.Duration) {
	kind := failureKind{status: cmp.Or(o.ReplacedStatus, o.Status), gotCopy: o.Copy != "", hop: o.Hop, reason: o.Reason, route: o.Route, farm: o.Farm}
	if o.Member != nil {
		kind.member = cleanURL(o.Member.Name)
	} else if o.Self {
		kind.member = localOrigin
	}
	slot := failureSlot{start: start, took: o.Took, attempts: o.Attempts, client: o.Client.As16()}
	host, path := splitTarget(o.Host, o.Target)
	limits := [...]int{maxIDBytes, maxMethodBytes, maxHostBytes, maxPathBytes, len(slot.text)}
	end := 0
	for i, s := range [...]string{o.ID, cleanMethod(o.Method), host, path, cleanError(o.Reason, o.Err)} {
		end += len(appendEscaped(slot.text[end:end:min(end+limits[i], len(slot.text))], s))
		slot.ends[i] = uint16(end)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	i := len(l.slots)
	if i < cap(l.slots) {
		l.slots = l.slots[:i+1]
	} else {
		i = l.evict(start)
	}
	l.slots[i] = slot
	for j := range l.groups {
		if g := &l.groups[j]; g.failureKind == kind {
			l.slots[g.newest].next = i
			g.newest = i
			g.size = g.size + 1
			return
		}
	}
	l.groups = append(l.groups, failureGroup{kind, i, i, 1})
}

// localOrigin stands for the name of the host, as the member of a request to its own web server.
const localOrigin = "\x00"

// evict drops one failure and returns its slot.
func (l *failureList) evict(now time.Duration) int {
	victim := 0
	for j := range l.groups {
		g, v := &l.groups[j], &l.groups[victim]
		start := l.slots[g.oldest].start
		if now-start > staleAge {
			victim = j
			break
		}
		if g.size > v.size || (g.size == v.size && start < l.slots[v.oldest].start) {
			victim = j
		}
	}
	g := &l.groups[victim]
	i := g.oldest
	l.lastLostAt = max(l.lastLostAt, l.slots[i].start)
	if !g.hop {
		l.lastLostEnd = max(l.lastLostEnd, l.slots[i].start+l.slots[i].took)
	}
	g.oldest, g.size = l.slots[i].next, g.size-1
	if g.size == 0 {
		l.groups = slices.Delete(l.groups, victim, victim+1)
	}
	return i
}

// hasDropped reports whether a client's request that ended in the given number of seconds before
// now was dropped. Zero seconds mean any time.
func (l *failureList) hasDropped(seconds float64, now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastLostEnd > 0 && (seconds == 0 || (now-l.lastLostEnd).Seconds() <= seconds)
}

// list returns all failures, and the time for which the list has no gaps.
func (l *failureList) list(self string, c class, now time.Duration) (all []control.Failure, complete time.Duration) {
	l.mu.Lock()
	slots := slices.Clone(l.slots)
	groups := slices.Clone(l.groups)
	lastLostAt := l.lastLostAt
	l.mu.Unlock()
	for _, g := range groups {
		if g.member == localOrigin {
			g.member = self
		}
		for i, n := g.oldest, 0; n < g.size; i, n = slots[i].next, n+1 {
			s := &slots[i]
			text, e := string(s.text[:s.ends[4]]), s.ends
			f := control.Failure{
				Age: (now - s.start).Seconds(), Took: s.took.Seconds(), Class: classes[c].name, Hop: g.hop,
				ID: text[:e[0]], Method: text[e[0]:e[1]], Host: text[e[1]:e[2]], Path: text[e[2]:e[3]], Error: text[e[3]:],
				Route: g.route, Farm: g.farm, Member: g.member, Status: g.status, Reason: g.reason, Attempts: s.attempts,
				GotCopy: g.gotCopy,
			}
			if client := netip.AddrFrom16(s.client).Unmap(); !client.IsUnspecified() {
				f.Client = client.String()
			}
			all = append(all, f)
		}
	}
	return all, now - lastLostAt
}
