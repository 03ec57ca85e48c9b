package sim

import (
	"slices"
	"time"

	"backhand/gossip/node"
)

// sendBeat sends a node's beat unless its host is dead, and schedules the next one. The beat at
// time 0 is an extra one and schedules nothing.
func (sim *simulation) sendBeat(index int32, at int64) {
	if at > 0 {
		jitter := sim.scenario.Gossip.Jitter * (2*sim.beatRand.Float64() - 1)
		sim.events.schedule(event{at: sim.now + int64((1+jitter)*float64(sim.simCase.Interval)), kind: beatDue, index: index})
	}
	if int(index) < len(sim.members) && sim.members[index].isDead() {
		return
	}
	n := sim.buildBeat(index)
	if f := sim.frontOf(index); f != nil {
		f.lastBeats[index] = n
		sim.chooser.onBeat(f, n)
	}
	slot := int32(len(sim.beatsInTransit))
	if k := len(sim.freeBeatSlots); k > 0 {
		slot = sim.freeBeatSlots[k-1]
		sim.freeBeatSlots = sim.freeBeatSlots[:k-1]
	} else {
		sim.beatsInTransit = append(sim.beatsInTransit, nil)
	}
	sim.beatsInTransit[slot] = n
	sim.events.schedule(event{at: sim.now + sim.delay, kind: beatArrives, index: slot})
}

// frontOf returns the front with the given node index, or nil.
func (sim *simulation) frontOf(index int32) *front {
	if sim.scenario.Fronts.AreMembers {
		return sim.fronts[index]
	}
	if i := int(index) - len(sim.members); i >= 0 {
		return sim.fronts[i]
	}
	return nil
}

// buildBeat returns the contents of a node's next beat.
func (sim *simulation) buildBeat(index int32) *node.Node {
	n := &node.Node{
		Boot: 1, Addr: nodeAddress(index), State: node.Up, VersionMin: 1, VersionMax: 1, Interval: sim.simCase.Interval,
		Stats: node.Stats{CPUs: 1, CPUIdle: 1}, Heard: sim.time().Add(time.Duration(sim.delay)),
	}
	n.From = n.Addr.Addr()
	if int(index) < len(sim.members) {
		m := sim.members[index]
		m.sequence++
		m.meter.SetPrior(sim.medianServiceRate())
		n.ID, n.Name, n.Sequence = m.id, m.name, m.sequence
		n.Stats = sim.hostStats(m)
		n.Services = []node.Service{sim.serviceStats(m)}
	}
	if f := sim.frontOf(index); f != nil {
		if n.Services == nil {
			f.sequence++
			n.ID, n.Name, n.Sequence = f.id, f.name, f.sequence
		}
		n.Stats.Dispatched = f.takeDispatchRate(sim.now)
	}
	return n
}

// medianServiceRate returns the median of the reported service rates. Real agents compute it from
// their own snapshots; here all share one value, computed once per interval.
func (sim *simulation) medianServiceRate() float64 {
	u := &sim.medianRate
	if u.computedAt > 0 && sim.now < u.computedAt+int64(sim.simCase.Interval) {
		return u.serviceRate
	}
	u.computedAt = max(1, sim.now)
	u.rates = u.rates[:0]
	for _, m := range sim.members {
		if m.reportedServiceRate > 0 {
			u.rates = append(u.rates, m.reportedServiceRate)
		}
	}
	if len(u.rates) > 0 {
		slices.Sort(u.rates)
		u.serviceRate = u.rates[len(u.rates)/2]
	}
	return u.serviceRate
}

// medianCache caches the result of medianServiceRate.
type medianCache struct {
	serviceRate float64
	computedAt  int64
	rates       []float64
}

// deliverBeat delivers a beat to all other fronts, subject to packet loss.
func (sim *simulation) deliverBeat(slot int32) {
	n := sim.beatsInTransit[slot]
	sim.beatsInTransit[slot] = nil
	sim.freeBeatSlots = append(sim.freeBeatSlots, slot)
	index := indexOfNode(n)
	loss := sim.scenario.Gossip.Loss
	for _, f := range sim.fronts {
		lost := loss > 0 && n.Sequence > 1 && sim.lossRand.Float64() < loss
		if f.nodeIndex == index || lost {
			continue
		}
		f.lastBeats[index] = n
		sim.chooser.onBeat(f, n)
	}
}
