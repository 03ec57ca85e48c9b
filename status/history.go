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

// What is remembered: a quarter of an hour in steps, and of each member its last minute.
const (
	lookEvery   = time.Second
	step        = lately
	steps       = 90
	usualAfter  = 12 // steps, before which nothing is usual
	stripLength = 60
	maxFailures = 5
)

// History is what an agent remembers for its map: events, a quarter of an hour of each farm, a minute of each member. It is
// bounded as a [View] is, and is kept in memory only. Its methods may be called by any number of goroutines.
type History struct {
	src    Source
	series *series

	mu     sync.Mutex
	events events
	began  time.Time // the first look
	looked time.Time // the last
	step   int       // that the last look fell into

	total   []point // of the whole cluster, the oldest first; the last is of the step that runs
	farms   map[string][]point
	members map[memberKey]*memberPast
	routes  map[string]*routePast

	causes     []cause
	outages    map[string]*Event // of the farms whose users get errors
	level      Level
	levelSince time.Time
	lastError  time.Time
}

// point is one step of a farm, or of the cluster.
type point struct {
	requests, errors, p50, p99 float32
	canServe                   int32 // the least
	level                      int8  // the worst
}

type memberKey struct {
	id             node.ID
	farm, physical string
}

func keyOf(m *node.Member) memberKey {
	if m.Node == nil {
		return memberKey{farm: m.Farm, physical: m.Name}
	}
	return memberKey{id: m.Node.ID, farm: m.Farm}
}

// memberPast is what is remembered of a member.
type memberPast struct {
	looked                  time.Time
	chosen, failed          odometer
	requests, errors, slots window
	failedHere              window // of what fails on the way there, its own agent knows nothing
	strip                   []byte
	failures                []Failure // the newest first

	condition Condition
	since     time.Time
	episode   *episode // the last time that it was not well; nil: never
}

// window has a figure of each of the last looks.
type window struct {
	figures [lately / lookEvery]float32
	n       int
}

func (w *window) add(v float64) {
	w.figures[w.n%len(w.figures)] = float32(v)
	w.n++
}

func (w *window) last() float64 { return float64(w.figures[(w.n+len(w.figures)-1)%len(w.figures)]) }

func (w *window) mean() float64 {
	sum := 0.0
	for _, v := range w.figures {
		sum += float64(v)
	}
	return finite(sum / float64(min(w.n, len(w.figures))))
}

// odometer is where a counter stood at the last look.
type odometer uint64

// moved returns how far it has counted since. One that stands lower has begun anew.
func (o *odometer) moved(to uint64) float64 {
	from := uint64(*o)
	if *o = odometer(to); to < from {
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
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s, info := h.src()
			h.look(s, &info, time.Now())
		}
	}
}

// surveyed calls use with the survey of a snapshot. Without a history in info, it is that of an agent that remembers nothing.
func surveyed(s *node.Snapshot, info *Info, now time.Time, use func(*survey)) {
	h := cmp.Or(info.History, new(History))
	h.mu.Lock()
	defer h.mu.Unlock()
	use(newSurvey(s, info, h, now).measure())
}

// look remembers how things stand.
func (h *History) look(s *node.Snapshot, info *Info, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.began.IsZero() {
		h.began, h.looked = now, now.Add(-lookEvery)
		h.members, h.outages = map[memberKey]*memberPast{}, map[string]*Event{}
	}
	passed := now.Sub(h.looked)
	if s.Clock(now).Before(now) || passed < lookEvery/2 {
		return // this agent stood still, which says nothing of the others
	}
	h.looked = now
	y := newSurvey(s, info, h, now)
	for i := range y.members {
		h.count(&y.members[i], passed.Seconds())
	}
	y.measure()
	h.noteMembers(y)
	h.noteRoutes(info.Routes, passed.Seconds())
	h.causes = y.causes()
	if level := y.verdict(h.causes).Level; level != h.level || h.levelSince.IsZero() {
		h.level, h.levelSince = level, now
	}
	if y.errors > 0 {
		h.lastError = now
	}
	h.noteOutages(now)
	h.notePoints(y)
}

// count notes what a member has done since the last look.
func (h *History) count(m *memberNow, seconds float64) {
	live := m.member.Live
	if m.past == nil {
		m.past = &memberPast{chosen: odometer(m.chosen), failed: odometer(live.Failed())}
		h.members[keyOf(m.member)] = m.past
	}
	p, w := m.past, m.announced()
	p.looked = h.looked
	handed := p.chosen.moved(m.chosen) / seconds
	if !m.member.Answers() {
		w.requests, w.slots = handed, cmp.Or(handed*live.Latency().Seconds(), float64(live.Active()))
		if live.Streams() > 0 { // the latency may be that of long polls
			w.slots = float64(live.Active())
		}
	}
	p.failedHere.add(p.failed.moved(live.Failed()) / seconds)
	p.requests.add(w.requests)
	p.errors.add(w.errors)
	p.slots.add(w.slots)
}

// noteMembers draws the strips, and begins and ends the events of members.
func (h *History) noteMembers(y *survey) {
	var changed []*memberNow
	for i := range y.members {
		m := &y.members[i]
		p := m.past
		p.strip = appendBounded(p.strip, m.beat(p.slots.last(), y.snapshot.Taken), stripLength)
		if p.errors.last()+p.failedHere.last() > 0 {
			p.failures = slices.Insert(p.failures[:min(len(p.failures), maxFailures-1)], 0, Failure{At: y.now, Text: m.failure()})
		}
		if m.condition == Lost {
			p.errors, p.failedHere = window{}, window{} // when it is back, those of its death do not make it a failing one
		}
		if m.condition.lasting() != p.condition {
			p.leave(y.now)
			p.condition, p.since = m.condition.lasting(), m.since
			changed = append(changed, m)
		} else if p.condition != Well {
			p.episode.retell(m, y.clock)
		}
	}
	h.beginEpisodes(changed, y)
	maps.DeleteFunc(h.members, func(_ memberKey, p *memberPast) bool {
		if p.looked.Equal(y.now) {
			return false
		}
		p.leave(y.now)
		return true
	})
}

// notePoints writes the step that runs. Rates are means of as long as a step is, so its last look speaks for all of it.
func (h *History) notePoints(y *survey) {
	at := int(y.now.Sub(h.began) / step)
	ahead := at - h.step
	h.step = at
	level := LevelWell
	if i := slices.IndexFunc(h.causes, func(c cause) bool { return c.Until.IsZero() }); i >= 0 {
		level = h.causes[i].Level
	}
	h.total = notePoint(h.total, ahead, point{requests: float32(y.requests), errors: float32(y.errors), level: int8(level)})
	farms := make(map[string][]point, len(y.farms))
	for _, f := range y.farms {
		farms[f.name] = notePoint(h.farms[f.name], ahead, point{
			requests: float32(f.traffic.Requests), errors: float32(f.traffic.Errors), canServe: int32(f.canServe),
			p50: float32(f.traffic.Wait(0.5).Seconds()), p99: float32(f.traffic.Wait(0.99).Seconds()),
		})
	}
	h.farms = farms
}

// notePoint returns the points with one that is so many steps ahead of their last.
func notePoint(points []point, ahead int, p point) []point {
	switch {
	case len(points) == 0:
		return []point{p}
	case ahead == 0:
		last := &points[len(points)-1]
		p.canServe, p.level = min(p.canServe, last.canServe), max(p.level, last.level)
		*last = p
		return points
	}
	for range min(ahead-1, steps) {
		points = appendBounded(points, point{level: int8(LevelUnknown)}, steps)
	}
	return appendBounded(points, p, steps)
}

// appendBounded appends, and drops the first if there would be too many.
func appendBounded[T any](list []T, v T, most int) []T {
	if len(list) == most {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

// usual returns the median of a figure; 0 if too little is known.
func usual(points []point, figure func(point) float32) float64 {
	if len(points) < usualAfter {
		return 0
	}
	all := figures(points, figure)
	slices.Sort(all)
	return float64(all[len(all)/2])
}

func figures[T any](points []point, figure func(point) T) []T {
	out := make([]T, len(points))
	for i, p := range points {
		out[i] = figure(p)
	}
	return out
}
