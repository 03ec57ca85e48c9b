package sim

import (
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
		sim.setMeterFarm(index)
		n.ID = m.id
		n.Name = m.name
		n.Sequence = m.sequence
		n.Stats = sim.hostStats(m)
		n.Services = []node.Service{sim.serviceStats(m)}
		m.lastBeat = n
	}
	if f := sim.frontOf(index); f != nil {
		if n.Services == nil {
			f.sequence++
			n.ID = f.id
			n.Name = f.name
			n.Sequence = f.sequence
		}
		n.Stats.Dispatched = f.takeDispatchRate(sim.now)
	}
	return n
}

// memberView is the farm as the members' agents see it. Real agents each take their own snapshot;
// here all share one, taken once per interval.
type memberView struct {
	farm    *node.Farm     // nil until there is a beat
	members []*node.Member // by node index
	live    *node.LiveSet
	takenAt int64
}

// setMeterFarm gives a member's meter its farm, as the agent does before each beat.
func (sim *simulation) setMeterFarm(index int32) {
	v := &sim.memberView
	if sim.now == 0 {
		return // the first beats are still being sent
	}
	if v.farm == nil || sim.now >= v.takenAt+int64(sim.simCase.Interval) {
		sim.refreshMemberView()
	}
	if v.farm != nil {
		farm := *v.farm
		farm.Self = v.members[index]
		sim.members[index].meter.SetFarm(&farm)
	}
}

// refreshMemberView takes a snapshot of the members' last beats.
func (sim *simulation) refreshMemberView() {
	v := &sim.memberView
	if v.live == nil {
		v.live, v.members = node.NewLiveSet(), make([]*node.Member, len(sim.members))
	}
	parts := node.Parts{Taken: sim.time(), Live: v.live}
	for _, m := range sim.members {
		if m.lastBeat != nil {
			parts.Nodes = append(parts.Nodes, m.lastBeat)
		}
	}
	v.farm, v.takenAt = node.NewSnapshot(parts).Farm(farmName), sim.now
	if v.farm != nil {
		for _, m := range v.farm.Members {
			v.members[indexOfNode(m.Node)] = m
		}
	}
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
