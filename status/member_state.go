package status

import (
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
)

// State is one word for how a member stands. It is for people: who may be chosen is [Row.Candidate], which the snapshot
// alone decides. A stale member may well be a candidate, since silence is byAge's business.
type State string

// The states, from best to worst.
const (
	Up          State = "up"
	Draining    State = "draining"    // takes no new requests; a physical keeps the sessions that it has
	Leaving     State = "leaving"     // is about to stop
	Left        State = "left"        // said so, and is silent since
	Off         State = "off"         // a physical or a farm that was taken out of service by hand
	Down        State = "down"        // its origin is; of a physical or a farm: it was said to be
	Unreachable State = "unreachable" // we could not connect to it a moment ago
	Out         State = "out"         // a physical whose programs push no statistics any more
	Stale       State = "stale"       // silent for more than staleAfter of its own beats
	Unknown     State = "unknown"     // announces a state that we do not know
)

// allStates returns them from best to worst.
func allStates() []State {
	return []State{Up, Draining, Leaving, Left, Off, Down, Unreachable, Out, Stale, Unknown}
}

// staleAfterBeats is how many of its own beats a node may miss: as many as the default byAge bears.
const staleAfterBeats = 6

// isSilent reports whether nothing was heard of the member for too long. We ourselves and physicals never are.
func isSilent(m *node.Member, now time.Time) bool {
	return m.Node != nil && m.Age(now) > m.Node.Beats(staleAfterBeats)
}

// memberFaults are all that is wrong with a member, a bit for each. The lowest one gives the word for its state, all of them the
// reason.
type memberFaults uint16

const (
	faultSilent memberFaults = 1 << iota
	faultDraining
	faultLeaving
	faultLeft
	faultUnknownState
	faultMarkedOff
	faultMarkedDown
	faultStatsOverdue
	faultOriginDown
	faultUnreachable
	faultSilentButRetained // no fault of its own: we suspect ourselves
)

// detectFaults returns what is wrong with a member.
func detectFaults(m *node.Member, now time.Time) memberFaults {
	var f memberFaults
	if m.Live.Unreachable(now) {
		f |= faultUnreachable
	}
	if m.Node == nil {
		return f | physicalFaults(m.Physical)
	}
	if !m.Service.Ready {
		f |= faultOriginDown
	}
	if m.Node.Kept {
		f |= faultSilentButRetained
	}
	if isSilent(m, now) {
		if m.Node.State == node.Leaving {
			return f | faultLeft // in good order
		}
		f |= faultSilent
	}
	switch m.Node.State {
	case node.Up:
	case node.Draining:
		f |= faultDraining
	case node.Leaving:
		f |= faultLeaving
	default:
		f |= faultUnknownState
	}
	return f
}

// physicalFaults returns what was said against a physical.
func physicalFaults(p *node.Physical) memberFaults {
	var f memberFaults
	if p.Standing.Off {
		f |= faultMarkedOff
	}
	if p.Standing.Drain {
		f |= faultDraining
	}
	if p.Standing.Down {
		f |= faultMarkedDown
	}
	if p.Standing.Out {
		f |= faultStatsOverdue
	}
	return f
}

// state returns the word for the faults.
func (f memberFaults) state() State {
	switch f & -f {
	case 0, faultSilentButRetained:
		return Up
	case faultSilent:
		return Stale
	case faultDraining:
		return Draining
	case faultLeaving:
		return Leaving
	case faultLeft:
		return Left
	case faultMarkedOff:
		return Off
	case faultOriginDown, faultMarkedDown:
		return Down
	case faultStatsOverdue:
		return Out
	case faultUnreachable:
		return Unreachable
	}
	return Unknown
}

// describeAll returns all the faults of a member in words, or "" if it has none.
func (f memberFaults) describeAll(m *node.Member, now time.Time) string {
	var reason []string
	for bit := faultSilent; bit <= faultSilentButRetained; bit <<= 1 {
		if f&bit != 0 {
			reason = append(reason, bit.describeOne(m, now))
		}
	}
	return strings.Join(reason, "; ")
}

// describeOne returns one fault in words.
func (f memberFaults) describeOne(m *node.Member, now time.Time) string {
	switch f {
	case faultSilent:
		return "silent for " + formatSeconds(m.Age(now).Seconds())
	case faultDraining:
		if m.Physical != nil {
			return withReason("accepts no new requests", &m.Physical.Standing, now)
		}
		return strings.TrimSpace("accepts no new requests " + parenthesize(drainReason(m.Node)))
	case faultLeaving:
		return "shutting down"
	case faultLeft:
		return "shut down gracefully"
	case faultMarkedOff, faultMarkedDown, faultStatsOverdue:
		return f.describePhysical(m.Physical, now)
	case faultOriginDown:
		if m.Service.Why != "" {
			return "origin down: " + sanitize(m.Service.Why)
		}
		return "origin down"
	case faultUnreachable:
		if m.Live.Declines() {
			return "did not accept the last request from this node"
		}
		return "last connection attempt failed"
	case faultSilentButRetained:
		return "silent for " + formatSeconds(max(0, now.Sub(m.Node.Heard)).Seconds()) +
			", but kept because this node may not be receiving beats"
	}
	return "reports a state unknown to this version"
}

// drainReason returns why a node drains and who wanted it, as far as it says: "new disks, by root@www1".
func drainReason(n *node.Node) string {
	if n.By == "" {
		return sanitize(n.Why)
	}
	return sanitize(strings.TrimPrefix(n.Why+", by "+n.By, ", "))
}

// describePhysical returns in words what was describePhysical against a physical. The reason and the time that go with off and down are told once.
func (f memberFaults) describePhysical(p *node.Physical, now time.Time) string {
	switch {
	case f == faultStatsOverdue && p.Updated.IsZero():
		return "no statistics received"
	case f == faultStatsOverdue:
		return "no statistics for " + formatSeconds(max(0, now.Sub(p.Updated)).Seconds())
	case f == faultMarkedDown && (p.Standing.Off || p.Standing.Drain):
		return "unhealthy" // the reason stands beside the other
	case f == faultMarkedDown:
		return withReason("unhealthy", &p.Standing, now)
	}
	return withReason("taken out of service", &p.Standing, now)
}

// withReason adds to a text why, and for how long, a physical or a farm is off or down, where that is known: "unhealthy (disk
// full, for 3 min)".
func withReason(text string, s *node.Standing, now time.Time) string {
	if reason := standingReason(s, now); reason != "" {
		text += " (" + reason + ")"
	}
	return text
}

func standingReason(s *node.Standing, now time.Time) string {
	var known []string
	if s.Why != "" {
		known = append(known, sanitize(s.Why))
	}
	if !s.Since.IsZero() {
		known = append(known, "for "+formatSeconds(max(0, now.Sub(s.Since)).Seconds()))
	}
	return strings.Join(known, ", ")
}

// farmState returns the word for how a farm stands.
func farmState(f *node.Farm) State {
	switch {
	case f.Standing.Off:
		return Off
	case f.Standing.Down:
		return Down
	}
	return Up
}

// agentState returns the word for what this agent says of itself.
func agentState(s node.State) State {
	switch s {
	case node.Draining:
		return Draining
	case node.Leaving:
		return Leaving
	}
	return Up
}

// countStates returns how many nodes and physicals are in each of the states that occur. One that serves several farms
// counts once, as the worst of its members. Of those that are not listed only what they announced is known.
func countStates(all memberList, others *node.Others) []Count {
	order := allStates()
	n := make([]uint64, len(order))
	worst, physicals := 0, map[string]int{} // by name: those that several farms list are one
	for i := range all {
		at, state := all[i].member.Node, slices.Index(order, all[i].faults.state())
		if at == nil {
			name := all[i].member.Name
			physicals[name] = max(physicals[name], state)
			continue
		}
		worst = max(worst, state)
		if i+1 == len(all) || all[i+1].member.Node != at {
			n[worst]++
			worst = 0
		}
	}
	for _, state := range physicals {
		n[state]++
	}
	if others != nil {
		silent := others.Nodes
		for s, live := range others.States {
			n[slices.Index(order, agentState(s))] += uint64(live)
			silent -= live
		}
		n[slices.Index(order, Stale)] += uint64(max(0, silent))
	}
	out := []Count{}
	for i, s := range order {
		if n[i] > 0 {
			out = append(out, Count{Name: string(s), N: n[i]})
		}
	}
	return out
}
