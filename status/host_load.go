package status

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// A host is busy with other work once that takes otherWorkStart of its CPUs, and until it takes
// less than otherWorkEnd. The gap keeps a job near the threshold from flickering.
const (
	otherWorkStart = 0.5
	otherWorkEnd   = 0.25
	// Beyond saturatedCPU, work has to wait for a CPU.
	saturatedCPU = 0.95
	// overheadCPU is the share of the CPUs that may be unaccounted for on a host without other work.
	overheadCPU = 0.1
	// An origin may finish a request whose visitor has left. abandonedWorkTime allows for that.
	abandonedWorkTime = time.Minute
	// proxyCPUTime is a generous estimate of an agent's CPU time for a client's request, including
	// a TLS handshake.
	proxyCPUTime = time.Millisecond
	// Other work that returns within this time continues its event, so that a frequent cron job does
	// not flood the events.
	otherWorkPause = maxHistorySteps * stepDuration

	otherWorkText = "busy with other work; its requests are not the cause"
)

// The values of Event.State for a host that is busy with other work, and for a new node.
const (
	eventStateLoaded = "loaded"
	eventStateJoined = "joined"
)

// hostHistory is the recent load of one node, whichever farms it serves.
type hostHistory struct {
	lastSampleAt time.Time
	cpu          slidingWindow // the share of the CPUs in use
	otherCPU     slidingWindow // the part of cpu that the node's requests cannot account for
	points       []loadPoint   // oldest first; the last is the current step

	// filledAt is when the host last became busy through its requests.
	filledAt     time.Time
	hasOtherWork bool
	event        *Event // of the latest other work, or nil
}

// loadPoint holds a host's highest load average and CPU use in one step.
type loadPoint struct{ load, cpu float32 }

// hostSample is what the members of one node show in a sample.
type hostSample struct {
	*memberStatus // the first of them
	openRequests  float64
}

// recordHosts samples the load of each node, and adds the events for joins and other work. The
// sample is ahead steps after the previous one.
func (h *History) recordHosts(cs *clusterStatus, ahead int) {
	var joined []*memberStatus
	for _, s := range cs.sampleHosts() {
		n := s.member.Node
		p := h.hosts[n.ID]
		if p == nil {
			p = new(hostHistory)
			h.hosts[n.ID] = p
			if cs.hasJoined(s.memberStatus) {
				joined = append(joined, s.memberStatus)
			}
		}
		p.lastSampleAt = cs.now
		p.recordLoad(s, ahead, cs.now)
		p.recordOtherWork(&h.events, n.Name, cs.now)
	}
	maps.DeleteFunc(h.hosts, func(_ node.ID, p *hostHistory) bool {
		isGone := !p.lastSampleAt.Equal(cs.now)
		if isGone && p.hasOtherWork {
			h.events.setEnd(p.event, cs.now)
		}
		return isGone
	})
	h.recordJoins(joined, cs.now)
}

// sampleHosts returns one sample for each node that has a row.
func (cs *clusterStatus) sampleHosts() (samples []hostSample) {
	for i := range cs.members {
		m := &cs.members[i]
		if m.member.Node == nil {
			continue
		}
		// The members of a node are adjacent.
		if len(samples) == 0 || samples[len(samples)-1].member.Node != m.member.Node {
			samples = append(samples, hostSample{memberStatus: m})
		}
		samples[len(samples)-1].openRequests += m.openRequests()
	}
	return samples
}

// openRequests returns the member's requests from all fronts, including streams and queued ones. It
// returns +Inf if the number is unknown.
func (m *memberStatus) openRequests() float64 {
	s := m.member.Service
	if m.farmStatus == nil {
		return 0
	}
	if m.member.Answers() {
		return finiteOrZero(s.Average) + float64(s.Streams)
	}
	own := max(m.history.busySlots.last(), float64(m.member.Live.Outstanding()))
	if all, ok := m.extrapolateToAllFronts(own); ok {
		return max(all, float64(s.InFlight))
	}
	return math.Inf(1)
}

// hasHostMetrics reports whether the member's node has announced current metrics of its host.
func (e memberEntry) hasHostMetrics() bool {
	n := e.member.Node
	return n != nil && !n.Untrusted && !e.hasOutdatedLoad()
}

// cpuShares returns the share of the host's CPUs that is in use, and the part of it that the host's
// requests cannot account for. It assumes that each open request keeps a whole CPU busy, so that it
// errs on the side of blaming requests. It ignores the load average, which in a container may be
// the whole machine's.
func (s hostSample) cpuShares() (used, unexplained float64) {
	n := s.member.Node
	used = 1 - finiteOrZero(n.Stats.CPUIdle)
	var clients node.TrafficSum
	for i := range n.Traffic {
		clients.Add(&n.Traffic[i])
	}
	requestCPUs := s.openRequests + clients.Requests*proxyCPUTime.Seconds()
	return used, max(0, used-requestCPUs/float64(max(1, n.Stats.CPUs)))
}

// recordCPU adds a sample of the host's CPU use.
func (p *hostHistory) recordCPU(s hostSample, now time.Time) {
	used, other := s.cpuShares()
	if used > otherWorkStart && p.cpu.last() <= otherWorkStart && other < overheadCPU {
		p.filledAt = now
	}
	switch {
	case used >= saturatedCPU && other >= overheadCPU:
		// Too few requests are open to fill the CPUs, and those few mostly wait for the other work.
		other = used
	case s.member.Node.Stats.CPUs <= 1:
		// The host may have a quota of far less than one CPU, most of which short requests can use
		// without ever overlapping.
		other = 0
	}
	p.cpu.add(used)
	p.otherCPU.add(other)
}

// recordLoad adds a sample that is ahead steps after the previous one.
func (p *hostHistory) recordLoad(s hostSample, ahead int, now time.Time) {
	var point loadPoint
	if s.hasHostMetrics() {
		p.recordCPU(s, now)
		point = loadPoint{float32(finiteOrZero(s.member.Node.Stats.Load1)), float32(p.cpu.mean())}
	} else {
		p.cpu, p.otherCPU = slidingWindow{}, slidingWindow{}
	}
	if len(p.points) == 0 {
		ahead = 1
	}
	for range min(ahead, maxHistorySteps) {
		p.points = appendBounded(p.points, loadPoint{}, maxHistorySteps)
	}
	last := &p.points[len(p.points)-1]
	*last = loadPoint{max(last.load, point.load), max(last.cpu, point.cpu)}
}

// recordOtherWork decides whether the named host is busy with other work, and keeps its event.
func (p *hostHistory) recordOtherWork(events *eventLog, name string, now time.Time) {
	threshold := otherWorkStart
	if p.hasOtherWork {
		threshold = otherWorkEnd
	}
	// Wait for a full window, because a host is briefly busy whenever it starts.
	isBusy := p.otherCPU.count >= len(p.otherCPU.samples) && p.otherCPU.mean() > threshold &&
		now.Sub(p.filledAt) > abandonedWorkTime
	switch {
	case isBusy == p.hasOtherWork:
	case !isBusy:
		events.setEnd(p.event, now)
	case p.event != nil && now.Sub(p.event.Until) < otherWorkPause:
		p.event.Why = "repeatedly " + otherWorkText
		events.setEnd(p.event, time.Time{})
	default:
		p.event = events.begin(Event{At: now, Member: name, State: eventStateLoaded, Why: otherWorkText}, now)
	}
	p.hasOtherWork = isBusy
}

// hasJoined reports whether a node that appears for the first time is new to the cluster. It may
// instead be new to this agent, which has just started or which lists only a part of the nodes.
func (cs *clusterStatus) hasJoined(m *memberStatus) bool {
	n, others := m.member.Node, cs.snapshot.Others
	if m.member.Self || m.isDoctor() || (others != nil && others.Nodes > 0) {
		return false
	}
	// This agent would have heard the node earlier if it had been running.
	return cs.now.Sub(cs.history.firstSampleAt) > n.Beats(min(float64(n.Sequence), node.SilentBeats))
}

// recordJoins adds an event for each of the nodes, or one for all if there are many.
func (h *History) recordJoins(joined []*memberStatus, now time.Time) {
	if len(joined) >= minGroupEventMembers {
		h.events.add(Event{At: now, Until: now, State: eventStateJoined, Why: trackedCause{}.withMembers(joined).subjectText()})
		return
	}
	for _, m := range joined {
		why := "new node at " + formatNodeAddress(m.member.Node.Addr, m.member.Node.TLS)
		h.events.add(Event{At: now, Until: now, Member: m.member.Name, Farm: m.member.Farm, State: eventStateJoined, Why: why})
	}
}

// fillHost adds the values that need the history to the metrics of a host. p may be nil.
func (p *hostHistory) fillHost(h *Host) {
	if p != nil && p.cpu.count > 0 {
		h.CPUUsed, h.OtherWork = new(p.cpu.mean()), p.hasOtherWork
	}
}

// cpuUsed returns the share of the CPUs in use. Without a mean, as from an older agent, it is the
// value of the last beat.
func (h *Host) cpuUsed() float64 { return *cmp.Or(h.CPUUsed, new(1-h.CPUIdle)) }

// memoryUsed returns the share of the memory in use, or 0 if that is unknown.
func (h *Host) memoryUsed() float64 {
	return finiteOrZero((&node.Stats{MemTotal: h.MemTotal, MemAvailable: h.MemAvailable}).MemUsed())
}

// loadPoints returns the last 15 minutes of the node with the given Row.ID. h may be nil.
func (h *History) loadPoints(id string) []loadPoint {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, p := range h.hosts {
		if key.String() == id {
			return slices.Clone(p.points)
		}
	}
	return nil
}
