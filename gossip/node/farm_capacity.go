package node

import (
	"cmp"
	"math"
	"time"
)

// capacityTolerance is the factor up to which learned capacities differ mostly by noise.
const capacityTolerance = 1.55

// setCapacities gives the members the farm's history, and sets their Capacity. A learned capacity
// may still be a guess, so it counts as at least half of the median.
func (f *Farm) setCapacities(alive []*Member, now time.Time) {
	const memory = 30 * time.Second
	active := 0.0
	for _, m := range f.Members {
		active += float64(m.Live.Active()) / f.Share / float64(len(f.Members))
		f.history = cmp.Or(f.history, m.Live.farm.Load())
	}
	if f.history == nil {
		f.history = new(farmHistory)
	}
	h := f.history
	h.usualActive += (active - h.usualActive) * min(max(now.Sub(h.comparedAt).Seconds(), 0)/memory.Seconds(), 1)
	assumed := f.assumedCapacity()
	f.checkGuesses(alive)
	for _, m := range f.Members {
		m.Live.farm.Store(h)
		switch {
		case m.Physical != nil && m.Physical.Capacity == 0:
			m.capacity = assumed * m.Weight()
		case m.Service == nil || !m.Service.Learned:
			m.capacity = m.Slots()
		case m.Live.guessRefuted || f.hasMedianSlots(m):
			m.capacity = f.LearnedSlots
		default:
			m.capacity = max(m.Slots(), f.LearnedSlots/2)
		}
	}
}

func (f *Farm) hasMedianSlots(m *Member) bool {
	return m.Slots() < f.LearnedSlots*capacityTolerance && f.LearnedSlots < m.Slots()*capacityTolerance
}

// checkGuesses tests the capacities that differ from the median, which may be mere counts of CPUs.
// One is refuted when a large member is slower than those of the median size, or a small one is
// quicker. It counts again when the opposite is measured.
func (f *Farm) checkGuesses(alive []*Member) {
	var median relativeTime
	for _, m := range alive {
		t := m.Live.times
		if f.hasMedianSlots(m) {
			median.add(t.actual, t.expected, t.count)
		}
	}
	for _, m := range alive {
		if f.hasMedianSlots(m) {
			m.Live.guessRefuted = false
		} else if excess := m.Live.times.excessOver(median.logRatio()); excess != 0 {
			m.Live.guessRefuted = (excess > 0) == (m.Slots() > f.LearnedSlots)
		}
	}
}

// assumedCapacity returns the capacity of a static server that has none configured: the median
// capacity of the nodes or, if no capacity is known at all, the usual load.
func (f *Farm) assumedCapacity() float64 {
	const minAssumed = 4
	fallback := max(minAssumed, f.history.usualActive)
	announced := lowerMedian(f.Members, func(m *Member) float64 {
		if m.Physical == nil {
			return m.Slots()
		}
		if m.Physical.Capacity > 0 {
			fallback = 1 // the configured capacities may be relative to this default
		}
		return math.NaN()
	})
	return cmp.Or(f.LearnedSlots, announced, fallback)
}
