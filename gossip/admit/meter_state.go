package admit

import (
	"math"
	"time"
)

// MeterState is the part of a Meter that an upgrade passes to the new process, which could not
// learn it in an overload.
type MeterState struct {
	Guess       float64 `json:"Guess"`       // MeterOptions.Slots
	Slots       float64 `json:"Slots"`       // the capacity learned from it
	PageSeconds float64 `json:"PageSeconds"` // the typical response time
	Limit       int     `json:"Limit"`       // 0: none

	Silent []SilentPath `json:"Silent,omitempty"`
}

// SilentPath is a path whose calls get no response. The new process must know that it was quick, or
// a hang would pass for long polls.
type SilentPath struct {
	Index     int           `json:"Index"` // in pathTable.pages
	Key       uint32        `json:"Key"`
	Seconds   float64       `json:"Seconds"` // its typical time
	UsualOpen float64       `json:"UsualOpen"`
	UsualGap  float64       `json:"UsualGap"`
	Arrivals  int           `json:"Arrivals"`
	Silence   time.Duration `json:"Silence"` // see callFlow.silentSince
	Delay     time.Duration `json:"Delay"`   // since the last timely one
}

// State returns the state for [Meter.Restore].
func (m *Meter) State() MeterState {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := MeterState{Guess: m.options.Slots, Slots: m.slots, PageSeconds: m.meanCost, Limit: m.limiter.limit}
	for i := range m.paths.pages {
		p, now := &m.paths.pages[i], m.updatedAt
		if c := &p.calls; c.open > 0 && p.isQuickWork() && now-c.timelyAt > lateAfter(p) {
			s.Silent = append(s.Silent, SilentPath{
				i, p.key, p.seconds, c.usualOpen, c.usualGap, c.arrivals, now - c.silentSince, now - c.timelyAt,
			})
		}
	}
	return s
}

// Restore continues from the state of another meter, as far as the options allow. It must follow
// Configure.
func (m *Meter) Restore(s MeterState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.options.Learn && s.Guess == m.options.Slots && s.Slots >= 1 {
		m.slots, m.fit = s.Slots, capacityFit{estimate: s.Slots, maxLevel: s.Slots}
	}
	for _, path := range s.Silent {
		m.restoreSilentPath(path)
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

func (m *Meter) restoreSilentPath(s SilentPath) {
	if s.Index < 0 || s.Index >= len(m.paths.pages) || s.Seconds <= 0 {
		return
	}
	p := &m.paths.pages[s.Index]
	if p.credit > 0 || p.inFlight > 0 || p.calls.open > 0 {
		return
	}
	*p = pathTime{key: s.Key, credit: minTimelyCalls, samples: minTimelyCalls, missSeconds: s.Seconds}
	p.seconds, p.logTime = s.Seconds, math.Log(s.Seconds)
	p.calls = callFlow{
		usualOpen: s.UsualOpen, usualGap: s.UsualGap, timely: minTimelyCalls, arrivals: s.Arrivals,
		timelyAt: m.updatedAt - s.Delay, silentSince: m.updatedAt - s.Silence, arrivedAt: m.updatedAt,
	}
}
