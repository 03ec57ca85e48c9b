package status

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// rateMemory is the time over which the rate of requests is averaged.
	rateMemory = 20 * time.Second
	// longRateMemory is that time for the rate with which a gradual rise is compared.
	longRateMemory = 6 * time.Hour
	// errorGap without a failure separates two periods of errors.
	errorGap = 30 * time.Second
	// minBusyWait is the median wait from which requests can delay a health check.
	minBusyWait = 2 * time.Second
	// So many steps of history before a problem show what is usual.
	minUsualSteps, maxUsualSteps = 3, 18
)

// farmHistory holds what the diagnosis of a farm needs beyond rateWindow.
type farmHistory struct {
	rate          float64 // of finished requests
	longRate      float64 // likewise, over longRateMemory
	age           time.Duration
	spare         lowSpare
	errors        period
	sharedFailure period    // members are failing, and no other member does better
	outageSince   time.Time // zero without one; unlike PageProblem.Since, it does not vary
	onset         onset
	diagnosedAt   time.Time // the last sample with a known cause

	queue        queueSpell
	busy         period    // the farm is near its capacity
	downAt       time.Time // the last sample with an outage for another reason
	overloadedAt time.Time // the last one with that diagnosis
	idleSince    time.Time // zero unless all members have room

	servedAt time.Time     // the last sample whose traffic has only successes
	lastWait time.Duration // the median of that traffic
	failedAt time.Time     // the last sample with a failure

	shared   diagnosis // the last one that all hosts have in common, other than an overload
	sharedAt time.Time
}

// period is the latest time span in which a condition has held, with pauses of at most errorGap.
type period struct{ since, until time.Time }

func (p *period) isOpen(now time.Time) bool { return now.Sub(p.until) <= errorGap }

// extend records that the condition holds now.
func (p *period) extend(now time.Time) {
	if !p.isOpen(now) {
		p.since = now
	}
	p.until = now
}

// failureRate returns the requests per second that get an error or no response.
func (f *farmStatus) failureRate() float64 {
	return f.traffic.Errors + f.traffic.Abandoned + f.traffic.Hanging/rateWindow.Seconds()
}

// arrivalRate returns the requests per second that reach the members.
func (f *farmStatus) arrivalRate() (rate float64) {
	for _, m := range f.members {
		rate += m.requestRate
	}
	return rate
}

// recordFarms updates the history of each farm.
func (h *History) recordFarms(cs *clusterStatus, elapsed time.Duration) {
	all := make(map[string]*farmHistory, len(cs.farms))
	for _, f := range cs.farms {
		p := cmp.Or(h.farms[f.name], new(farmHistory))
		all[f.name], f.history = p, p
		p.recordResults(f, cs.now, elapsed)
		p.recordOnset(cs, f)
		p.recordSpare(f, cs.now)
		p.recordQueue(cs, f)
		d := cs.collectFailureEvidence(f).diagnose()
		if d.isKnown() {
			p.diagnosedAt = cs.now
		}
		if d.code == diagnosisShared || d.code == diagnosisMaintenance {
			p.shared, p.sharedAt = d, cs.now
		}
		switch {
		case d.code == diagnosisOverload:
			p.overloadedAt = cs.now
		case cs.findOverload(f) == nil && (f.hasOutage() || f.availableMembers == 0):
			p.downAt = cs.now
		}
	}
	for name, p := range h.farms {
		if all[name] == nil {
			p.queue.end(&h.events)
		}
	}
	h.farms = all
}

func (p *farmHistory) recordResults(f *farmStatus, now time.Time, elapsed time.Duration) {
	p.rate += (f.traffic.Requests - p.rate) * -math.Expm1(-elapsed.Seconds()/rateMemory.Seconds())
	p.age += elapsed
	p.longRate += (f.traffic.Requests - p.longRate) * elapsed.Seconds() / max(min(p.age, longRateMemory), elapsed).Seconds()
	if f.failureRate() > 0 || f.pages != nil {
		p.errors.extend(now)
	}
	if f.hasOutage() {
		p.outageSince = cmp.Or(p.outageSince, f.pages.Since)
	} else {
		p.outageSince = time.Time{}
	}
	if f.utilization != nil && *f.utilization > warningUtilization {
		p.busy.extend(now)
	}
	if f.failureRate() > 0 {
		p.failedAt = now
	} else if f.traffic.Requests > 0 {
		p.servedAt, p.lastWait = now, f.traffic.Wait(0.5)
	}
	p.idleSince = cmp.Or(p.idleSince, now)
	if slices.ContainsFunc(f.members, (*memberStatus).mayBeFull) {
		p.idleSince = time.Time{}
	}
}

// mayBeFull reports whether the member's last sample allows that requests wait for it.
func (m *memberStatus) mayBeFull() bool {
	if !m.member.Answers() { // the fronts hold its queue
		return m.canServe()
	}
	active, _, _ := m.member.Counts()
	return !m.hasOutdatedLoad() && (m.member.Service.Queued > 0 || float64(active) >= m.capacity())
}

// isIdle reports whether all members have had room for a moment, which rules out an overload.
func (f *farmStatus) isIdle(now time.Time) bool {
	return f.history != nil && !f.history.idleSince.IsZero() && now.Sub(f.history.idleSince) >= sampleInterval
}

// isBusy reports whether the farm's requests are slow work that succeeds, also at the members that
// are lost. The agents' own requests then time out behind them.
func (f *farmStatus) isBusy(now time.Time) bool {
	p := f.history
	if p == nil || p.lastWait < minBusyWait || now.Sub(p.servedAt) > p.lastWait || f.failureRate() > 0 ||
		now.Sub(p.failedAt) <= errorGap {
		return false
	}
	isWorking := func(m *memberStatus) bool {
		return m.history != nil && now.Sub(m.history.completedAt) <= p.lastWait+rateWindow
	}
	// Clients that give up in a hang have long waits too, but their members complete nothing.
	mayWork := func(m *memberStatus) bool { return m.member.Service == nil || isWorking(m) }
	return slices.ContainsFunc(f.members, mayWork) && !slices.ContainsFunc(f.members, func(m *memberStatus) bool {
		return m.state() != Up && m.state() != Draining && !(m.state() == Down && m.member.Health(now).NoAnswer && isWorking(m))
	})
}

// findUsual returns the farm's mean rate of requests and utilization before the given time, if they
// are known.
func (cs *clusterStatus) findUsual(f *farmStatus, before time.Time) (mean historyPoint, isKnown bool) {
	points := cs.history.farmPoints[f.name]
	newer := int(cs.now.Sub(before)/StepDuration) + 2 // a point covers the step before it too
	points = points[:max(len(points)-newer, 0)]
	points = points[max(len(points)-maxUsualSteps, 0):]
	if len(points) < minUsualSteps {
		return mean, false
	}
	for _, p := range points {
		mean.requests += p.requests / float32(len(points))
		mean.utilization += p.utilization / float32(len(points))
	}
	return mean, true
}
