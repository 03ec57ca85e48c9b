package status

import (
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status/history"
)

// KeepIn makes h store its minutes and hours in the directory that dir returns, and returns the
// store, which the caller must run. Call it once, before Run.
func (h *History) KeepIn(dir func() string) *history.Store {
	h.store = history.NewStore(dir)
	return h.store
}

// recordStep adds a sample to the current step, and passes finished steps to the store.
func (h *History) recordStep(cs *clusterStatus, pages map[node.PageSource]node.PageTally, elapsed time.Duration) {
	// A longer time is a gap: the agent was paused.
	seconds := min(elapsed, 2*sampleInterval).Seconds()
	start := cs.now.Add(-sampleInterval / 2).Truncate(history.Step)
	if h.step != nil && !h.step.Start.Equal(start) {
		h.endStep()
	}
	if h.step == nil {
		h.step = &history.Record{Start: start}
	}
	h.step.Seconds += seconds
	h.step.Costs.AddAll(cs.costs)
	for source, t := range pages {
		if !source.IsMember {
			h.step.AddSite(history.Site{Farm: cs.storedName(source.Farm), Name: cs.storedName(source.Name)}, t)
		}
	}
	for _, f := range cs.farms {
		h.step.AddFarm(cs.storedName(f.name), history.Farm{Requests: seconds * f.traffic.Requests, Demand: cs.measureDemand(f, seconds)})
	}
	hosts := cs.groupByHost()
	for _, members := range hosts[:min(len(hosts), history.MaxHosts)] {
		if !members[0].isDoctor() {
			h.step.AddHost(cs.storedName(members[0].member.Name), cs.measureHost(members, seconds))
		}
	}
	if cs.now.Add(sampleInterval/2).Sub(start) >= history.Step {
		h.endStep()
	}
}

// endStep passes the current step to the store. h.mu must be held.
func (h *History) endStep() {
	if h.step != nil {
		h.store.Add(h.step)
	}
	h.step = nil
}

// storedName returns an untrusted or secret name as the history holds it.
func (cs *clusterStatus) storedName(name string) string {
	if cs.info.HideText != nil {
		name = cs.info.HideText(name)
	}
	return human.Printable(name)
}

// groupByHost returns the members with each name. Of several nodes with one name, it takes the one
// that was heard last, because the others have usually been replaced.
func (cs *clusterStatus) groupByHost() (hosts [][]*memberStatus) {
	indexes := make(map[string]int, len(cs.members))
	for i := range cs.members {
		m := &cs.members[i]
		at, ok := indexes[m.member.Name]
		if !ok {
			indexes[m.member.Name], hosts = len(hosts), append(hosts, []*memberStatus{m})
			continue
		}
		switch n, other := m.member.Node, hosts[at][0].member.Node; {
		case n == other:
			hosts[at] = append(hosts[at], m)
		case other == nil, n != nil && n.Heard.After(other.Heard):
			hosts[at] = []*memberStatus{m}
		}
	}
	return hosts
}

// measureHost returns the load of a host, given its members, during a sample.
func (cs *clusterStatus) measureHost(members []*memberStatus, seconds float64) history.Host {
	first, h := members[0], history.Host{Role: history.Member, Seconds: seconds}
	var farms []string
	busy := 0.0
	for _, m := range members {
		if m.farmStatus != nil {
			farms = append(farms, cs.storedName(m.member.Farm))
		}
		h.Requests += seconds * m.history.requests.last()
		if share := m.utilizationFor(m.history.busySlots.last()); share != nil {
			busy += *share
		}
	}
	h.Farms = strings.Join(farms[:min(len(farms), node.MaxFarms)], "\n")
	switch has := func(c Condition) bool {
		return slices.ContainsFunc(members, func(m *memberStatus) bool { return m.condition == c })
	}; {
	case has(Lost):
		h.Lost = seconds
	case has(Failing):
		h.Failing = seconds
	case has(Aside):
		h.Aside = seconds
	}
	n := first.member.Node
	switch {
	case n == nil:
		h.Role = history.Static
	case n.IsWatchOnly():
		h.Role = history.Watch
	case len(farms) == 0:
		h.Role = history.Front
	}
	if first.hasHostMetrics() {
		w := cs.snapshot.OtherWork(n.ID)
		h.Measured, h.Sent = seconds, seconds*FiniteOrZero(n.Stats.Dispatched)
		h.CPU, h.Load = seconds*(1-FiniteOrZero(n.Stats.CPUIdle)), seconds*FiniteOrZero(n.Stats.Load1)
		h.Memory = seconds * FiniteOrZero(n.Stats.MemUsed())
		h.Other, h.Work = seconds*w.Share, history.Work{Kind: w.Kind, Unit: human.Printable(w.Unit)}
		h.Disk, h.DiskPath = n.Stats.Disk.Used, human.Printable(n.Stats.Disk.Path)
		busy = min(max(busy, FiniteOrZero(CountRequestCPUs(n, w.Share)/n.Stats.Use.Cores)), 1-w.Share)
	}
	h.Busy = seconds * min(busy, 1)
	return h
}
