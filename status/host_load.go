package status

import (
	"cmp"
	"maps"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	// Other work becomes an event after otherWorkEventDelay, because a host is briefly busy whenever
	// it starts or runs a small job.
	otherWorkEventDelay = 10 * time.Second
	// A job that returns within this time continues its event, so that a frequent cron job does not
	// flood the events.
	otherWorkPause = MaxHistorySteps * StepDuration

	otherWorkText = "busy with other work"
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
	requestCPUs  slidingWindow // see CountRequestCPUs

	pool poolHistory

	hasOtherWork bool
	otherWorkAt  time.Time // when other work last began or ended
	job          job
	jobAt        time.Time      // when it began
	events       map[job]*Event // of the last otherWorkPause
	openEvent    *Event         // may be nil
}

// job identifies the cause of other work; see [node.OtherWork].
type job struct{ kind, unit string }

// recordHosts samples the load of each node, and adds the events for joins and other work.
func (h *History) recordHosts(cs *clusterStatus) {
	var joined []*memberStatus
	for _, s := range cs.firstMembersOfNodes() {
		n := s.member.Node
		p := h.hosts[n.ID]
		if p == nil {
			p = &hostHistory{events: map[job]*Event{}}
			h.hosts[n.ID] = p
			if cs.hasJoined(s) {
				joined = append(joined, s)
			}
		}
		p.lastSampleAt = cs.now
		p.recordLoad(s, cs.snapshot.OtherWork(n.ID).Share)
		p.recordPool(&h.events, s, cs.now)
		p.recordOtherWork(&h.events, n.Name, cs.snapshot.OtherWork(n.ID), cs.now)
	}
	maps.DeleteFunc(h.hosts, func(_ node.ID, p *hostHistory) bool {
		isGone := !p.lastSampleAt.Equal(cs.now)
		for _, e := range []*Event{p.openEvent, p.pool.event} {
			if isGone && e != nil && e.Until.IsZero() {
				h.events.setEnd(e, cs.now)
			}
		}
		return isGone
	})
	h.recordJoins(joined, cs.now)
}

// firstMembersOfNodes returns one member of each node that has a row.
func (cs *clusterStatus) firstMembersOfNodes() (first []*memberStatus) {
	for i := range cs.members {
		// The members of a node are adjacent.
		m := &cs.members[i]
		if m.member.Node != nil && (len(first) == 0 || first[len(first)-1].member.Node != m.member.Node) {
			first = append(first, m)
		}
	}
	return first
}

// hasHostMetrics reports whether the member's node has announced current metrics of its host.
func (e memberEntry) hasHostMetrics() bool {
	n := e.member.Node
	return n != nil && !n.Untrusted && !e.hasOutdatedLoad()
}

// recordLoad adds a sample in which other work took the given share of the host.
func (p *hostHistory) recordLoad(s *memberStatus, other float64) {
	if !s.hasHostMetrics() {
		p.cpu, p.requestCPUs = slidingWindow{}, slidingWindow{}
		return
	}
	p.cpu.add(1 - FiniteOrZero(s.member.Node.Stats.CPUIdle))
	p.requestCPUs.add(CountRequestCPUs(s.member.Node, other))
}

// recordOtherWork keeps an event for each job on the named host.
func (p *hostHistory) recordOtherWork(events *eventLog, name string, work node.OtherWork, now time.Time) {
	next := job{work.Kind, work.Unit}
	hasChanged := p.hasOtherWork != (work.Share > 0)
	if hasChanged {
		p.hasOtherWork, p.otherWorkAt = work.Share > 0, now
	}
	// The unit of a job may be known only at times.
	if hasChanged || next.kind != p.job.kind || (next.unit != p.job.unit && next.unit != "" && p.job.unit != "") {
		if p.openEvent != nil {
			events.setEnd(p.openEvent, now)
		}
		p.job, p.jobAt, p.openEvent = next, now, nil
	}
	if !p.hasOtherWork || p.openEvent != nil {
		return
	}
	p.job.unit = cmp.Or(p.job.unit, next.unit)
	if now.Sub(p.jobAt) < otherWorkEventDelay {
		return
	}
	maps.DeleteFunc(p.events, func(_ job, e *Event) bool { return now.Sub(e.Until) >= otherWorkPause })
	why := DescribeOtherWork(node.OtherWork{Share: work.Share, Kind: p.job.kind, Unit: p.job.unit})
	p.openEvent = p.events[p.job]
	if p.openEvent != nil {
		p.openEvent.Why = cleanEventText("repeatedly " + why)
		events.setEnd(p.openEvent, time.Time{})
		return
	}
	p.openEvent = events.begin(Event{At: p.jobAt, Member: name, State: eventStateLoaded, Why: why}, now)
	p.events[p.job] = p.openEvent
}

// DescribeOtherWork returns text such as "busy with other work: backup.service takes its CPUs".
func DescribeOtherWork(w node.OtherWork) string {
	if cause := w.String(); cause != "" {
		return otherWorkText + ": " + human.Printable(cause)
	}
	return otherWorkText // an agent before 1.10 has made the view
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
		h.events.add(Event{At: now, Until: now, State: eventStateJoined, Why: trackedCause{}.withMembers(joined).SubjectText()})
		return
	}
	for _, m := range joined {
		why := "new node at " + formatNodeAddress(m.member.Node.Addr, m.member.Node.TLS)
		h.events.add(Event{At: now, Until: now, Member: m.member.Name, Farm: m.member.Farm, State: eventStateJoined, Why: why})
	}
}

// fillHost adds the values that one beat does not show to the metrics of the node's host.
func (cs *clusterStatus) fillHost(h *Host, id node.ID) {
	if p := cs.history.hosts[id]; p != nil && p.cpu.count > 0 {
		h.CPUUsed = new(p.cpu.mean())
	}
	w := cs.snapshot.OtherWork(id)
	h.OtherWork, h.OtherWorkShare = w.Share > 0, w.Share
	h.OtherWorkKind, h.OtherWorkUnit = w.Kind, human.Printable(w.Unit)
}

// CPUShare returns the share of the CPUs in use. Without a mean, it is the value of the last beat.
func (h *Host) CPUShare() float64 { return *cmp.Or(h.CPUUsed, new(1-h.CPUIdle)) }

// OtherWorkChanges returns when other work last began or ended on each node, by its Row.ID. h may be
// nil.
func (h *History) OtherWorkChanges() map[string]time.Time {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	changes := map[string]time.Time{}
	for id, p := range h.hosts {
		if !p.otherWorkAt.IsZero() {
			changes[id.String()] = p.otherWorkAt
		}
	}
	return changes
}
