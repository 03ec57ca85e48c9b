package node

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// Each snapshot compares the members of a farm, class by class, with the median member. So at most
// half of them are penalized. A penalty is suspended whenever the member has been skipped for a
// certain number of requests, so that it can show that the cause has ended.

const (
	// slowTolerance is how many times slower than its farm a member must be to be penalized.
	slowTolerance = 1.5
	// A slow member gets warmUpRate requests per second from all fronts together, so that it can
	// warm up, but within these fractions of its share.
	warmUpRate                 = 2
	minSlowShare, maxSlowShare = 0.1, 1.0 / 3
	// quickFactor is how many times quicker than the farm's an implausible response is.
	quickFactor = 10
	// Response times are remembered for memoryRounds requests per member, and at least minMemory.
	memoryRounds          = 24
	minMemory, rateMemory = 1, 2 // seconds

	// A failing member is tried again after probeInterval and minRequestsPerProbe requests. Its
	// demotion ends with a success, or maxProbeInterval after its last failure.
	probeInterval       = 3 * time.Second
	maxProbeInterval    = time.Minute
	minRequestsPerProbe = 40
	// minDownRun is the number of consecutive bad results after which a member counts as down.
	minDownRun = 3
)

// Penalty is the reason to send fewer requests of a class to a member. The zero value means none.
type Penalty struct {
	Slowness float64 // how many times longer than the farm's its responses take
	Quick    bool    // its responses are implausibly quick, and it has had its turn
	Failing  bool    // it returns far more errors, 4xx or redirects than the farm
	Down     bool    // it is Failing, and its latest requests have all failed
}

// rating is the result of comparing a member with its farm in one class.
type rating struct {
	Penalty
	// The penalty for speed, and for errors, applies until the member has skipped so many requests.
	speedSkips, errorSkips uint32
}

// farmHistory is the state that the members of a farm share across snapshots.
type farmHistory struct {
	sent        [numClasses]atomic.Uint32 // requests; the numbers wrap around
	bad         [numClasses]atomic.Uint32 // those that failed or were rejected
	sentBefore  [numClasses]uint32        // at the previous snapshot
	rate        [numClasses]float64       // recent requests per second
	usualActive float64                   // recent mean of the active requests per member
	comparedAt  time.Time

	sessionsSince atomic.Int64 // see Farm.NoteSession and Nanos
	wasEmpty      bool         // see Farm.restartAbsences

	roots [pageClasses]struct{ sum, count float64 } // of recent response times; see relativeTime
}

// Penalty returns the member's penalty for the next request of the class.
func (m *Member) Penalty(c Class) (p Penalty) {
	if m.ratings == nil {
		return p
	}
	v, skipped := &m.ratings[c], m.Live.Skipped(c)
	if skipped < v.speedSkips {
		p.Slowness, p.Quick = v.Slowness, v.Quick
	}
	if skipped < v.errorSkips {
		p.Failing, p.Down = true, v.Down
	}
	v = &m.ratings[allPages]
	if c < pageClasses && m.Live.Skipped(allPages) < v.errorSkips {
		p.Failing, p.Down = true, p.Down || v.Down
	}
	return p
}

// FailingRequests describes the classes that keep failing at a demoted member, as in
// "GET example.com/api/*". Three failures by chance are not enough. The text comes from clients.
func (m *Member) FailingRequests() (labels []string) {
	for c := 0; m.ratings != nil && m.Live.classes.Load() != nil && c < len(m.ratings); c++ {
		h := &m.Live.classes.Load()[c]
		if label := h.label.Load(); label != nil && m.keepsFailing(Class(c), h) {
			labels = append(labels, *label)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(labels)))
}

func (m *Member) rating(c Class) *rating {
	if m.ratings == nil {
		m.ratings = new([numClasses]rating)
	}
	return &m.ratings[c]
}

// classMember is a member with its history in the class that is being compared.
type classMember struct {
	*Member
	*classHistory
}

// compareMembers sets the members' ratings.
func (f *Farm) compareMembers(members []*Member, now time.Time) {
	h := f.history
	seconds := max(now.Sub(h.comparedAt), 0).Seconds()
	h.comparedAt, f.Mix = now, medianMix(members, (*Member).StatusMix)
	for _, m := range members {
		f.capacity += m.Capacity()
	}
	keep := func(sent, rounds float64) float64 {
		return math.Exp(-min(sent/float64(max(len(members), 1))/rounds, seconds/minMemory))
	}
	keepPages := keep(float64(h.sent[allPages].Load()-h.sentBefore[allPages]), relativeTimeRounds)
	for _, m := range members {
		m.Live.times.decay(keepPages)
		m.Live.health.SetBaseline(f.Mix)
		for c := Class(0); m.reportedSlowness(f) > slowTolerance && c < allPages; c++ {
			f.setSlowness(m, c, m.reportedSlowness(f))
		}
		if m.Live.classes.Load() == nil && m.announcesFailures(f) { // as for the Athena API
			m.avoid(allPages, true, uint32(minRequestsPerProbe*f.Fronts))
			f.demote(m, allPages)
		}
	}
	var measured []classMember
	for c := range numClasses {
		total := h.sent[c].Load()
		measured = measured[:0]
		for i := 0; total > 0 && i < len(members); i++ {
			if l := members[i].Live; l.lastSent[c].Load() > 0 && l.classes.Load() != nil {
				measured = append(measured, classMember{members[i], &l.classes.Load()[c]})
			}
		}
		sent := float64(total - h.sentBefore[c])
		h.sentBefore[c], h.rate[c] = total, (h.rate[c]*rateMemory+sent)/(rateMemory+seconds)
		if c < pageClasses {
			f.addRelativeTimes(c, measured, keep(sent, memoryRounds))
		}
		f.compareTimes(c, measured, keep(sent, memoryRounds))
		f.compareResults(c, measured)
		grantChances(c, members, measured, now)
	}
	f.demoteByChecks(members)
	for _, m := range members {
		m.Live.demotedAt = m.Demoted
	}
}

// announcesFailures reports whether the member's beats say that it fails far more than its farm.
func (m *Member) announcesFailures(f *Farm) bool {
	return m.Detailed() && m.Service.Outlier && isFarAbove(m.Service.Mix.Failed, f.Mix.Failed)
}

// announcesRejections is like announcesFailures for redirects and 4xx.
func (m *Member) announcesRejections(f *Farm) bool {
	return m.Detailed() && m.Service.Outlier && isFarAbove(m.Service.Mix.Rejected, f.Mix.Rejected)
}

// reportedSlowness returns how many times slower than its farm the member says it is. That depends
// on the mix of its requests, so compareTimes overrules it.
func (m *Member) reportedSlowness(f *Farm) float64 {
	if m.Mu() <= 0 || f.Uncertain {
		return 1
	}
	return f.Mu / m.Mu()
}

// lowerMedian returns the lower median of the values that are not NaN, or 0 if there are none.
func lowerMedian[T any](all []T, value func(T) float64) float64 {
	values := make([]float64, 0, 64)
	for _, x := range all {
		if v := value(x); !math.IsNaN(v) {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	if len(values) == 0 {
		return 0
	}
	return values[(len(values)-1)/2]
}

func medianMix[T any](all []T, mix func(T) StatusMix) StatusMix {
	failed := lowerMedian(all, func(x T) float64 { return mix(x).Failed })
	return StatusMix{failed, lowerMedian(all, func(x T) float64 { return mix(x).Rejected })}
}

// skipsForShare returns how many requests a member skips between two of its own, if it gets the
// given fraction of its capacity's share.
func (f *Farm) skipsForShare(m *Member, fraction float64) uint32 {
	return uint32(min(math.Round(f.capacity/m.Capacity()/fraction)-1, math.MaxInt32))
}

// setSlowness sets or clears the penalty for being slow.
func (f *Farm) setSlowness(m *Member, c Class, slowness float64) {
	if slowness > slowTolerance {
		v := m.rating(c)
		fraction := warmUpRate * f.Share / (f.history.rate[c] * m.Capacity() / f.capacity)
		v.Slowness, v.speedSkips = slowness, f.skipsForShare(m, min(max(fraction, minSlowShare), maxSlowShare))
	} else if m.ratings != nil {
		m.ratings[c] = rating{}
	}
}

// compareTimes finds the slow and the implausibly quick members. Older samples get the weight keep.
func (f *Farm) compareTimes(c Class, members []classMember, keep float64) {
	squares, degrees := 1.0, 1.0 // assume widely varying times until there are samples
	for _, m := range members {
		sum, sumSquare := unpackFloats(m.newSums.Swap(0))
		m.count = keep*m.count + float64(m.newCount.Swap(0))
		m.sum, m.sumSquare = keep*m.sum+sum, keep*m.sumSquare+sumSquare
		if m.count > 1 {
			squares, degrees = squares+max(m.sumSquare-m.sum*m.sum/m.count, 0), degrees+m.count-1
		} else if m.count < 1e-300 { // an underflow would distort the mean
			m.count, m.sum, m.sumSquare = 0, 0, 0
		}
	}
	typical := -lowerMedian(members, func(m classMember) float64 { return -m.sum / m.count })
	quickShare := lowerMedian(members, func(m classMember) float64 { return m.quick.badShare() })
	for _, m := range members {
		if m.count == 0 {
			continue
		}
		m.quickTime.Store(int64(math.Exp(typical)/quickFactor*1e9) - int64(timeResolution))
		excess, margin := m.sum/m.count-typical, 2*math.Sqrt(squares/degrees/m.count)
		// Use the reported slowness as far as our own samples allow. It is no evidence if it is
		// within the typical time of this class, or within the noise of widely varying times.
		reported := min(m.reportedSlowness(f), 1/(m.Mu()*math.Exp(typical))) / math.Exp(max(squares/degrees-1, 0))
		f.setSlowness(m.Member, c, min(max(reported, math.Exp(excess-margin)), math.Exp(excess+margin)))
		// Only the other members' times include the network, but no announced service rate does.
		isNearer := m.Self && m.Mu() < 2*f.Mu
		m.quick.setBaseline(quickShare)
		if m.quick.IsOutlier() && !isNearer {
			fraction := max(0.5, 2/float64(len(members))) // of two members, the other may be at fault
			// Without a skip, a member with most of the capacity would have no penalty at all.
			skips := max(f.skipsForShare(m.Member, fraction), 1)
			*m.rating(c) = rating{Quick: true, speedSkips: skips}
		}
	}
}

// compareResults avoids the members whose results stand out.
func (f *Farm) compareResults(c Class, members []classMember) {
	baseline := medianMix(members, func(m classMember) StatusMix { return m.health.StatusMix() })
	var suspects []classMember // see rejectionEvidence
	succeeding := 0
	for _, m := range members {
		m.health.SetBaseline(baseline)
		switch lastWasBad := c != allPages && m.badRun.Load() > 0; {
		case m.health.Failed.standsOut(), lastWasBad && m.announcesFailures(f):
			f.scheduleProbe(m, c, m.announcesFailures(f), true)
		case m.health.rejected.standsOut(), lastWasBad && m.announcesRejections(f):
			suspects = append(suspects, m)
		case m.badRun.Load() < minDownRun:
			succeeding++
		}
	}
	for _, m := range suspects {
		if m.rejection.isOutvoted(succeeding, len(suspects)) {
			f.scheduleProbe(m, c, m.announcesRejections(f), m.rejection.isConfirmed())
		}
	}
}

// scheduleProbe avoids the member until its next probe request, and demotes it if its fault is
// confirmed. announced says that its beats report the fault too.
func (f *Farm) scheduleProbe(m classMember, c Class, announced, confirmed bool) {
	age := f.history.comparedAt.Sub(FromNanos(m.lastBadAt.Load()))
	skips, maxAge := uint32(minRequestsPerProbe), maxProbeInterval
	if announced && f.Fronts > 1 { // the beats tell all fronts when the fault ends
		skips, maxAge = 2*skips, maxAge*time.Duration(f.Fronts)
	}
	if age > maxAge {
		return
	}
	if confirmed && age <= probeInterval {
		skips = math.MaxUint32
	}
	run := m.badRun.Load()
	m.avoid(c, run >= minDownRun || (run > 0 && announced && c != allPages), skips)
	if confirmed {
		f.demote(m.Member, c)
	}
}

// avoid penalizes the member for a class until it has skipped so many requests.
func (m *Member) avoid(c Class, down bool, skips uint32) {
	v := m.rating(c)
	v.Down, v.errorSkips = down, skips
}

// demote reports that the member is at fault in a class for which it is avoided.
func (f *Farm) demote(m *Member, c Class) {
	v := m.rating(c)
	v.Failing = true
	m.Demoted = cmp.Or(m.Live.demotedAt, f.history.comparedAt)
}
