package status

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status/history"
)

// The history covers 15 minutes in 10-second steps, and the last minute of each member.
const (
	sampleInterval    = time.Second
	StepDuration      = rateWindow
	MaxHistorySteps   = 90
	minBaselineSteps  = 12 // steps needed before a baseline exists
	TimelineSeconds   = 60
	maxRecentFailures = 5
	// outageEcho is how long a member's counters and beats may still have errors from its outage.
	outageEcho = 3 * sampleInterval / 2
)

// History samples the cluster. In memory it holds the events, 15 minutes of each farm and one minute
// of each member, with the same size limits as a [View]. [History.ResumeEvents] and [History.KeepIn]
// let its owner store the events and the longer past. It is safe for concurrent use.
type History struct {
	src            Source
	requestMetrics *requestMetrics
	store          *history.Store
	slowFarms      atomic.Pointer[[]string]                 // see IsSlow
	patience       atomic.Pointer[map[string]time.Duration] // see SharedPatience

	mu            sync.Mutex
	events        eventLog
	firstSampleAt time.Time
	lastSampleAt  time.Time
	currentStep   int // index of the step that contains lastSampleAt

	clusterPoints []historyPoint // oldest first; the last is the current step
	farmPoints    map[string][]historyPoint
	farms         map[string]*farmHistory
	members       map[memberKey]*memberHistory
	hosts         map[node.ID]*hostHistory
	routes        map[string]*routeHistory
	denied        map[string]*counterRate // by farm; see Observation.isDenied
	speeds        map[string]*farmSpeed
	pageCounts    pageCounts
	step          *history.Record // the unfinished one; may be nil
	newCosts      history.Costs   // see AddCosts

	causes      []trackedCause
	outages     map[causeKey]*outageEvent // open events of causes
	level       finding.Level
	levelSince  time.Time
	lastErrorAt time.Time

	copiesInOutage counterReading // see Copies.InOutage
	copySentAt     time.Time      // when it last rose
}

// historyPoint summarizes one step for a farm or the cluster.
type historyPoint struct {
	requests, errors, p50, p99 float32
	utilization                float32
	minAvailable               int32
	worstLevel                 int8
}

type memberKey struct {
	id             node.ID
	farm, physical string
	replica        string
}

func newMemberKey(m *node.Member) memberKey {
	if m.Node == nil {
		return memberKey{farm: m.Farm, physical: m.Name, replica: m.Replica().Addr}
	}
	return memberKey{id: m.Node.ID, farm: m.Farm}
}

type memberHistory struct {
	lastSampleAt                time.Time
	chosen, failed, served      counterReading
	requests, errors, busySlots slidingWindow
	localFailures               slidingWindow // includes transit failures that its agent cannot see
	results                     []tally       // of the samples in changeWindow
	latency                     latencyWindow
	flow                        memberFlow
	timeline                    []byte
	failures                    []Failure // newest first

	workers          slidingWindow // see recordWorkers
	mostWorkers      [2]float64    // since mostWorkersSince, and in the period before
	mostWorkersSince time.Time

	condition      Condition
	conditionSince time.Time
	lostAt         time.Time     // the last sample that began with the condition Lost
	completedAt    time.Time     // the last sample whose beat shows a completed request
	stuckFor       time.Duration // how long its beats have shown a queue, and no completed request
	wasDead        bool          // at the last sample, it was dead or repaired; see memberStatus
	incident       *incident     // the most recent incident, if any
}

// slidingWindow is a ring buffer of the samples within rateWindow.
type slidingWindow struct {
	samples [rateWindow / sampleInterval]float32
	count   int
}

func (w *slidingWindow) add(v float64) {
	w.samples[w.count%len(w.samples)] = float32(v)
	w.count++
}

func (w *slidingWindow) last() float64 { return w.at(0) }

// at returns the sample that has had age later ones.
func (w *slidingWindow) at(age int) float64 {
	return float64(w.samples[(w.count+len(w.samples)-1-age)%len(w.samples)])
}

func (w *slidingWindow) mean() float64 { return w.meanOfLast(len(w.samples)) }

func (w *slidingWindow) meanOfLast(n int) float64 {
	sum := 0.0
	for age := range n {
		sum += w.at(age)
	}
	return FiniteOrZero(sum / float64(min(w.count, n)))
}

// currentLoad returns the member's load. Its errors count from their last change, as a share of the
// requests of the whole window.
func (p *memberHistory) currentLoad() memberLoad {
	w := memberLoad{requestRate: p.requests.mean(), errorRate: max(p.errors.mean(), p.localFailures.mean()), busySlots: p.busySlots.mean()}
	if w.errorRate == 0 {
		return w
	}
	if latest := p.results[findChange(p.results):]; len(latest) < min(len(p.results), len(p.errors.samples)) {
		sum := sumTallies(latest)
		w.errorRate = FiniteOrZero(sum.bad / sum.all * max(w.requestRate, w.errorRate))
	}
	return w
}

// forgetErrors is for the end of an outage, or the member would count as failing on its return.
func (p *memberHistory) forgetErrors() {
	p.errors, p.localFailures, p.results = slidingWindow{}, slidingWindow{}, p.results[:0]
}

// counterReading is a counter's value at the previous sample.
type counterReading uint64

// advanceTo stores a new reading and returns the increase. A lower value means a counter reset.
func (o *counterReading) advanceTo(to uint64) float64 {
	from := uint64(*o)
	*o = counterReading(to)
	if to < from {
		return float64(to)
	}
	return float64(to - from)
}

// Add records an instantaneous event. If e.At is zero, it is set to now. Strings may be untrusted.
func (h *History) Add(e Event) {
	e.At = cmp.Or(e.At, time.Now())
	e.Until = e.At
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events.add(e)
}

// Run samples the source of its [Metrics] once per second until ctx is done.
func (h *History) Run(ctx context.Context) {
	for {
		// Whole seconds coincide with the agent's other timers, which saves a wakeup.
		next := time.Now().Truncate(sampleInterval).Add(sampleInterval)
		select {
		case <-ctx.Done():
			h.mu.Lock()
			h.endStep()
			h.mu.Unlock()
			return
		case <-time.After(time.Until(next)):
			s, info := h.src()
			h.recordSample(s, &info, time.Now())
		}
	}
}

// withClusterStatus calls fn with the status of s, holding the history's lock. If info has no
// history, it uses an empty one.
func withClusterStatus(s *node.Snapshot, info *Info, now time.Time, fn func(*clusterStatus)) {
	h := cmp.Or(info.History, new(History))
	h.mu.Lock()
	defer h.mu.Unlock()
	fn(newClusterStatus(s, info, h, now).computeUtilization())
}

// recordSample adds the current state of the cluster to the history.
func (h *History) recordSample(s *node.Snapshot, info *Info, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.firstSampleAt.IsZero() {
		h.firstSampleAt, h.lastSampleAt = now, now.Add(-sampleInterval)
		h.members, h.outages = map[memberKey]*memberHistory{}, map[causeKey]*outageEvent{}
		h.hosts, h.denied = map[node.ID]*hostHistory{}, map[string]*counterRate{}
	}
	elapsed := now.Sub(h.lastSampleAt)
	if s.Clock(now).Before(now) || elapsed < sampleInterval/2 {
		return // this agent was paused, which says nothing about the others
	}
	h.lastSampleAt = now
	cs := newClusterStatus(s, info, h, now)
	step := int(now.Sub(h.firstSampleAt) / StepDuration)
	ahead := step - h.currentStep
	h.currentStep = step
	for i := range cs.members {
		h.recordMemberLoad(&cs.members[i], elapsed.Seconds(), ahead)
	}
	cs.computeUtilization()
	if c := info.Copies; c != nil && h.copiesInOutage.advanceTo(c.InOutage) > 0 {
		h.copySentAt = now
	}
	h.recordHosts(cs)
	h.recordConditions(cs)
	h.recordRoutes(info.Routes, elapsed.Seconds())
	for farm, total := range h.requestMetrics.deniedByFarm() {
		h.denied[farm] = cmp.Or(h.denied[farm], new(counterRate))
		h.denied[farm].record(total, elapsed.Seconds())
	}
	pages := h.pageCounts.advance(cs)
	cs.costs = h.takeCosts(cs)
	h.recordSpeeds(cs, pages, elapsed)
	h.recordFarms(cs, elapsed)
	h.causes = cs.causes()
	if level := cs.verdict(h.causes).Level; level != h.level || h.levelSince.IsZero() {
		h.level, h.levelSince = level, now
	}
	if cs.hasFailedRequests() {
		h.lastErrorAt = now
	}
	h.recordOutages(cs)
	h.recordPoints(cs, ahead)
	h.recordStep(cs, pages, elapsed)
}

// recordMemberLoad records a member's requests, errors and busy slots since the previous sample,
// which was ahead steps earlier.
func (h *History) recordMemberLoad(m *memberStatus, seconds float64, ahead int) {
	live := m.member.Live
	if m.history == nil {
		m.history = &memberHistory{chosen: counterReading(m.timesChosen), failed: counterReading(live.Failed())}
		h.members[newMemberKey(m.member)] = m.history
	}
	p, w := m.history, m.announcedLoad()
	p.lastSampleAt = h.lastSampleAt
	p.latency.advance(live, h.lastSampleAt)
	sentRate := p.chosen.advanceTo(m.timesChosen) / seconds
	if !m.member.Answers() {
		w.requestRate, w.busySlots = sentRate, cmp.Or(sentRate*live.Latency().Seconds(), float64(live.Active()))
		if live.Streams() > 0 { // long polls may distort the latency
			w.busySlots = float64(live.Active())
		}
	}
	if n := m.member.Node; m.member.Answers() && !m.member.Self && n.Age(h.lastSampleAt) > n.Beats(2) {
		w.requestRate, w.errorRate = sentRate, 0 // it may have died since its last beat
	}
	failureRate := p.failed.advanceTo(live.Failed()) / seconds
	if p.condition == Lost {
		p.lostAt = h.lastSampleAt
	}
	if m.state() == Up && h.lastSampleAt.Sub(p.lostAt) < outageEcho {
		failureRate, w.errorRate = 0, 0
	}
	if s := m.member.Service; s != nil && (p.served.advanceTo(s.Served) > 0 || s.Completions > 0) {
		p.completedAt = h.lastSampleAt
	}
	p.stuckFor += sampleInterval
	if s := m.member.Service; s == nil || s.Queued == 0 || s.Completions > 0 {
		p.stuckFor = 0
	}
	if m.farmStatus != nil && m.member.Answers() && !m.hasOutdatedLoad() && m.farmStatus.spell == nil {
		p.recordWorkers(m.member.Service, h.lastSampleAt)
	}
	bad := max(failureRate, w.errorRate)
	p.results = appendBounded(p.results, tally{max(w.requestRate, bad), bad}, int(changeWindow/sampleInterval))
	p.localFailures.add(failureRate)
	p.requests.add(w.requestRate)
	p.flow.record(m.member, flowCount{float32(w.requestRate * seconds), float32(sentRate * seconds)}, ahead)
	p.errors.add(w.errorRate)
	p.busySlots.add(w.busySlots)
}

// recordConditions extends each member's timeline and opens and closes its incidents.
func (h *History) recordConditions(cs *clusterStatus) {
	var changed []*memberStatus
	for i := range cs.members {
		m := &cs.members[i]
		p := m.history
		p.timeline = appendBounded(p.timeline, m.timelineChar(p.busySlots.last(), cs.snapshot.Taken), TimelineSeconds)
		if p.errors.last()+p.localFailures.last() > 0 {
			p.failures = slices.Insert(p.failures[:min(len(p.failures), maxRecentFailures-1)], 0, Failure{At: cs.now, Text: m.describeFailure()})
		}
		p.wasDead = m.isDead || m.isRepaired
		if m.condition == Lost || m.isRepaired {
			p.forgetErrors()
		}
		if m.condition.IgnoringFull() != p.condition {
			p.leaveIncident(cs.now)
			p.condition, p.conditionSince = m.condition.IgnoringFull(), m.conditionSince
			changed = append(changed, m)
		} else if p.condition != Well && p.incident != nil {
			p.incident.updateEvent(m, cs.snapshotClock)
		}
	}
	h.openIncidents(changed, cs)
	maps.DeleteFunc(h.members, func(_ memberKey, p *memberHistory) bool {
		if p.lastSampleAt.Equal(cs.now) {
			return false
		}
		p.leaveIncident(cs.now)
		return true
	})
}

// recordPoints updates the current step, which is ahead steps after the last one. Rates are
// averaged over one step's length, so the last sample represents the whole step.
func (h *History) recordPoints(cs *clusterStatus, ahead int) {
	level := finding.LevelWell
	if i := slices.IndexFunc(h.causes, func(c trackedCause) bool { return c.Until.IsZero() }); i >= 0 {
		level = h.causes[i].Level
	}
	h.clusterPoints = addPoint(h.clusterPoints, ahead, historyPoint{requests: float32(cs.requestRate), errors: float32(cs.errorRate), worstLevel: int8(level)})
	farms := make(map[string][]historyPoint, len(cs.farms))
	for _, f := range cs.farms {
		farms[f.name] = addPoint(h.farmPoints[f.name], ahead, historyPoint{
			requests: float32(f.traffic.Requests), errors: float32(f.traffic.Errors), minAvailable: int32(f.availableMembers),
			p50: float32(f.traffic.Wait(0.5).Seconds()), p99: float32(f.traffic.Wait(0.99).Seconds()),
			utilization: float32(*cmp.Or(f.utilization, new(0.0))),
		})
	}
	h.farmPoints = farms
}

// addPoint adds p, which is ahead steps after the last point. It merges p if ahead is 0 and fills
// gaps.
func addPoint(points []historyPoint, ahead int, p historyPoint) []historyPoint {
	switch {
	case len(points) == 0:
		return []historyPoint{p}
	case ahead == 0:
		last := &points[len(points)-1]
		p.minAvailable, p.worstLevel = min(p.minAvailable, last.minAvailable), max(p.worstLevel, last.worstLevel)
		*last = p
		return points
	}
	for range min(ahead-1, MaxHistorySteps) {
		points = appendBounded(points, historyPoint{worstLevel: int8(finding.LevelUnknown)}, MaxHistorySteps)
	}
	return appendBounded(points, p, MaxHistorySteps)
}

// appendBounded appends v, dropping the oldest element if the list is at its limit.
func appendBounded[T any](list []T, v T, limit int) []T {
	if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

// baselineMedian returns the median of value over points, or 0 if there are too few points.
func baselineMedian(points []historyPoint, value func(historyPoint) float32) float64 {
	if len(points) < minBaselineSteps {
		return 0
	}
	all := mapPoints(points, value)
	slices.Sort(all)
	return float64(all[len(all)/2])
}

func mapPoints[T any](points []historyPoint, value func(historyPoint) T) []T {
	out := make([]T, len(points))
	for i, p := range points {
		out[i] = value(p)
	}
	return out
}
