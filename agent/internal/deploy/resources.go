package deploy

import (
	"cmp"
	"math"
	"slices"
	"time"

	"backhand/agent/internal/deploy/trial"
	"backhand/gossip/node"
	"backhand/status"
)

// resourceMemory is the time constant of a resourceMeter's means.
const resourceMemory = 10 * time.Second

// resourceMeter follows what a host on trial uses. The means begin at zero, which errs toward
// accepting the release.
type resourceMeter struct {
	at                               time.Time
	working, cpus, queued, otherWork float64
}

// measure adds the present state of the farms, which must be some that this host serves.
func (m *resourceMeter) measure(s *node.Snapshot, farms []string, releases []status.Release, now time.Time) (r trial.Resources) {
	self := s.Node(s.Self)
	if self == nil {
		return r
	}
	var working, queued float64
	hosts := map[*node.Node]bool{} // nil stands for those without an agent
	isConfigured := true
	for _, name := range farms {
		f := s.Farm(name)
		if f == nil || f.Self == nil {
			continue
		}
		r.Capacity += f.Self.Capacity()
		working, queued = working+f.Self.Service.Average, queued+float64(f.Self.Service.Queued)
		for _, member := range f.Members {
			if !member.IsSilent(now) {
				hosts[member.Node] = true
				r.FarmCapacity += max(member.Capacity(), f.Self.Capacity()*status.BoolToFloat(member.Service == nil))
				isConfigured = isConfigured && member.Service != nil && !member.Service.Learned
			}
		}
	}
	hasOtherWork := slices.ContainsFunc(s.Nodes, func(n *node.Node) bool {
		return (n == self || n.IsWatchOnly()) && s.OtherWork(n.ID).Share > 0
	})

	weight := 1 - math.Exp(-now.Sub(cmp.Or(m.at, now)).Seconds()/resourceMemory.Seconds())
	m.at = now
	m.working += weight * (status.FiniteOrZero(working) - m.working)
	m.cpus += weight * (status.CountRequestCPUs(self, 0) - m.cpus)
	m.queued += weight * (min(queued, 1) - m.queued)
	m.otherWork += weight * (status.BoolToFloat(hasOtherWork) - m.otherWork)

	const minQueuedShare, minOtherWorkShare = 0.5, 0.2
	r.Working, r.UsedCPUs, r.CPUs, r.FarmCPUs = m.working, m.cpus, self.Stats.Use.Cores, countCPUs(hosts, self)
	r.IsCapacityKnown, r.HasOtherWork = isConfigured || m.queued >= minQueuedShare, m.otherWork >= minOtherWorkShare
	for _, release := range releases {
		r.Released = append(r.Released, release.Member)
	}
	return r
}

// countCPUs returns the CPUs of the hosts in units of those of self, or 0 if any are unknown.
func countCPUs(hosts map[*node.Node]bool, self *node.Node) (sum float64) {
	for n := range hosts {
		if n == nil || n.Stats.Use.Cores == 0 {
			return 0
		}
		sum += n.Stats.Use.Cores * cmp.Or(status.FiniteOrZero(n.Stats.Speed/self.Stats.Speed), 1)
	}
	return sum
}
