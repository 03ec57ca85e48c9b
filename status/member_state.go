package status

import (
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// State summarizes a member's status for display. Eligibility is [Row.Candidate], which only the
// snapshot decides. A stale member can be a candidate, because dropping it is left to byAge.
type State string

// The states, from best to worst.
const (
	Up          State = "up"
	Draining    State = "draining"    // no new requests, except a physical's sticky sessions
	Leaving     State = "leaving"     // is shutting down
	Left        State = "left"        // has shut down gracefully
	Off         State = "off"         // a physical or farm that was manually taken out of service
	Down        State = "down"        // the origin is down, or a physical or farm was marked down
	Unreachable State = "unreachable" // a connection failed, and none has succeeded since
	Out         State = "out"         // a physical whose pushed statistics are overdue
	Stale       State = "stale"       // has missed more than node.SilentBeats beats
	Unknown     State = "unknown"     // announces a state that this version does not know
)

// Label returns the state's name in text for people, who read "silent" wherever beats are missing.
func (s State) Label() string {
	if s == Stale {
		return "silent"
	}
	return string(s)
}

// allStates returns the states from best to worst.
func allStates() []State {
	return []State{Up, Draining, Leaving, Left, Off, Down, Unreachable, Out, Stale, Unknown}
}

// memberFaults is a bit set of a member's problems. The lowest set bit determines its State.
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
	faultSilentButRetained // silent, but this node suspects its own reception
)

func detectFaults(m *node.Member, now time.Time) memberFaults {
	var f memberFaults
	health := m.Health(now)
	if health.Has(node.FaultUnreachable) {
		f |= faultUnreachable
	}
	if m.Node == nil {
		return f | physicalFaults(m.Physical)
	}
	if health.Has(node.FaultCheck) && (m.Node.State != node.Up || !m.IsDraining()) {
		f |= faultOriginDown
	}
	if m.Node.Kept {
		f |= faultSilentButRetained
	}
	if health.Has(node.FaultSilent) {
		if m.Node.State == node.Leaving {
			return f | faultLeft // graceful shutdown
		}
		f |= faultSilent
	}
	switch m.Node.State {
	case node.Up:
		if m.IsDraining() {
			f |= faultDraining
		}
	case node.Draining:
		f |= faultDraining
	case node.Leaving:
		f |= faultLeaving
	default:
		f |= faultUnknownState
	}
	return f
}

// physicalFaults returns the faults implied by a physical's flags.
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

// describeAll describes every fault in f, or returns "" if there are none.
func (f memberFaults) describeAll(m *node.Member, now time.Time) string {
	var reason []string
	for bit := faultSilent; bit <= faultSilentButRetained; bit <<= 1 {
		if f&bit != 0 {
			reason = append(reason, bit.describeOne(m, now))
		}
	}
	return strings.Join(reason, "; ")
}

const OriginDownText = "origin down"

// describeOne describes f, which must be a single fault.
func (f memberFaults) describeOne(m *node.Member, now time.Time) string {
	switch f {
	case faultSilent:
		return "silent for " + FormatSeconds(m.Age(now).Seconds())
	case faultDraining:
		if m.Physical != nil {
			return withReason("accepts no new requests", &m.Physical.Standing, now)
		}
		if m.Node.State != node.Draining {
			return human.Printable(m.Service.Why)
		}
		return strings.TrimSpace("accepts no new requests " + Parenthesize(drainReason(m.Node)))
	case faultLeaving:
		return "shutting down"
	case faultLeft:
		return "shut down gracefully"
	case faultMarkedOff, faultMarkedDown, faultStatsOverdue:
		return f.describePhysical(m.Physical, now)
	case faultOriginDown:
		if m.Service.Why != "" {
			return OriginDownText + ": " + human.Printable(m.Service.Why)
		}
		return OriginDownText
	case faultUnreachable:
		if m.Live.Declines() {
			return "did not accept the last request from this node"
		}
		return "last connection attempt failed"
	case faultSilentButRetained:
		return "silent for " + FormatSeconds(max(0, now.Sub(m.Node.Heard)).Seconds()) +
			", but kept because this node may not be receiving beats"
	}
	return "reports a state unknown to this version"
}

// drainReason returns the announced reason and operator of a drain: "new disks, by root@www1".
func drainReason(n *node.Node) string {
	if n.By == "" {
		return human.Printable(n.Why)
	}
	return human.Printable(strings.TrimPrefix(n.Why+", by "+n.By, ", "))
}

// describePhysical describes one fault of a physical. The reason and duration are shown only once.
func (f memberFaults) describePhysical(p *node.Physical, now time.Time) string {
	switch {
	case f == faultStatsOverdue && p.Updated.IsZero():
		return "no statistics received"
	case f == faultStatsOverdue:
		return "no statistics for " + FormatSeconds(max(0, now.Sub(p.Updated)).Seconds())
	case f == faultMarkedDown && (p.Standing.Off || p.Standing.Drain):
		return "unhealthy" // the reason is shown with off or drain
	case f == faultMarkedDown:
		return withReason("unhealthy", &p.Standing, now)
	}
	return withReason("taken out of service", &p.Standing, now)
}

// withReason appends the reason and duration of a physical's or farm's state, if known: "unhealthy
// (disk full, for 3 min)".
func withReason(text string, s *node.Standing, now time.Time) string {
	if reason := standingReason(s, now); reason != "" {
		text += " (" + reason + ")"
	}
	return text
}

func standingReason(s *node.Standing, now time.Time) string {
	var known []string
	if s.Why != "" {
		known = append(known, human.Printable(s.Why))
	}
	if !s.Since.IsZero() {
		known = append(known, "for "+FormatSeconds(max(0, now.Sub(s.Since)).Seconds()))
	}
	return strings.Join(known, ", ")
}

func farmState(f *node.Farm) State {
	switch {
	case f.Standing.Off:
		return Off
	case f.Standing.Down:
		return Down
	}
	return Up
}

// agentState converts the state that an agent announces to a State.
func agentState(s node.State) State {
	switch s {
	case node.Draining:
		return Draining
	case node.Leaving:
		return Leaving
	}
	return Up
}

// countStates counts nodes and physicals by state, omitting empty states. One that serves several
// farms counts once, in its worst state. For unlisted nodes only the announced state is known.
func countStates(all memberList, others *node.Others) []Count {
	order := allStates()
	n := make([]uint64, len(order))
	worst, physicals := 0, map[physicalKey]int{}
	for i := range all {
		at, state := all[i].member.Node, slices.Index(order, all[i].faults.state())
		if at == nil {
			key := newPhysicalKey(all[i].member)
			physicals[key] = max(physicals[key], state)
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
