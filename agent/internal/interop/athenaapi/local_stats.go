package athenaapi

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

// localStatTTL is how long a pushed statistic of this node is announced. Peers cannot tell its age,
// so it must expire here once it is no longer pushed.
const localStatTTL = 5 * time.Minute

// localStats holds the statistics that local programs pushed about this node. Its beats carry them
// for each farm that it serves.
type localStats struct {
	mu    sync.Mutex
	stats []node.Stat // sorted by name; copy-on-write
}

// update validates stats, calls then if it is not nil, and stores all of them if that succeeds.
func (o *localStats) update(stats []node.Stat, now time.Time, then func() error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	next := slices.Clone(unexpiredStats(o.stats, now))
	for _, s := range stats {
		if err := checkStat(s); err != nil {
			return err
		}
		if s.At.IsZero() || s.At.After(now) {
			s.At = now
		}
		s.Name = strings.Clone(s.Name) // may alias a request buffer
		byName := func(o node.Stat, name string) int { return strings.Compare(o.Name, name) }
		i, found := slices.BinarySearchFunc(next, s.Name, byName)
		switch {
		case !found:
			next = slices.Insert(next, i, s)
		case !s.At.Before(next[i].At):
			next[i] = s
		}
	}
	if len(next) > node.MaxFarmStats {
		return fmt.Errorf("this node would have %d statistics, "+
			"but its beats hold at most %d: push fewer", len(next),
			node.MaxFarmStats)
	}
	names := 0
	for i := range next {
		names += len(next[i].Name)
	}
	if names > node.MaxFarmStatsSize {
		return fmt.Errorf("this node's statistic names would total %d bytes, "+
			"but its beats hold at most %d: shorten them or push fewer", names, node.MaxFarmStatsSize)
	}
	if then != nil {
		if err := then(); err != nil {
			return err
		}
	}
	o.stats = next
	return nil
}

// list returns the unexpired statistics. The result is immutable.
func (o *localStats) list(now time.Time) []node.Stat {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stats = unexpiredStats(o.stats, now)
	return o.stats
}

// unexpiredStats filters out expired statistics. It copies all only if some have expired.
func unexpiredStats(all []node.Stat, now time.Time) []node.Stat {
	old := func(s node.Stat) bool { return now.Sub(s.At) >= localStatTTL }
	if !slices.ContainsFunc(all, old) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), old)
}

func checkStat(s node.Stat) error {
	switch {
	case !node.ValidStatName(s.Name):
		return fmt.Errorf("invalid statistic name %.64q: use 1 to %d letters, digits, dots, "+
			"hyphens and underscores, starting with a letter", s.Name,
			node.MaxStatName)
	case math.IsNaN(s.Value) || math.IsInf(s.Value, 0) || s.Value < 0:
		return fmt.Errorf("statistic %q is %v: must be a finite number, 0 or greater", s.Name, s.Value)
	}
	return nil
}
