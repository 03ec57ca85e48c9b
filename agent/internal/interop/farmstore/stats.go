package farmstore

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
)

// statTTL is the age at which a statistic is no longer repeated and may be evicted.
const statTTL = time.Hour

// statistics holds the pushed statistics of a physical.
type statistics struct {
	stats          []stat      // sorted by unique name
	cachedSnapshot []node.Stat // immutable copy of stats; nil after a change
	lastUpdate     time.Time   // newest statistic or keep-alive; zero if none

	lastOwnUpdate time.Time // like lastUpdate, but only pushed or mirrored to this agent
	lastPush      time.Time // like lastUpdate, but only pushed to this agent
	lastSent      time.Time // when they were last sent in a note
	updateUnsent  bool      // lastOwnUpdate has not been sent yet
	statsQueued   bool      // in Store.statsQueue
}

// stat is a statistic with its replication state.
type stat struct {
	node.Stat
	isOwn    bool // pushed or mirrored to this agent
	unsent   bool // own, and not yet sent to other agents
	mirrored bool // own, and received by mirroring
}

func validateStat(s *node.Stat) error {
	switch {
	case !node.ValidStatName(s.Name):
		return fmt.Errorf("invalid statistic name %.64q: use 1 to %d letters, digits, dots, "+
			"hyphens and underscores, starting with a letter",
			s.Name, node.MaxStatName)
	case math.IsNaN(s.Value) || math.IsInf(s.Value, 0):
		return fmt.Errorf("statistic %q must be a finite number", s.Name)
	case s.Value < 0:
		return fmt.Errorf("statistic %q is %v: must be 0 or greater", s.Name, s.Value)
	}
	return nil
}

func (s *statistics) find(name string) (at int, found bool) {
	return slices.BinarySearchFunc(s.stats, name, func(v stat, name string) int { return strings.Compare(v.Name, name) })
}

// dropStale evicts the statistics that have reached statTTL.
func (s *statistics) dropStale(now time.Time) {
	s.stats = slices.DeleteFunc(s.stats, func(v stat) bool { return now.Sub(v.At) >= statTTL })
	s.cachedSnapshot = nil
}

// mergePushed stores a locally pushed statistic unless a newer one is known.
func (s *statistics) mergePushed(v node.Stat, now time.Time) {
	if i, found := s.find(v.Name); !found || !v.At.Before(s.stats[i].At) {
		s.put(stat{Stat: v, isOwn: true, unsent: true}, now)
	}
}

// mergeReceived stores a statistic from another agent if it is newer, and reports whether it did.
func (s *statistics) mergeReceived(v node.Stat, now time.Time) bool {
	if i, found := s.find(v.Name); found && !v.At.After(s.stats[i].At) {
		return false
	}
	return s.put(stat{Stat: v}, now)
}

// put stores a statistic. It returns false if the physical already has node.MaxStats others.
func (s *statistics) put(v stat, now time.Time) bool {
	i, found := s.find(v.Name)
	if !found && len(s.stats) >= node.MaxStats {
		s.dropStale(now)
		i, _ = s.find(v.Name)
	}
	switch {
	case found:
		v.Name = s.stats[i].Name
		s.stats[i] = v
	case len(s.stats) >= node.MaxStats:
		return false
	default:
		v.Name = strings.Clone(v.Name) // do not retain the request buffer
		s.stats = slices.Insert(s.stats, i, v)
	}
	s.cachedSnapshot = nil
	return true
}

// snapshot returns an immutable copy of the statistics, which callers may retain.
func (s *statistics) snapshot() []node.Stat {
	if s.cachedSnapshot == nil && len(s.stats) > 0 {
		s.cachedSnapshot = make([]node.Stat, len(s.stats))
		for i := range s.stats {
			s.cachedSnapshot[i] = s.stats[i].Stat
		}
	}
	return s.cachedSnapshot
}

// clampToNow returns t, or now if t is zero or in the future.
func clampToNow(t, now time.Time) time.Time {
	if t.IsZero() || t.After(now) {
		return now
	}
	return t
}
