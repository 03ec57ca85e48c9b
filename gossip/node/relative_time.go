package node

import "math"

// relativeTime compares the response times of a member's pages with its farm's times for the same
// classes. Summing over the classes reveals differences that are lost in the noise of each. It uses
// square roots of the times, because cache hits would dominate logarithms, and rare slow requests
// would dominate plain times. Only NewSnapshot uses it.
type relativeTime struct{ actual, expected, count float64 }

// relativeTimeRounds is the number of pages per member for which times are remembered.
const relativeTimeRounds = 100

func (r *relativeTime) add(actual, expected, count float64) {
	*r = relativeTime{r.actual + actual, r.expected + expected, r.count + count}
}

func (r *relativeTime) decay(keep float64) {
	*r = relativeTime{r.actual * keep, r.expected * keep, r.count * keep}
}

// logRatio returns the logarithm of the member's times divided by the farm's, or NaN if unknown.
func (r *relativeTime) logRatio() float64 { return 2 * math.Log(r.actual/r.expected) }

// excessOver returns how far logRatio is above or below the reference, beyond the usual noise.
func (r *relativeTime) excessOver(reference float64) float64 {
	const minNoise, deviation = 0.05, 0.8 // the latter of a single response
	difference := r.logRatio() - reference
	if excess := math.Abs(difference) - minNoise - deviation/math.Sqrt(r.count); excess > 0 {
		return math.Copysign(excess, difference)
	}
	return 0
}

// addRelativeTimes adds the new responses of a class of pages to the members' relativeTime. Older
// responses get the weight keep in the mean of the class.
func (f *Farm) addRelativeTimes(c Class, members []classMember, keep float64) {
	all := &f.history.roots[c]
	all.sum, all.count = keep*all.sum, keep*all.count
	for _, m := range members {
		all.sum, all.count = all.sum+float64(m.newRoots.Load()), all.count+float64(m.newCount.Load())
	}
	for _, m := range members {
		if n := float64(m.newCount.Load()); n > 0 && all.count > 0 {
			m.Live.times.add(float64(m.newRoots.Swap(0)), n*all.sum/all.count, n)
		}
	}
}
