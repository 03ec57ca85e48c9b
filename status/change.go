package status

import "math"

// A mean over rateWindow would show an outage as "1 in 3 requests" at first, and for ten seconds
// after its end. So shares of bad results count only from their last clear change.

// changeWindow is the time in which changes are sought. It has the results before any in
// rateWindow.
const changeWindow = 2 * rateWindow

// tally counts requests, and the bad ones among them.
type tally struct{ all, bad float64 }

// minChangeEvidence is a value of the G-test that chance reaches in fewer than 3 of 1,000 cases.
// Three failures after seven successes exceed it.
const minChangeEvidence = 9

// findChange returns the index of the first period after a clear change in the share of bad
// results, or 0. The periods are in order of time.
func findChange(periods []tally) (start int) {
	total, before := sumTallies(periods), tally{}
	if total.bad == 0 || hasWaves(periods) {
		return 0
	}
	best := float64(minChangeEvidence)
	for i, p := range periods {
		after := tally{total.all - before.all, total.bad - before.bad}
		if evidence := 2 * (before.fit() + after.fit() - total.fit()); evidence > best {
			start, best = i, evidence
		}
		before = tally{before.all + p.all, before.bad + p.bad}
	}
	if start == 0 {
		return 0
	}
	// The period of the change has results of both kinds.
	if isUniform(periods[start+1:]) && !isUniform(periods[start:]) {
		start++
	}
	return start + findChange(periods[start:])
}

// hasWaves reports whether bad results have ebbed and returned. Their pauses are then no recovery,
// and must not hide them from alerts.
func hasWaves(periods []tally) bool {
	worst, waves, isHigh := 0.0, 0, false
	for _, p := range periods {
		worst = max(worst, FiniteOrZero(p.bad/p.all))
	}
	for _, p := range periods {
		if p.all > 0 && isHigh != (p.bad >= worst/2*p.all) {
			isHigh = !isHigh
			waves += int(BoolToFloat(isHigh))
		}
	}
	return waves > 1
}

// isUniform reports whether the periods have requests, and all of them are good or all bad.
func isUniform(periods []tally) bool {
	sum := sumTallies(periods)
	return sum.all > 0 && (sum.bad == 0 || sum.bad == sum.all)
}

func sumTallies(periods []tally) (sum tally) {
	for _, p := range periods {
		sum = tally{sum.all + p.all, sum.bad + p.bad}
	}
	return sum
}

// fit returns the logarithm of the likelihood of the results, given their own share.
func (t tally) fit() (sum float64) {
	for _, n := range []float64{t.bad, t.all - t.bad} {
		if n > 0 && n < t.all {
			sum += n * math.Log(n/t.all)
		}
	}
	return sum
}
