package status

import (
	"cmp"
	"math"
	"math/bits"
	"time"
)

const (
	// resultMemory is the time in which the weight of a request's result falls to 1/e. Results only
	// age against newer ones, so the last visit of a quiet site stays in force.
	resultMemory = 20 * time.Second
	// An outage begins at outageShare of failures. It ends at half that, or with recoveredShare of the
	// usual successes.
	outageShare, recoveredShare = 0.5, 0.7
	// totalShare of failures leaves practically nothing. With minTotalFailures, one rateWindow
	// shows it.
	totalShare, minTotalFailures = 0.9, 5
	// minOutageSpan between its first and last failure lets an outage last between visits, for at
	// most maxOutageGap. A shorter one may have been a restart.
	minOutageSpan, maxOutageGap = time.Minute, 30 * time.Minute
	// errorGap without a failure separates two periods of errors.
	errorGap = 30 * time.Second

	// Errors concern the visitors if they hit minFailedClients within one or two clientPeriods, and
	// one more for every requestsPerFailedClient. Counting saturates near manyFailedClients.
	clientPeriod                        = time.Minute
	minFailedClients, manyFailedClients = 3, 32
	requestsPerFailedClient             = 500
	// minMissedRequests of the usual traffic show an outage even if a proxy hides the clients.
	minMissedRequests = 10

	// So many steps of history before a problem show what is usual.
	minUsualSteps, maxUsualSteps = 3, 18
)

// results holds decaying numbers of requests.
type results struct{ served, failed float64 }

// add records rates that have lasted for the given time.
func (r *results) add(served, failed float64, elapsed time.Duration) {
	keep := math.Exp(-elapsed.Seconds() / resultMemory.Seconds())
	r.served = keep*r.served + served*elapsed.Seconds()
	r.failed = keep*r.failed + failed*elapsed.Seconds()
}

func (r results) failedShare() float64 { return finiteOrZero(r.failed / (r.served + r.failed)) }

// farmHistory follows the experience of a farm's clients beyond rateWindow.
type farmHistory struct {
	results
	rate               float64   // of finished requests, averaged over resultMemory
	servedAt, failedAt time.Time // the last samples with only successes, and with any failure
	failingSince       time.Time // the start of the last period of errors
	sendsOnly503       bool      // as of failedAt

	outage  outage
	clients [2]clientCount // the current and the previous clientPeriod
	onset   onset

	busySince, busyAt time.Time // the last period near capacity
	overload          diagnosis // the last of that kind
	downAt            time.Time // the last sample with an outage for another reason
	overloadedAt      time.Time
}

// outage is a period in which most requests fail. The zero value means none.
type outage struct {
	since      time.Time
	clients    uint64 // see node.Traffic.FailedClients
	usualRate  float64
	servedThen time.Time // farmHistory.servedAt when it began
}

type clientCount struct {
	since    time.Time
	failed   uint64
	requests float64
}

// failureRate returns the requests per second that get an error or no response.
func (f *farmStatus) failureRate() float64 {
	return f.traffic.Errors + f.traffic.Abandoned + f.traffic.Hanging/rateWindow.Seconds()
}

// recordFarms updates the history of each farm.
func (h *History) recordFarms(cs *clusterStatus, elapsed time.Duration) {
	all := make(map[string]*farmHistory, len(cs.farms))
	for _, f := range cs.farms {
		p := cmp.Or(h.farms[f.name], new(farmHistory))
		all[f.name], f.history = p, p
		p.recordResults(f, cs.now, elapsed)
		p.recordOutage(cs, f)
		p.recordOnset(cs, f)
		switch d := cs.diagnoseNow(f); {
		case d.code == diagnosisOverload:
			p.overload, p.overloadedAt = d, cs.now
		case cs.findOverload(f) == nil && (!p.outage.since.IsZero() || f.availableMembers == 0):
			p.downAt = cs.now
		}
	}
	h.farms = all
}

func (p *farmHistory) recordResults(f *farmStatus, now time.Time, elapsed time.Duration) {
	served, failed := max(f.traffic.Requests-f.traffic.Errors-f.traffic.Abandoned, 0), f.failureRate()
	p.add(served, failed, elapsed)
	p.rate += (f.traffic.Requests - p.rate) * -math.Expm1(-elapsed.Seconds()/resultMemory.Seconds())
	switch {
	case failed > 0 && now.Sub(p.failedAt) > errorGap:
		p.failingSince, p.failedAt = now, now
	case failed > 0:
		p.failedAt = now
	case served > 0:
		p.servedAt = now
	}
	if failed > 0 {
		p.sendsOnly503 = f.hasMemberError && !f.hasOtherThan503
	}
	if f.utilization != nil && *f.utilization > warningUtilization {
		if now.Sub(p.busyAt) > errorGap {
			p.busySince = now
		}
		p.busyAt = now
	}
	if now.Sub(p.clients[0].since) >= clientPeriod {
		p.clients = [2]clientCount{{since: now}, p.clients[0]}
	}
	p.clients[0].failed |= f.traffic.FailedClients
	p.clients[0].requests += f.traffic.Requests * elapsed.Seconds()
}

func (p *farmHistory) recordOutage(cs *clusterStatus, f *farmStatus) {
	failsAll := f.errorRatio() >= totalShare && f.traffic.Errors*rateWindow.Seconds() >= minTotalFailures
	servedRate := p.served / resultMemory.Seconds()
	isBack := p.failedShare() < outageShare/2 || (p.outage.usualRate > 0 && servedRate > recoveredShare*p.outage.usualRate && f.errorRatio() < outageShare)
	switch {
	case p.servedAt.Equal(cs.now), isBack && !failsAll, cs.now.Sub(p.failedAt) > maxOutageGap:
		p.outage = outage{}
	case p.outage.since.IsZero() && p.failedAt.Equal(cs.now) && (failsAll || p.failedShare() >= outageShare):
		// A scanner can cause any share of errors, but does not reduce the successes.
		usual, _ := cs.usualRate(f, cs.now.Add(-resultMemory), func(p historyPoint) float32 { return p.requests - p.errors })
		if failsAll || servedRate <= usual/2 || p.failedShare() >= totalShare {
			p.outage = outage{since: cs.now, usualRate: usual, servedThen: p.servedAt}
		}
	}
	if !p.outage.since.IsZero() {
		p.outage.clients |= f.traffic.FailedClients
	}
}

// usualRate returns the mean of the farm's points before the given time, if there are enough.
func (cs *clusterStatus) usualRate(
	f *farmStatus, before time.Time, value func(historyPoint) float32,
) (rate float64, isKnown bool) {
	points := cs.history.farmPoints[f.name]
	newer := int(cs.now.Sub(before)/stepDuration) + 2 // a point covers the step before it too
	points = points[:max(len(points)-newer, 0)]
	points = points[max(len(points)-maxUsualSteps, 0):]
	if len(points) < minUsualSteps {
		return 0, false
	}
	for _, p := range points {
		rate += float64(value(p)) / float64(len(points))
	}
	return rate, true
}

// hitsVisitors reports whether the failures are more than those of a scanner or one client.
func (p *farmHistory) hitsVisitors(now time.Time) bool {
	clients := bits.OnesCount64(p.clients[0].failed | p.clients[1].failed)
	required := minFailedClients + int((p.clients[0].requests+p.clients[1].requests)/requestsPerFailedClient)
	if clients >= min(required, manyFailedClients) {
		return true
	}
	o := p.outage
	if o.since.IsZero() || p.failedShare() < totalShare {
		return false
	}
	return bits.OnesCount64(o.clients) > 1 || o.usualRate*now.Sub(o.since).Seconds() >= minMissedRequests
}

// hasLastingOutage reports whether the last visits have all failed, over a long enough time.
func (p *farmHistory) hasLastingOutage(now time.Time) bool {
	since := p.outage.since
	return !since.IsZero() && p.failedAt.Sub(since) >= minOutageSpan+rateWindow-2*sampleInterval && p.hitsVisitors(now)
}
