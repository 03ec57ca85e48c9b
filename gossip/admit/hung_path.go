package admit

import "time"

// The calls of an application that hangs soon pass for long polls. Most applications work off every
// request that they have got, and a busy one would never catch up. So such calls wait at their gate
// until one is answered. New arrivals pass as probes, because the oldest calls have no time left.

const (
	// Probes are at least minProbeGap apart, and take 1/probeDivisor of the capacity at most.
	minProbeGap  = time.Second
	probeDivisor = 8
)

// judgeHang updates isHung for the gate of a new request, and reports whether that may probe.
func (m *Meter) judgeHang(r *Metered) (isProbe bool) {
	p, g, path := &m.polls, r.gate, r.callPath
	if path == nil || !m.options.Protect || !path.hangs(m.updatedAt) {
		m.releaseHungGate(g, path)
		return false
	}
	g.isHung, p.hasHung = true, true
	gap := max(minProbeGap, time.Duration(probeDivisor*path.seconds/m.slots*float64(time.Second)))
	if m.updatedAt-p.probedAt < gap {
		return false
	}
	p.probedAt = m.updatedAt
	return true
}

// releaseHungPath follows a response of the path.
func (m *Meter) releaseHungPath(path *pathTime) {
	p := &m.polls
	if !p.hasHung {
		return
	}
	p.hasHung = false
	for i := range p.gates {
		g := &p.gates[i]
		if path.isOf(g.class) {
			m.releaseHungGate(g, path)
		}
		p.hasHung = p.hasHung || g.isHung
	}
}

// releaseHungGate ends isHung. The gate stays closed, and widens like any other. path may be nil.
func (m *Meter) releaseHungGate(g *pollGate, path *pathTime) {
	if !g.isHung {
		return
	}
	m.closeGates()
	g.isHung, g.idle, g.abandoned, m.polls.closedBy = false, 0, 0, 0
	if path != nil {
		g.idle = path.calls.usualOpen
	}
	m.admitAtGate(g)
}

// dismissHangs follows a write that has ended in time. It has overtaken any open probe, which thus
// waits for no worker. The write may be a chat message, so all calls of that path pass at once.
func (m *Meter) dismissHangs() {
	for i := range m.polls.gates {
		g := &m.polls.gates[i]
		if path := m.paths.known(g.class); g.isHung && g.open > 0 && path != nil {
			path.calls.usualOpen = float64(path.calls.open)
			m.releaseHungGate(g, path)
		}
	}
}
