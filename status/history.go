package status

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"backhand/gossip/node"
)

// What is remembered: a quarter of an hour in maxHistorySteps, and of each member its last minute.
const (
	sampleInterval    = time.Second
	stepDuration      = rateWindow
	maxHistorySteps   = 90
	minBaselineSteps  = 12 // steps, before which nothing is usual
	timelineSeconds   = 60
	maxRecentFailures = 5
)

// History is what an agent remembers for its map: events, a quarter of an hour of each farm, a minute of each member. It is
// bounded as a [View] is, and is kept in memory only. Its methods may be called by any number of goroutines.
type History struct {
	src            Source
	requestMetrics *requestMetrics

	mu            sync.Mutex
	events        eventLog
	firstSampleAt time.Time // the first look
	lastSampleAt  time.Time // the last
	currentStep   int       // that the last look fell into

	clusterPoints []historyPoint // of the whole cluster, the oldest first; the last is of the step that runs
	farmPoints    map[string][]historyPoint
	members       map[memberKey]*memberHistory
	routes        map[string]*routeHistory

	causes      []trackedCause
	outages     map[string]*Event // of the farms whose users get errors
	level       Level
	levelSince  time.Time
	lastErrorAt time.Time
}

// historyPoint is one step of a farm, or of the cluster.
type historyPoint struct {
	requests, errors, p50, p99 float32
	minAvailable               int32 // the least
	worstLevel                 int8  // the worst
}

type memberKey struct {
	id             node.ID
	farm, physical string
}

func newMemberKey(m *node.Member) memberKey {
	if m.Node == nil {
		return memberKey{farm: m.Farm, physical: m.Name}
	}
	return memberKey{id: m.Node.ID, farm: m.Farm}
}

// memberHistory is what is remembered of a member.
type memberHistory struct {
	lastSampleAt                time.Time
	chosen, failed              counterReading
	requests, errors, busySlots slidingWindow
	localFailures               slidingWindow // of what fails on the way there, its own agent knows nothing
	timeline                    []byte
	failures                    []Failure // the newest first

	condition      Condition
	conditionSince time.Time
	incident       *incident // the last time that it was not well; nil: never
}

// slidingWindow has a figure of each of the last looks.
type slidingWindow struct {
	samples [rateWindow / sampleInterval]float32
	count   int
}

func (w *slidingWindow) add(v float64) {
	w.samples[w.count%len(w.samples)] = float32(v)
	w.count++
}

func (w *slidingWindow) last() float64 {
	return float64(w.samples[(w.count+len(w.samples)-1)%len(w.samples)])
}

func (w *slidingWindow) mean() float64 {
	sum := 0.0
	for _, v := range w.samples {
		sum += float64(v)
	}
	return finiteOrZero(sum / float64(min(w.count, len(w.samples))))
}

// counterReading is where a counter stood at the last look.
type counterReading uint64

// advanceTo returns how far it has counted since. One that stands lower has begun anew.
func (o *counterReading) advanceTo(to uint64) float64 {
	from := uint64(*o)
	if *o = counterReading(to); to < from {
		return float64(to)
	}
	return float64(to - from)
}

// Add notes something that was done, and took no time. Without At it happens now. Its texts may be anybody's.
func (h *History) Add(e Event) {
	e.At = cmp.Or(e.At, time.Now())
	e.Until = e.At
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events.add(e)
}

// Events returns what has happened, the newest first.
func (h *History) Events(now time.Time) []Event {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.events.newestFirst(now)
}

// Run looks at the source of its [Metrics] once a second, whether anybody looks at the map or not, until the context ends.
func (h *History) Run(ctx context.Context) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s, info := h.src()
			h.recordSample(s, &info, time.Now())
		}
	}
}

// withClusterStatus calls use with the survey of a snapshot. Without a history in info, it is that of an agent that remembers nothing.
func withClusterStatus(s *node.Snapshot, info *Info, now time.Time, fn func(*clusterStatus)) {
	h := cmp.Or(info.History, new(History))
	h.mu.Lock()
	defer h.mu.Unlock()
	fn(newClusterStatus(s, info, h, now).computeUtilization())
}

// recordSample remembers how things stand.
func (h *History) recordSample(s *node.Snapshot, info *Info, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.firstSampleAt.IsZero() {
		h.firstSampleAt, h.lastSampleAt = now, now.Add(-sampleInterval)
		h.members, h.outages = map[memberKey]*memberHistory{}, map[string]*Event{}
	}
	elapsed := now.Sub(h.lastSampleAt)
	if s.Clock(now).Before(now) || elapsed < sampleInterval/2 {
		return // this agent stood still, which says nothing of the others
	}
	h.lastSampleAt = now
	cs := newClusterStatus(s, info, h, now)
	for i := range cs.members {
		h.recordMemberLoad(&cs.members[i], elapsed.Seconds())
	}
	cs.computeUtilization()
	h.recordConditions(cs)
	h.recordRoutes(info.Routes, elapsed.Seconds())
	h.causes = cs.causes()
	if level := cs.verdict(h.causes).Level; level != h.level || h.levelSince.IsZero() {
		h.level, h.levelSince = level, now
	}
	if cs.errorRate > 0 {
		h.lastErrorAt = now
	}
	h.recordOutages(now)
	h.recordPoints(cs)
}

// recordMemberLoad notes what a member has done since the last look.
func (h *History) recordMemberLoad(m *memberStatus, seconds float64) {
	live := m.member.Live
	if m.history == nil {
		m.history = &memberHistory{chosen: counterReading(m.timesChosen), failed: counterReading(live.Failed())}
		h.members[newMemberKey(m.member)] = m.history
	}
	p, w := m.history, m.announcedLoad()
	p.lastSampleAt = h.lastSampleAt
	sentRate := p.chosen.advanceTo(m.timesChosen) / seconds
	if !m.member.Answers() {
		w.requestRate, w.busySlots = sentRate, cmp.Or(sentRate*live.Latency().Seconds(), float64(live.Active()))
		if live.Streams() > 0 { // the latency may be that of long polls
			w.busySlots = float64(live.Active())
		}
	}
	p.localFailures.add(p.failed.advanceTo(live.Failed()) / seconds)
	p.requests.add(w.requestRate)
	p.errors.add(w.errorRate)
	p.busySlots.add(w.busySlots)
}

// recordConditions draws the strips, and begins and ends the events of members.
func (h *History) recordConditions(cs *clusterStatus) {
	var changed []*memberStatus
	for i := range cs.members {
		m := &cs.members[i]
		p := m.history
		p.timeline = appendBounded(p.timeline, m.timelineChar(p.busySlots.last(), cs.snapshot.Taken), timelineSeconds)
		if p.errors.last()+p.localFailures.last() > 0 {
			p.failures = slices.Insert(p.failures[:min(len(p.failures), maxRecentFailures-1)], 0, Failure{At: cs.now, Text: m.describeFailure()})
		}
		if m.condition == Lost {
			p.errors, p.localFailures = slidingWindow{}, slidingWindow{} // when it is back, those of its death do not make it a failing one
		}
		if m.condition.ignoringFull() != p.condition {
			p.leaveIncident(cs.now)
			p.condition, p.conditionSince = m.condition.ignoringFull(), m.conditionSince
			changed = append(changed, m)
		} else if p.condition != Well {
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

// recordPoints writes the step that runs. Rates are means of as long as a step is, so its last look speaks for all of it.
func (h *History) recordPoints(cs *clusterStatus) {
	at := int(cs.now.Sub(h.firstSampleAt) / stepDuration)
	ahead := at - h.currentStep
	h.currentStep = at
	level := LevelWell
	if i := slices.IndexFunc(h.causes, func(c trackedCause) bool { return c.Until.IsZero() }); i >= 0 {
		level = h.causes[i].Level
	}
	h.clusterPoints = addPoint(h.clusterPoints, ahead, historyPoint{requests: float32(cs.requestRate), errors: float32(cs.errorRate), worstLevel: int8(level)})
	farms := make(map[string][]historyPoint, len(cs.farms))
	for _, f := range cs.farms {
		farms[f.name] = addPoint(h.farmPoints[f.name], ahead, historyPoint{
			requests: float32(f.traffic.Requests), errors: float32(f.traffic.Errors), minAvailable: int32(f.availableMembers),
			p50: float32(f.traffic.Wait(0.5).Seconds()), p99: float32(f.traffic.Wait(0.99).Seconds()),
		})
	}
	h.farmPoints = farms
}

// addPoint returns the points with one that is so many steps ahead of their last.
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
	for range min(ahead-1, maxHistorySteps) {
		points = appendBounded(points, historyPoint{worstLevel: int8(LevelUnknown)}, maxHistorySteps)
	}
	return appendBounded(points, p, maxHistorySteps)
}

// appendBounded appends, and drops the first if there would be too many.
func appendBounded[T any](list []T, v T, limit int) []T {
	if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

// baselineMedian returns the median of a figure; 0 if too little is known.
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
