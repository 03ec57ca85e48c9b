package node

import (
	"cmp"
	"math"
	"time"
)

const (
	// Other work counts once it has taken otherWorkStart of a host for otherWorkDelay, which is two
	// beats, and until it takes less than otherWorkEnd.
	otherWorkStart, otherWorkEnd = 1.0 / 3, 0.2
	otherWorkDelay               = 1500 * time.Millisecond
	// otherWorkMemory is the time constant with which other work fades while requests could explain
	// the host's load. They may just be waiting for that work.
	otherWorkMemory = 15 * time.Second
	// levelMemory is the time constant of the averages that smooth single beats.
	levelMemory = 4 * time.Second
	// levelMargin is how much more of a resource a host must use than another before its other work
	// counts against it. The other host's requests may hide just as much.
	levelMargin = 0.1
	// fullCPU is the share from which a host's CPUs count as saturated.
	fullCPU = 0.9
	// A page runs slower on a host where other work leaves it less than minFreeCPU of a CPU, or makes
	// tasks wait for more than maxHarmlessWait of the time. Steal time slows every page.
	minFreeCPU, maxHarmlessWait = 0.5, 0.5
	// abandonedWorkTime is how long an origin may work on a request whose visitor has left.
	abandonedWorkTime = time.Minute
)

// A host can lose time in these ways.
const (
	cpuLoss = iota
	stealLoss
	waitLoss
	numLosses
)

// loss follows one way in which a host loses time. All shares are from 0 to 1.
type loss struct {
	share   float64       // that counts as other work
	level   float64       // the recent mean of what was lost, including to requests
	highFor time.Duration // since other work has certainly been above otherWorkStart

	delaysPages bool // even a single one
}

// update adds a period in which other work took at least certain and at most possible.
func (l *loss) update(certain, possible float64, period time.Duration) {
	l.highFor += period
	if certain < otherWorkStart {
		l.highFor = 0
	}
	if l.share == 0 && l.highFor < otherWorkDelay {
		return
	}
	if possible < l.share-levelMargin { // the work has shrunk or ended, so its memory is of no use
		l.share = 0
	}
	l.share = min(max(fade(l.share, 0, period, otherWorkMemory), certain), possible)
	if l.share < otherWorkEnd {
		l.share = 0
	}
}

// fade moves a moving average toward the value of the latest period.
func fade(average, value float64, period, memory time.Duration) float64 {
	return value + (average-value)*math.Exp(-period.Seconds()/memory.Seconds())
}

// hostLosses is what one snapshot knows about a host's other work.
type hostLosses struct {
	OtherWork
	losses     [numLosses]loss
	foreignCPU float64 // see Snapshot.ForeignCPU
}

// hostHistory derives a host's other work from its beats. Only NewSnapshot uses it.
type hostHistory struct {
	current *hostLosses // immutable; nil before the first beat

	boot  uint64
	heard time.Time
	round uint64 // the last LiveSet.round in which it was used

	open        openRequests // at the last beat
	abandoned   float64      // requests whose visitors have left lately
	abandonedAt time.Time
	unseenCPUs  float64 // that streams and abandoned requests may be using
	foreignWait float64 // the recent mean of the waiting that requests cannot explain
	memoryWait  float64 // the recent mean of HostUse.MemoryWait
}

// recordBeat adds the node's latest beat, which found these requests open.
func (h *hostHistory) recordBeat(n *Node, open openRequests, period time.Duration) {
	var next hostLosses
	if h.current != nil {
		next.losses = h.current.losses
	}
	use := n.Stats.Use
	wait := max(use.DiskWait, use.MemoryWait)
	h.recordUnseenWork(open, max(use.CPU*use.Cores, wait), n.Heard)
	for i, level := range [numLosses]float64{use.CPU, use.Stolen, wait} {
		next.losses[i].level = fade(next.losses[i].level, level, period, levelMemory)
	}

	// Assume that each request keeps a whole CPU busy, and also waits for the disk all the time.
	requests := open.working + h.unseenCPUs + use.Checks
	next.foreignCPU = max(0, use.CPU-requests/use.Cores)
	h.foreignWait = fade(h.foreignWait, max(0, wait-requests), period, levelMemory)
	cpu, steal, waiting := &next.losses[cpuLoss], &next.losses[stealLoss], &next.losses[waitLoss]
	cpu.update(probableCPU(use.CPU, next.foreignCPU, cpu.share), use.CPU, period)
	steal.update(use.Stolen, use.Stolen, period)
	waiting.update(h.foreignWait, waiting.level, period)
	cpu.delaysPages = (1-cpu.share)*use.Cores < minFreeCPU*min(use.Cores, 1)
	steal.delaysPages, waiting.delaysPages = true, waiting.share > maxHarmlessWait

	h.memoryWait = fade(h.memoryWait, use.MemoryWait, period, levelMemory)
	waitKind := kindDisk
	if h.memoryWait > waiting.level/2 { // a host that swaps also waits for the disk
		waitKind = kindMemory
	}
	for i, kind := range [numLosses]string{kindCPU, kindSteal, waitKind} {
		if share := next.losses[i].share; share > next.Share {
			next.OtherWork = OtherWork{Share: share, Kind: kind}
		}
	}
	if next.Kind == kindCPU {
		next.Unit = use.Unit
	}
	h.current = &next
}

// probableCPU returns the share of the CPUs that other work takes, given the share that is used, the
// part of it that requests cannot account for, and the last result. If too few requests are open to
// fill the CPUs, they may mostly wait for one. New work then counts as all of the use, until a beat
// with fewer requests shows its size.
func probableCPU(used, foreign, before float64) float64 {
	const overhead = 0.1
	if used < fullCPU || foreign < overhead {
		return foreign
	}
	return max(foreign, cmp.Or(before, used))
}

// recordUnseenWork updates unseenCPUs. Most streams are idle, and most origins drop an abandoned
// request. So each gets the benefit of the doubt only as long as the host has been busy since.
func (h *hostHistory) recordUnseenWork(open openRequests, busyCPUs float64, now time.Time) {
	abandoned := max(0, math.Round(open.unfinished-(open.inFlight-h.open.inFlight)))
	if abandoned > 0 {
		h.abandoned, h.abandonedAt = h.abandoned+abandoned, now
	} else if now.Sub(h.abandonedAt) > abandonedWorkTime {
		h.abandoned = 0
	}
	if h.current == nil || h.current.Share == 0 { // otherwise the host was busy before them
		h.unseenCPUs += abandoned + max(0, open.streams-h.open.streams)
	}
	h.unseenCPUs = min(h.unseenCPUs, busyCPUs, h.abandoned+open.streams)
	h.open = open
}

// measureOtherWork sets the other work of each host, and of its members.
func (s *Snapshot) measureOtherWork(live *LiveSet) {
	for _, n := range s.Nodes {
		if n.Stats.Use.Cores == 0 || n.Untrusted || n.Kept || (n.ID != s.Self && n.IsSilent(s.Taken)) {
			continue
		}
		h := live.host(n)
		if h.current == nil || !n.Heard.Equal(h.heard) {
			// A beat may come early, after a change of state. A late one covers only its interval.
			period := min(max(n.Heard.Sub(h.heard), 0), n.Beats(1))
			h.heard = n.Heard
			h.recordBeat(n, s.countOpenRequests(n, period), period)
		}
		s.hosts[n.ID].losses = h.current
	}
}

// host returns the history of the node's current run, creating it if necessary.
func (s *LiveSet) host(n *Node) *hostHistory {
	h := s.hosts[n.ID]
	if h == nil || h.boot != n.Boot {
		h = &hostHistory{boot: n.Boot}
		s.hosts[n.ID] = h
	}
	h.round = s.round
	return h
}
