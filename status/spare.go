package status

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"backhand/gossip/node"
	"backhand/status/history"
)

const (
	// maxLoadAfterLoss is the highest share of the other hosts that a farm may need after a loss.
	// Beyond it, waits grow quickly, and a mean hides the bursts.
	maxLoadAfterLoss = 0.75
	// From minLoadForWaits on, visitors would certainly have noticed. In between, it is close.
	minLoadForWaits = 0.85
	// maxCountedLoad stands for any higher share, and for the loss of the only host.
	maxCountedLoad = 2
	// spareMemory is how long a lower number of spare members holds, so that it does not flicker.
	spareMemory = 5 * time.Minute
	// workerMemory is how long the most busy workers that a member has shown count at least.
	workerMemory = 24 * time.Hour
)

// supply is one thing that a farm can run out of.
type supply struct {
	used  float64
	sizes []float64 // by member
}

// loadWithout returns the share of the rest that would be in use without the n largest members.
func (s *supply) loadWithout(n int) float64 {
	slices.Sort(s.sizes)
	rest := 0.0
	for _, size := range s.sizes[:max(len(s.sizes)-n, 0)] {
		rest += size
	}
	if s.used >= maxCountedLoad*rest && s.used > 0 {
		return maxCountedLoad
	}
	return FiniteOrZero(s.used / rest)
}

// supplies is what a farm's members have and use.
type supplies struct {
	// A learned capacity may be too high, so provenWorkers has only those that were seen at work.
	workers, provenWorkers, cpus supply
	busyWorkers                  float64
	isGuessed                    bool // the size of some member's workers; see node.LoadDetail.Confirmed
	isShared                     bool // some member serves other farms too
}

// measureSupplies returns the supplies of the members that isCounted selects, or false if the load
// of one is unknown.
func (cs *clusterStatus) measureSupplies(f *farmStatus, isCounted func(*memberStatus) bool) (s supplies, ok bool) {
	hasAllCPUs := true
	for _, m := range f.members {
		if !isCounted(m) {
			continue
		}
		if m.utilization == nil {
			return s, false
		}
		// Sizes are in requests per second, or in workers if their rate is unknown.
		rate, busy := cmp.Or(FiniteOrZero(m.member.Mu()), FiniteOrZero(f.info.Mu), 1), m.capacity()**m.utilization
		s.busyWorkers += busy
		s.workers.used += rate * busy
		s.provenWorkers.used += rate * m.capacity() * *m.mostUtilization
		if m.member.Answers() {
			s.isGuessed = s.isGuessed || (m.member.Service.Learned && !m.member.Service.Confirmed)
			s.isShared = s.isShared || len(m.member.Node.Services) > 1
		}
		s.workers.sizes = append(s.workers.sizes, rate*m.capacity())
		s.provenWorkers.sizes = append(s.provenWorkers.sizes, rate*m.provenWorkers())
		used, size := cs.measureCPUs(m)
		s.cpus.used, s.cpus.sizes, hasAllCPUs = s.cpus.used+used, append(s.cpus.sizes, size), hasAllCPUs && size > 0
	}
	if !hasAllCPUs {
		s.cpus = supply{}
	}
	return s, len(s.workers.sizes) > 0
}

// measureCPUs returns how much of a host's CPUs its requests use and can have, or zeros if that is
// unknown. A request uses at most one CPU.
func (cs *clusterStatus) measureCPUs(m *memberStatus) (used, size float64) {
	const minFreeShare = 0.01
	n := m.member.Node
	if !m.hasHostMetrics() || n.Stats.Use.Cores == 0 || cs.history.hosts[n.ID] == nil {
		return 0, 0
	}
	p, other, speed := cs.history.hosts[n.ID], cs.snapshot.OtherWork(n.ID).Share, cmp.Or(FiniteOrZero(n.Stats.Speed), 1)
	return speed * p.requestCPUs.mean(), speed * n.Stats.Use.Cores * max(1-other, minFreeShare)
}

// CountRequestCPUs returns the CPUs that the node's requests have used during its last beat.
func CountRequestCPUs(n *node.Node, other float64) float64 {
	open := 0.0
	for i := range n.Services {
		open += FiniteOrZero(n.Services[i].Average)
	}
	used := max(1-FiniteOrZero(n.Stats.CPUIdle)-other, 0) * n.Stats.Use.Cores
	if n.AnnounceOnly { // its agent sees no requests
		return used
	}
	return min(used, open)
}

// provenWorkers returns the member's configured capacity, or as much of a learned one as was in use.
func (m *memberStatus) provenWorkers() float64 {
	if s := m.member.Service; m.history != nil && m.member.Answers() && s.Learned {
		return min(m.capacity(), max(m.history.mostWorkers[0], m.history.mostWorkers[1], 1))
	}
	return m.capacity()
}

// recordWorkers notes how many workers a member's finished requests prove. Requests that wait in
// the web server's backlog finish no sooner.
func (p *memberHistory) recordWorkers(s *node.Service, now time.Time) {
	const samples = 3
	p.workers.add(min(FiniteOrZero(s.Average), FiniteOrZero(s.Completions/s.Mu)))
	if now.Sub(p.mostWorkersSince) >= workerMemory {
		p.mostWorkers, p.mostWorkersSince = [2]float64{0, p.mostWorkers[0]}, now
	}
	if p.workers.count >= samples {
		p.mostWorkers[0] = max(p.mostWorkers[0], p.workers.meanOfLast(samples))
	}
}

// loadWithout returns the bounds of the share of the rest that would be in use without the n
// largest members.
func (s *supplies) loadWithout(n int) (least, most float64) {
	least = s.cpus.loadWithout(n)
	if !s.isGuessed {
		least = max(least, s.workers.loadWithout(n))
	}
	return least, max(least, s.provenWorkers.loadWithout(n))
}

// computeFarmUtilization computes the utilization of a farm's available members, and how many of them
// it could lose. If one member's utilization is unknown, so is the farm's.
func (cs *clusterStatus) computeFarmUtilization(f *farmStatus) {
	if f.availableMembers <= 1 {
		f.spareMembers = new(0)
	}
	s, ok := cs.measureSupplies(f, (*memberStatus).canServe)
	if !ok || f.availableMembers == 0 {
		return
	}
	f.utilization = new(s.workers.loadWithout(0))
	listed := len(s.workers.sizes)
	spare := sort.Search(listed-1, func(n int) bool {
		_, most := s.loadWithout(n + 1)
		return most > maxLoadAfterLoss
	})
	if least, _ := s.loadWithout(1); spare > 0 || listed == 1 || least >= minLoadForWaits {
		// Extrapolate: the listed members are a fair sample of a large farm.
		f.spareMembers = new(spare * f.availableMembers / listed)
	}
}

// lowSpare is the lowest recent number of spare members.
type lowSpare struct {
	n, members int
	at         time.Time
}

// steadySpare returns the lowest number of spare members that the present ones have lately had, or
// nil if it is unknown.
func (f *farmStatus) steadySpare(now time.Time) *int {
	p := f.history
	if p == nil || p.spare.members != f.availableMembers || now.Sub(p.spare.at) >= spareMemory {
		return f.spareMembers
	}
	if p.spare.n == 0 || (f.spareMembers != nil && p.spare.n < *f.spareMembers) {
		return new(p.spare.n)
	}
	return f.spareMembers
}

// recordSpare keeps p.spare current.
func (p *farmHistory) recordSpare(f *farmStatus, now time.Time) {
	if n := f.spareMembers; n != nil && *n == *f.steadySpare(now) && !f.hasMisleadingLoad() {
		p.spare = lowSpare{*n, f.availableMembers, now}
	}
}

// hasMisleadingLoad reports whether a fault makes the farm seem busier or idler than its visitors do.
func (f *farmStatus) hasMisleadingLoad() bool {
	isOverloaded := f.spell != nil && f.spell.evidence.leading.code == diagnosisOverload
	return !isOverloaded && (f.spell != nil || f.hasOutage() || f.failsEverything() || f.traffic.Hanging > 0)
}

// measureDemand returns the farm's demand during a sample. A drained member counts as present,
// because it usually returns within minutes.
func (cs *clusterStatus) measureDemand(f *farmStatus, seconds float64) history.Demand {
	s, ok := cs.measureSupplies(f, func(m *memberStatus) bool { return m.canServe() || m.state() == Draining })
	if !ok || f.hasMisleadingLoad() {
		return history.Demand{}
	}
	fronts, hash := 0, node.FarmHash(f.name)
	for _, n := range cs.snapshot.Nodes {
		if !n.IsSilent(cs.snapshotClock) && slices.ContainsFunc(n.Access, func(d node.AccessDigest) bool { return d.Farm == hash }) {
			fronts++
		}
	}
	busy, _ := s.loadWithout(0)
	least, most := s.loadWithout(1)
	members := float64(len(s.workers.sizes))
	return history.Demand{
		Seconds: seconds, Requests: seconds * f.traffic.Requests, Work: seconds * s.busyWorkers,
		Busy: seconds * busy, Least: seconds * least, Most: seconds * most,
		OneMember: seconds * BoolToFloat(len(s.workers.sizes) == 1), OneFront: seconds * BoolToFloat(fronts == 1),
		SharedCPUs: seconds * BoolToFloat(s.isShared && least == s.cpus.loadWithout(1)),
		Unequal:    seconds * BoolToFloat(least*(members-1) > 1.3*busy*members),
	}
}
