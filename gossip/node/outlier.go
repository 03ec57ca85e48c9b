package node

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// StatusMix is the share of a member's recent requests that did not succeed, from 0 to 1.
type StatusMix struct {
	Failed   float64 // errors, see [Failed]
	Rejected float64 // redirects and 4xx, see [Rejected]
}

// outlierTest is a sequential test (CUSUM) of whether one kind of bad result is much more frequent
// at a member than in its farm. Concurrent updates may be lost, which does no harm.
type outlierTest struct {
	state atomic.Uint64 // share of bad results, and evidence; see pack
	usual atomic.Uint64 // the share at the farm's other members, as float64 bits
}

const (
	// enoughEvidence is a log likelihood ratio. Evidence is capped there, so that one success ends
	// the verdict and one more bad result restores it.
	enoughEvidence = 11
	minUsualShare  = 0.01
	// maxUsualShare is the share of bad results in the farm at which no member stands out.
	maxUsualShare = 0.5
	shareMemory   = 32 // results
)

func (t *outlierTest) usualShare() float64 { return math.Float64frombits(t.usual.Load()) }

func (t *outlierTest) share() float64 {
	share, _ := unpack(t.state.Load())
	return share
}

func (t *outlierTest) add(bad bool) {
	state := t.state.Load()
	if state == 0 && !bad {
		return
	}
	share, evidence := unpack(state)
	share -= share / shareMemory
	// The alternative is a member that also spoils half of the requests that succeed elsewhere.
	if usual := max(t.usualShare(), minUsualShare); bad {
		if share += 1.0 / shareMemory; usual < maxUsualShare {
			evidence = min(evidence+math.Log((1+usual)/2/usual), enoughEvidence)
		}
	} else if evidence = max(evidence-math.Ln2, 0); share < minUsualShare/10 {
		share = 0
	}
	t.state.Store(pack(share, evidence))
}

// compareWith sets the usual share, and drops evidence that the farm has caught up with.
func (t *outlierTest) compareWith(usual float64) {
	t.usual.Store(math.Float64bits(usual))
	share, evidence := unpack(t.state.Load())
	if evidence > 0 && (usual >= maxUsualShare || share <= 1.25*usual) {
		t.state.Store(pack(share, 0))
	}
}

func (t *outlierTest) positive() bool {
	_, evidence := unpack(t.state.Load())
	return evidence >= enoughEvidence
}

// health compares a member's results with its farm's.
type health struct{ failed, rejected outlierTest }

// add counts a result. A pinned request could not have gone to another member, so its bad result
// may be particular to its client and does not count.
func (h *health) add(r Result, pinned bool) {
	if r == Completed || r != GaveUp && !pinned {
		h.failed.add(r == Failed)
		h.rejected.add(r == Rejected)
	}
}

func (h *health) mix() StatusMix { return StatusMix{h.failed.share(), h.rejected.share()} }
func (h *health) outlier() bool  { return h.failed.positive() || h.rejected.positive() }

func (h *health) compareWith(usual StatusMix) {
	h.failed.compareWith(usual.Failed)
	h.rejected.compareWith(usual.Rejected)
}

// RecordResult counts the result of a request towards the member's health. pinned says that the
// request could not have gone to another member.
func (l *Live) RecordResult(now time.Time, r Result, pinned bool) {
	l.health.add(r, pinned)
	if failed := l.failed.Load(); (r == Completed || r == Rejected) && l.forgiven.Load() != failed {
		l.forgiven.Store(failed)
	}
	switch {
	case r == Completed && l.demotedAt.Load() != 0:
		l.goodAt.Store(Nanos(now))
	case r != Completed && r != GaveUp && !pinned:
		l.badAt.Store(Nanos(now))
	}
}

// RecentErrors is Pending without the errors that say nothing about the member: those before its
// last success, and all of them while the rest of the farm fails too.
func (l *Live) RecentErrors(now time.Time, window time.Duration) int {
	n := int(l.failed.Load() - l.forgiven.Load())
	if n <= 0 || l.health.failed.usualShare() > 2*minUsualShare {
		return 0
	}
	return min(n, l.Pending(now, window))
}

// ProbeDue reports whether a demoted member is to receive the next request, to see if it recovered.
func (l *Live) ProbeDue() bool { return l.probeDue.Load() }

// StatusMix returns the member's own measurement if it announces one, and otherwise this agent's.
func (m *Member) StatusMix() StatusMix {
	if m.Detailed() {
		return m.Service.Mix
	}
	return m.Live.health.mix()
}

// worstMix includes this agent's own results, which show a farm-wide change before the beats do.
func (m *Member) worstMix() StatusMix {
	announced, seen := m.StatusMix(), m.Live.health.mix()
	return StatusMix{max(announced.Failed, seen.Failed), max(announced.Rejected, seen.Rejected)}
}

func (s StatusMix) farAbove(usual StatusMix) bool {
	above := func(share, usual float64) bool {
		return usual < maxUsualShare && share > min(4*usual+0.08, (1+usual)/2)
	}
	return above(s.Failed, usual.Failed) || above(s.Rejected, usual.Rejected)
}

// isOutlier returns the verdict of the member's last beat, unless this agent saw a later result.
func (m *Member) isOutlier() bool {
	l := m.Live
	if !m.Detailed() {
		return l.health.outlier()
	}
	beat, good, bad := Nanos(m.Node.Heard), l.goodAt.Load(), l.badAt.Load()
	return m.Service.Outlier && good <= max(beat, bad) || bad > beat && l.health.outlier()
}

// A demoted member receives a request every probeEvery, but no more than one in probeShare.
const (
	probeEvery = 3 * time.Second
	probeShare = 40
)

// demoteOutliers compares the members' results and demotes those that stand out, unless they are
// more than half of the farm. rank is this node's place among the fronts.
func (f *Farm) demoteOutliers(members []*Member, now time.Time, rank int) {
	var failed, rejected []float64
	var sent uint64
	for _, m := range members {
		sent += m.Live.Chosen()
		mix := m.worstMix()
		failed, rejected = append(failed, mix.Failed), append(rejected, mix.Rejected)
	}
	slices.Sort(failed)
	slices.Sort(rejected)
	var outliers []*Member
	for _, m := range members {
		mix := m.worstMix()
		usual := StatusMix{medianWithout(failed, mix.Failed), medianWithout(rejected, mix.Rejected)}
		m.Live.health.compareWith(usual)
		if m.isOutlier() && mix.farAbove(usual) {
			outliers = append(outliers, m)
		} else if m.Live.demotedAt.Load() != 0 {
			m.Live.demotedAt.Store(0)
			m.Live.probeDue.Store(false)
		}
	}
	if 2*len(outliers) > len(members) {
		return
	}
	for _, m := range outliers {
		l := m.Live
		isNew := l.demotedAt.CompareAndSwap(0, Nanos(now))
		m.Demoted = FromNanos(l.demotedAt.Load())
		turn, ours := int(now.Sub(m.Demoted)/probeEvery), true
		if m.Detailed() { // its beats tell all fronts the result, so they take turns
			turn = int(time.Duration(m.Node.Sequence) * m.Node.Interval / probeEvery)
			ours = turn%f.Fronts == rank
		}
		switch {
		case isNew:
			l.probeTurn, l.probeSent = turn, sent-probeShare
		case turn != l.probeTurn && ours && sent-l.probeSent >= probeShare:
			l.probeTurn, l.probeSent = turn, sent
			l.probeDue.Store(true)
		}
	}
}

// medianWithout returns the lower median of sorted without one occurrence of own, or 0.
func medianWithout(sorted []float64, own float64) float64 {
	if len(sorted) < 2 {
		return 0
	}
	i := (len(sorted) - 2) / 2
	if own <= sorted[i] {
		i++
	}
	return sorted[i]
}
