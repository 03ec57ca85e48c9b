package node

import "math"

// moments holds the weighted mean and variance of a series.
type moments struct{ count, weight, sum, squares float64 }

func (m *moments) add(v, weight float64) {
	*m = moments{m.count + 1, m.weight + weight, m.sum + weight*v, m.squares + weight*v*v}
}

func (m *moments) decay(keep float64) {
	*m = moments{keep * m.count, keep * m.weight, keep * m.sum, keep * m.squares}
}

func (m *moments) mean() float64 { return m.sum / m.weight }

// variance includes one assumed value, since a few may agree by chance.
func (m *moments) variance() float64 {
	return max(m.squares/m.weight-m.mean()*m.mean(), 0) + 0.25/m.count
}

// clearlyExceeds reports whether the mean, which is a logarithm, is above that of factor.
func (m *moments) clearlyExceeds(factor float64) bool {
	return m.count >= 4 && m.mean()-2*math.Sqrt(m.variance()/m.count) > math.Log(factor)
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
	if r.logTimes.add(math.Log(max(seconds, 1e-6)), 1); r.responses() > n {
		keep := n / r.responses()
		r.seconds, r.busySeconds = keep*r.seconds, keep*r.busySeconds
		r.logTimes.decay(keep)
	}
}

// isBlocked reports whether the responses are far too quick for the concurrency. Then most requests
// wait for something other than a worker.
func (r *round) isBlocked() bool {
	return r.responses() >= minTrial-1 && 8*math.Exp(r.logTimes.mean())*r.rate() < r.level()
}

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
	const minStep, minResponses = 0.25, 6
	possible, gained := math.Log(high.level()/low.level()), math.Log(high.rate()/low.rate())
	if !(possible > minStep) || low.seconds*max(low.rate(), high.rate()) < minResponses || high.responses() < minResponses {
		return incomparable
	}
	if low.responses() < minResponses {
		return gain
	}
	// By Little's law, the response times give a second estimate, with other errors than the count.
	byTimes := possible - high.logTimes.mean() + low.logTimes.mean()
	gained += min(max(byTimes-gained, -math.Ln2), math.Ln2) / 2
	// A count varies as much as the service times do. A queue at the origin hides some of that.
	variance := min(0.1+2*low.logTimes.variance(), 1.2)
	noise := math.Sqrt(variance/low.responses() + variance/high.responses())
	switch required := min(possible, math.Ln2) / 4; {
	case gained-2*noise > required:
		return gain
	case gained < required && gained+3*noise < possible:
		return noGain
	case !isFinal:
		return undecided
	case gained < 2*required:
		return probablyNoGain
	}
	return gain
}
