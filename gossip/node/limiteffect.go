package node

import "math"

// limitEffect compares response times with and without a concurrency limit. Before a limit is set, a
// saturated origin looks like one that has become slower while its traffic rose. Afterwards they
// differ: only a saturated origin responds faster, in proportion to the drop in concurrency.
type limitEffect struct{ unlimited, limited slowdowns }

// slowdowns sums the slowdowns of requests, see capacityFit, and the logarithms of their concurrency.
type slowdowns struct{ count, sum, levels float64 }

func (s *slowdowns) add(level int, slowdown float64) {
	s.count++
	s.sum += slowdown
	s.levels += math.Log(float64(level))
}

// drops returns the logarithms of the factors by which the limit has cut response times and
// concurrency. ok is false if there are too few samples.
func (e *limitEffect) drops() (time, concurrency float64, ok bool) {
	u, l := e.unlimited, e.limited
	return u.sum/u.count - l.sum/l.count, u.levels/u.count - l.levels/l.count, u.count >= 6 && l.count >= 8
}

// useless reports whether the origin is slow for a reason other than its concurrency.
func (e *limitEffect) useless() bool {
	const tooSlow = 4 // times the typical response time; a saturated origin at its limit takes about 2
	time, concurrency, ok := e.drops()
	stillSlow := e.limited.count >= 4 && e.limited.sum > e.limited.count*math.Log(tooSlow)
	return !e.proven() && (stillSlow || ok && time < concurrency/2)
}

// proven reports whether the limit has clearly helped.
func (e *limitEffect) proven() bool {
	time, concurrency, ok := e.drops()
	return ok && concurrency > math.Ln2 && time > 0.8*concurrency
}
