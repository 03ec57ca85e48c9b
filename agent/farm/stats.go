package farm

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
)

// statTTL is after how long a statistic that nobody pushed again may make room for another, and is not repeated any more.
const statTTL = time.Hour

// statistics are those of a physical.
type statistics struct {
	stats          []stat      // by name, each name once
	cachedSnapshot []node.Stat // the same, for everybody to read; nil if something changed since
	lastUpdate     time.Time   // when the youngest was taken, or somebody said that it is alive; zero: never

	lastOwnUpdate time.Time // the same, of those that were pushed here, or to another engine that mirrors to us
	lastPush      time.Time // the same, of those that were pushed here
	lastSent      time.Time // when the others were last told of them
	updateUnsent  bool      // own is not told yet
	statsQueued   bool      // it is in Store.newStats
}

// stat is a statistic, and what the others know of it.
type stat struct {
	node.Stat
	isOwn    bool // it was pushed here, or to another engine that mirrors to us
	unsent   bool // and is not told yet
	mirrored bool // and it was another engine
}

// validateStat returns what is wrong with a statistic that was pushed.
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

// dropStale drops those that nobody pushed for long, so that others have room.
func (s *statistics) dropStale(now time.Time) {
	s.stats = slices.DeleteFunc(s.stats, func(v stat) bool { return now.Sub(v.At) >= statTTL })
	s.cachedSnapshot = nil
}

// mergePushed takes in a statistic that was pushed here. It replaces one that is not younger.
func (s *statistics) mergePushed(v node.Stat, now time.Time) {
	if i, found := s.find(v.Name); !found || !v.At.Before(s.stats[i].At) {
		s.put(stat{Stat: v, isOwn: true, unsent: true}, now)
	}
}

// mergeReceived takes in one that another agent told of. It replaces one that is older. It reports whether it did anything.
func (s *statistics) mergeReceived(v node.Stat, now time.Time) bool {
	if i, found := s.find(v.Name); found && !v.At.After(s.stats[i].At) {
		return false
	}
	return s.put(stat{Stat: v}, now)
}

// put writes a statistic. It reports false if there is no room.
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
		v.Name = strings.Clone(v.Name) // it may be part of a request
		s.stats = slices.Insert(s.stats, i, v)
	}
	s.cachedSnapshot = nil
	return true
}

// snapshot returns the statistics as others may have them, and keep them.
func (s *statistics) snapshot() []node.Stat {
	if s.cachedSnapshot == nil && len(s.stats) > 0 {
		s.cachedSnapshot = make([]node.Stat, len(s.stats))
		for i := range s.stats {
			s.cachedSnapshot[i] = s.stats[i].Stat
		}
	}
	return s.cachedSnapshot
}

// clampToNow returns clampToNow a statistic was taken, of which that is said.
func clampToNow(t, now time.Time) time.Time {
	if t.IsZero() || t.After(now) {
		return now
	}
	return t
}
