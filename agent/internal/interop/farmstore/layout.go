package farmstore

import (
	"maps"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Layout lists the configured farms and their members. Names have 1 to node.MaxFarm bytes.
type Layout struct {
	Farms []FarmEntry // names are unique
}

// FarmEntry is a configured farm.
type FarmEntry struct {
	Name         string
	ExpectUpdate time.Duration // maximum time between a member's statistics; 0 disables it
	Forwards     node.Forwards
	Members      []MemberEntry // names are unique; empty if only nodes serve the farm
}

// MemberEntry is the configuration of a physical within one farm.
type MemberEntry struct {
	Name         string
	ExpectUpdate time.Duration // 0 means the farm's value
	Forwards     node.Forwards
}

// memberKey identifies a physical within a farm.
type memberKey struct{ farm, name string }

// member is a physical with its per-farm settings and state.
type member struct {
	*entity
	key           memberKey
	forwards      node.Forwards
	expectUpdate  time.Duration
	expectedSince time.Time // when statistics were first expected
	check         checkResult
	wasOut        bool // result of the last Fill
}

type configuredFarm struct {
	*entity
	forwards node.Forwards
}

// layout holds the configured farms and physicals with their current state.
type layout struct {
	farms       []configuredFarm // in configuration order
	members     map[memberKey]*member
	entities    [2]map[string]*entity // indexed by kindIndex, then by name
	sortedNames [2][]string           // keys of entities; immutable
	allEntities []*entity             // in a stable order
}

// kindIndex returns the index of farms or physicals in layout.entities and layout.sortedNames.
func kindIndex(farm bool) int {
	if farm {
		return 1
	}
	return 0
}

// SetLayout applies a new configuration. Names that remain keep their states and statistics.
func (s *Store) SetLayout(l Layout, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.layout
	s.layout = newLayout(l, &old, now)
	for kind, all := range old.entities {
		for name := range all {
			if s.layout.entities[kind][name] == nil {
				s.scheduleSave() // drop it from the state file
			}
		}
	}
	gone := func(e *entity) bool { return s.layout.entities[kindIndex(e.isFarm)][e.name] != e }
	s.stateQueue = slices.DeleteFunc(s.stateQueue, gone)
	s.statsQueue = slices.DeleteFunc(s.statsQueue, gone)
	s.notifyChanged()
}

// newLayout builds the layout for l, carrying over the state of names that are also in old.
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

// ensureEntity returns the named farm or physical, adding it from old or creating it if necessary.
func (l *layout) ensureEntity(old *layout, farm bool, name string) *entity {
	kind := kindIndex(farm)
	e := l.entities[kind][name]
	if e != nil {
		return e
	}
	e = old.entities[kind][name]
	if e == nil {
		e = &entity{isFarm: farm, name: name}
	}
	l.entities[kind][name] = e
	l.allEntities = append(l.allEntities, e)
	return e
}
