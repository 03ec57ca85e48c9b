package node

import (
	"math"
	"sync/atomic"
	"time"
)

// StatusMix is the share of a member's recent requests that did not succeed, from 0 to 1.
type StatusMix struct {
	Failed   float64 `json:"Failed"`   // errors, see [Failed]
	Rejected float64 `json:"Rejected"` // redirects and 4xx, see [Rejected]
}

// outlierTest is a sequential test (CUSUM) of whether one kind of bad result is much more frequent
// at a member than in its farm. Concurrent updates may be lost, which does no harm.
type outlierTest struct {
	state    atomic.Uint64 // share of bad results, and evidence; see packFloats
	baseline atomic.Uint64 // the share at the farm's median member, as float64 bits
}

const (
	// evidenceThreshold is a log likelihood ratio. Evidence is capped there, so that one success
	// ends the rating and one more bad result restores it.
	evidenceThreshold = 11
	minBaselineShare  = 0.01
	// maxBaselineShare is the share of bad results in the farm at which no member stands out.
	maxBaselineShare = 0.5
	shareWindow      = 32 // results
)

func (t *outlierTest) baselineShare() float64 { return math.Float64frombits(t.baseline.Load()) }

func (t *outlierTest) badShare() float64 {
	share, _ := unpackFloats(t.state.Load())
	return share
}

func (t *outlierTest) add(bad bool) {
	state := t.state.Load()
	if state == 0 && !bad {
		return
	}
	share, evidence := unpackFloats(state)
	share -= share / shareWindow
	// The alternative hypothesis is a member that also fails half of the otherwise good requests.
	baseline := max(t.baselineShare(), minBaselineShare)
	if bad {
		share += 1.0 / shareWindow
		if baseline < maxBaselineShare {
			evidence = min(evidence+math.Log((1+baseline)/2/baseline), evidenceThreshold)
		}
	} else {
		evidence = max(evidence-math.Ln2, 0)
		if share < minBaselineShare/10 {
			share = 0
		}
	}
	t.state.Store(packFloats(share, evidence))
}

// SetBaseline sets the farm's share of bad results, and drops evidence that no longer stands out.
func (t *outlierTest) setBaseline(baseline float64) {
	t.baseline.Store(math.Float64bits(baseline))
	share, evidence := unpackFloats(t.state.Load())
	if evidence > 0 && (baseline >= maxBaselineShare || share <= 1.25*baseline) {
		t.state.Store(packFloats(share, 0))
	}
}

func (t *outlierTest) IsOutlier() bool {
	_, evidence := unpackFloats(t.state.Load())
	return evidence >= evidenceThreshold
}

// standsOut reports whether the difference from the farm is both certain and large.
func (t *outlierTest) standsOut() bool {
	return t.IsOutlier() && isFarAbove(t.badShare(), t.baselineShare())
}

// OutlierDetector compares a member's results with its farm's.
type OutlierDetector struct{ Failed, rejected outlierTest }

// Add counts a result. A pinned request could not have gone to another member, so its bad result
// may be particular to its client and does not count.
func (h *OutlierDetector) Add(r Result, pinned bool) {
	if r == Completed || (r != GaveUp && !pinned) {
		h.Failed.add(r == Failed)
		h.rejected.add(r == Rejected)
	}
}

func (h *OutlierDetector) StatusMix() StatusMix {
	return StatusMix{h.Failed.badShare(), h.rejected.badShare()}
}

func (h *OutlierDetector) IsOutlier() bool { return h.Failed.IsOutlier() || h.rejected.IsOutlier() }

func (h *OutlierDetector) SetBaseline(baseline StatusMix) {
	h.Failed.setBaseline(baseline.Failed)
	h.rejected.setBaseline(baseline.Rejected)
}

// RecentErrors is Pending without the errors that say nothing about the member: those before its
// last success, and all of them while the rest of the farm fails too.
func (l *Live) RecentErrors(now time.Time, window time.Duration) int {
	n := int(l.failed.Load() - l.failedAtLastSuccess.Load())
	if n <= 0 || l.health.Failed.baselineShare() > 2*minBaselineShare {
		return 0
	}
	return min(n, l.Pending(now, window))
}

// StatusMix returns the member's own measurement if it announces one, and otherwise this agent's.
func (m *Member) StatusMix() StatusMix {
	if m.Detailed() {
		return m.Service.Mix
	}
	return m.Live.health.StatusMix()
}

// isFarAbove reports whether a share of bad results stands out from the farm's.
func isFarAbove(share, baseline float64) bool {
	return baseline < maxBaselineShare && share > min(4*baseline+0.08, (1+baseline)/2)
}
