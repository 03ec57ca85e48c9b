package admit

import "math"

const (
	// minMeanSamples is the number of values from which their mean is used.
	minMeanSamples = 4
	// minComparedResponses is the number of responses from which a round can be compared.
	minComparedResponses = 6
	// clearErrors is the number of standard errors by which a clear result exceeds its threshold.
	clearErrors = 2
)

// moments holds the weighted mean and variance of a series.
type moments struct{ count, weight, sum, squares float64 }

func (m *moments) add(v, weight float64) {
	*m = moments{m.count + 1, m.weight + weight, m.sum + weight*v, m.squares + weight*v*v}
}

func (m *moments) decay(keep float64) {
	*m = moments{keep * m.count, keep * m.weight, keep * m.sum, keep * m.squares}
}

// addRecent adds a value to moments that cover about the last n.
func (m *moments) addRecent(v, weight, n float64) {
	m.decay(1 - 1/n)
	m.add(v, weight)
}

func (m *moments) mean() float64 { return m.sum / m.weight }

// variance includes one assumed value, since a few may agree by chance.
func (m *moments) variance() float64 {
	const assumedVariance = 0.25
	return max(m.squares/m.weight-m.mean()*m.mean(), 0) + assumedVariance/m.count
}

// clearlyExceeds reports whether the mean, which is a logarithm, is above that of factor.
func (m *moments) clearlyExceeds(factor float64) bool {
	return m.count >= minMeanSamples && m.mean()-clearErrors*math.Sqrt(m.variance()/m.count) > math.Log(factor)
}

// round measures the origin's throughput at one limit.
type round struct {
	seconds, busySeconds float64 // the latter summed over the requests
	logTimes             moments // of the responses
}

func (r *round) responses() float64 { return r.logTimes.count }
func (r *round) level() float64     { return r.busySeconds / r.seconds }

// rate returns the responses per second. It is never 0, so that rates can be divided.
func (r *round) rate() float64 { return max(r.responses(), 1) / r.seconds }

func (r *round) advance(seconds float64, working int) {
	r.seconds, r.busySeconds = r.seconds+seconds, r.busySeconds+seconds*float64(working)
}

// addResponse adds a response. Those before the last n lose weight.
func (r *round) addResponse(seconds, n float64) {
	const minSeconds = 1e-6
	r.logTimes.add(math.Log(max(seconds, minSeconds)), 1)
	if r.responses() > n {
		keep := n / r.responses()
		r.seconds, r.busySeconds = keep*r.seconds, keep*r.busySeconds
		r.logTimes.decay(keep)
	}
}

// hasLostMostOf reports whether the round's throughput is below half of an earlier rate.
func (r *round) hasLostMostOf(rate float64) bool { return r.rate() < rate/2 }

// effect says whether a higher concurrency raises the throughput.
type effect uint8

const (
	undecided effect = iota
	incomparable
	noGain
	probablyNoGain
	gain
)

// compareRounds returns gain if the throughput rose by at least a quarter as much as the level.
// Unless isFinal, a result within the noise is undecided.
func compareRounds(low, high round, isFinal bool) effect {
	const (
		minStep = 0.25 // the logarithm of the least ratio between the levels
		// These shares of the possible gain are required of a clear result, and of an unclear one.
		clearShare, unclearShare = 0.25, 0.5
		// noGainErrors is stricter than clearErrors, because a wrong limit would hold for long.
		noGainErrors = 3
		// A count's variance grows with the variance of the response times, within these bounds.
		minVariance, maxVariance, varianceFactor = 0.1, 1.2, 2
	)
	possible, gained := math.Log(high.level()/low.level()), math.Log(high.rate()/low.rate())
	if !(possible > minStep) || low.seconds*max(low.rate(), high.rate()) < minComparedResponses ||
		high.responses() < minComparedResponses {
		return incomparable
	}
	if low.responses() < minComparedResponses {
		return gain
	}
	// By Little's law, the response times give a second estimate, with other errors than the count.
	byTimes := possible - high.logTimes.mean() + low.logTimes.mean()
	step := math.Log(experimentStep)
	gained += min(max(byTimes-gained, -step), step) / 2 // the mean of both
	// A count varies as much as the service times do. A queue at the origin hides some of that.
	variance := min(minVariance+varianceFactor*low.logTimes.variance(), maxVariance)
	noise := math.Sqrt(variance/low.responses() + variance/high.responses())
	switch required := clearShare * min(possible, step); {
	case gained-clearErrors*noise > required:
		return gain
	case gained < required && gained+noGainErrors*noise < possible:
		return noGain
	case !isFinal:
		return undecided
	case gained < unclearShare*min(possible, step):
		return probablyNoGain
	}
	return gain
}
