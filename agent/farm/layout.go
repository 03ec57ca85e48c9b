package farm

import (
	"maps"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Layout is what the file lists. Names have 1 to node.MaxFarm bytes.
type Layout struct {
	Farms []FarmEntry // each name once
}

// FarmEntry is a farm of the file.
type FarmEntry struct {
	Name         string
	ExpectUpdate time.Duration // within which statistics of each member are expected; 0: none are
	Forwards     node.Forwards
	Members      []MemberEntry // each name once; none of a farm that only nodes serve
}

// MemberEntry is a physical, as one farm lists it.
type MemberEntry struct {
	Name         string
	ExpectUpdate time.Duration // 0: the farm's
	Forwards     node.Forwards
}

// memberKey is where a physical is listed.
type memberKey struct{ farm, name string }

// member is a physical, as one farm lists it, and what is known of it only there.
type member struct {
	*entity
	key           memberKey
	forwards      node.Forwards
	expectUpdate  time.Duration
	expectedSince time.Time // when statistics were first expected
	check         checkResult
	wasOut        bool // as Fill found it last
}

// configuredFarm is a farm, as the file lists it.
type configuredFarm struct {
	*entity
	forwards node.Forwards
}

// layout is what the file lists, with what is said of it.
type layout struct {
	farms       []configuredFarm // in the order of the file
	members     map[memberKey]*member
	entities    [2]map[string]*entity // physicals, farms: see kindOf
	sortedNames [2][]string           // their names, sorted; never written to
	allEntities []*entity             // all of them, in one order
}

// kindIndex returns the place of farms, or of physicals, in layout.
func kindIndex(farm bool) int {
	if farm {
		return 1
	}
	return 0
}

// SetLayout goes on with another file, from that time on. What remains keeps its states and statistics.
func (s *Store) SetLayout(l Layout, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.layout
	s.layout = newLayout(l, &old, now)
	for kind, all := range old.entities {
		for name := range all {
			if s.layout.entities[kind][name] == nil {
				s.scheduleSave() // the file need not hold it any more
			}
		}
	}
	gone := func(e *entity) bool { return s.layout.entities[kindIndex(e.isFarm)][e.name] != e }
	s.stateQueue = slices.DeleteFunc(s.stateQueue, gone)
	s.statsQueue = slices.DeleteFunc(s.statsQueue, gone)
	s.notifyChanged()
}

// newLayout takes over what the old one knows of what remains.
func newLayout(l Layout, old *layout, now time.Time) layout {
	next := layout{members: map[memberKey]*member{}, entities: [2]map[string]*entity{{}, {}}}
	for _, f := range l.Farms {
		next.farms = append(next.farms, configuredFarm{next.ensureEntity(old, true, f.Name), f.Forwards})
		for _, m := range f.Members {
			expect := m.ExpectUpdate
			if expect == 0 {
				expect = f.ExpectUpdate
			}
			at := memberKey{f.Name, m.Name}
			v := &member{
				entity: next.ensureEntity(old, false, m.Name), key: at, forwards: m.Forwards, expectUpdate: max(0, expect), expectedSince: now,
			}
			if before := old.members[at]; before != nil {
				v.check, v.wasOut = before.check, before.wasOut
				if before.expectUpdate > 0 {
					v.expectedSince = before.expectedSince
				}
			}
			next.members[at] = v
		}
	}
	for kind, all := range next.entities {
		next.sortedNames[kind] = slices.Sorted(maps.Keys(all))
	}
	return next
}

// ensureEntity returns the farm or physical of that name: that of the old layout, if it had it.
func (l *layout) ensureEntity(old *layout, farm bool, name string) *entity {
	kind := kindIndex(farm)
	e := l.entities[kind][name]
	if e != nil {
		return e
	}
	if e = old.entities[kind][name]; e == nil {
		e = &entity{isFarm: farm, name: name}
	}
	l.entities[kind][name] = e
	l.allEntities = append(l.allEntities, e)
	return e
}
