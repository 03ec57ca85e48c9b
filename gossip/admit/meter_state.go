package admit

// MeterState is the part of a Meter that an upgrade passes to the new process, which could not
// learn it in an overload.
type MeterState struct {
	Guess       float64 `json:"Guess"`       // MeterOptions.Slots
	Slots       float64 `json:"Slots"`       // the capacity learned from it
	PageSeconds float64 `json:"PageSeconds"` // the typical response time
	Limit       int     `json:"Limit"`       // 0: none
}

// State returns the state for [Meter.Restore].
func (m *Meter) State() MeterState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return MeterState{Guess: m.options.Slots, Slots: m.slots, PageSeconds: m.meanCost, Limit: m.limiter.limit}
}

// Restore continues from the state of another meter, as far as the options allow. It must follow
// Configure.
func (m *Meter) Restore(s MeterState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.options.Learn && s.Guess == m.options.Slots && s.Slots >= 1 {
		m.slots, m.fit = s.Slots, capacityFit{estimate: s.Slots, maxLevel: s.Slots}
	}
	l := &m.limiter
	if m.options.Protect && s.Limit > 0 && s.PageSeconds > 0 {
		m.meanCost, l.pageSeconds = s.PageSeconds, s.PageSeconds
		m.paths.rarePages.guessTime(s.PageSeconds)
		l.hold(s.Limit, round{}, m.updatedAt, holdPeriod)
		l.reason = reasonInherited
		// The old process uses the origin too, and clients arrive only as its queue empties.
		l.base = limitForCapacity(m.slots)
		l.responseGap = 2 * s.PageSeconds / m.slots
		l.reachedAt = m.updatedAt + shortHoldPeriod
	}
}
