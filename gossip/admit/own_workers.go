package admit

import "math"

// An origin may have several pools of workers, as when it hashes passwords in threads or passes
// /api/ to another server. A backlog in one pool must not delay the others, but a request that
// passed the queue for the same pool would take the turn of one that waits. So a path has to earn
// its places outside the limit, by keeping its speed while the requests within the limit lose
// theirs. It loses the places in the same way.

// ownWorkers counts the requests of a path that may be at the origin outside the limit.
type ownWorkers struct {
	// evidence is the logarithm of how much better workers of its own explain the path's response
	// times than shared ones. Each unit above minOwnWorkersEvidence is one place.
	evidence float64
	busy     int // the places in use
}

// minOwnWorkersEvidence is more than a path with shared workers gathers by chance.
const minOwnWorkersEvidence = 4

// take occupies a place, and reports whether one was free.
func (w *ownWorkers) take() bool {
	if float64(w.busy) >= w.evidence-minOwnWorkersEvidence {
		return false
	}
	w.busy++
	return true
}

// add weighs the slowdown of a response against the one that shared workers would have caused.
// Both are logarithms, with the given variance.
//
// Two bounds limit the harm of a wrong result: a response earns at most one place, and a path has
// few more places than twice those that it uses.
func (w *ownWorkers) add(slowdown, ifShared, variance float64) {
	const (
		minVariance = 0.05 // of a path whose times hardly vary
		sparePlaces = 3
	)
	gain := ifShared * (ifShared/2 - slowdown) / max(variance, minVariance)
	ceiling := max(w.evidence, minOwnWorkersEvidence+float64(2*w.busy+sparePlaces))
	w.evidence = min(max(w.evidence+min(gain, 1), 0), ceiling)
}

// congestion holds the slowdowns of the latest responses within the limit, as logarithms. Each is
// weighted by its typical time.
type congestion struct{ moments }

// slowdownOf returns the least slowdown of a request that shares the workers of those responses.
// A wait for a worker is the same for all, so it matters less to a costly request.
func (c *congestion) slowdownOf(typicalSeconds float64) float64 {
	if c.count < minMeanSamples {
		return 0
	}
	slowdown := max(c.mean()-math.Sqrt(c.variance()/c.count), 0)
	return math.Log1p(math.Expm1(slowdown) * min(c.weight/c.count/typicalSeconds, 1))
}

// compareWithOtherPaths learns from a response during a backlog or a limit.
func (m *Meter) compareWithOtherPaths(r *Metered, slowdown float64) {
	const memory = 32 // responses
	p := r.typical
	ifShared := m.congestion.slowdownOf(p.seconds)
	if limit := m.limiter.limit; limit > 0 { // the limit alone keeps the workers busy
		ifShared = max(ifShared, math.Log1p(float64(p.ownWorkers.busy)/float64(limit)))
	}
	p.ownWorkers.add(slowdown, ifShared, p.variance)
	if !r.light {
		m.congestion.addRecent(slowdown, p.seconds, memory)
	}
}
