package node

import (
	"cmp"
	"math"
	"sync"
	"time"
)

// Meter counts the requests that an agent hands to one of its origins, for the beats and for what each response says of
// the load. Its methods may be called at the same time by any number of goroutines.
type Meter struct {
	mu         sync.Mutex // held for a few additions, once when a request begins and once when it ends
	made       time.Time  // times below are since then
	slots      float64
	prior      float64 // see SetPrior
	usualSlots float64 // the farm's LearnedSlots
	options    MeterOptions
	inFlight   int
	tunnels    int
	resting    int           // of these, how many the origin does not work for
	at         time.Duration // up to when the integrals count
	readAt     time.Duration

	// Since the last Read.
	arrivals, completions, errors, refusals int
	whole                                   float64 // integral over time of the active and queued requests, in seconds

	// Over the last few seconds, see muDecay and lateTime.
	done, worked float64       // completions, and the seconds that busy slots worked for them
	decayed      time.Duration // up to when they have lost weight
	idleDecay    time.Duration // replaces muDecay while the origin is idle, see SetFarm
	late         lateErrors
	health       health

	// Since the start.
	served    uint64
	serveTime time.Duration // average of the last requests

	firstAt     time.Duration // when the first request began
	turnover    turnover
	limiter     limiter
	meanCost    float64 // the mean of the classes' typical times over recent requests, in seconds
	fit         capacityFit
	classes     classTimes
	classWeight float64 // the sum of the classes' weights
}

const (
	// muDecay is the time in which what Mu is made of loses all but 1/e of its weight (reference: balancing, 3.1).
	muDecay = 3 * time.Second
	// priorDone is how many completions the prior of Mu weighs as much as (same place).
	priorDone = 4
	// decayStep is the time in which they lose nothing, since an exponential at each request costs more than the rest of
	// the count. It moves both by a third of a percent at most, and by the same, so that Mu is hardly moved at all.
	decayStep = 10 * time.Millisecond
	// minWorked is what Mu's seconds do not decay below, so that an idle origin without a prior keeps the last Mu there was.
	minWorked = 1e-9
	// serveWeight is the weight of the newest request in ServeTime.
	serveWeight = 1.0 / 64
)

// NewMeter returns a meter of an origin that runs that many requests at full speed at once.
func NewMeter(slots float64, now time.Time) *Meter {
	return &Meter{slots: slots, made: now, idleDecay: muDecay}
}

// MeterOptions configure a Meter.
type MeterOptions struct {
	Slots       float64 // the origin's capacity or, with Learn, the first guess
	Learn       bool    // measure the capacity
	Protect     bool    // queue requests while the origin is overloaded, see [Metered.Queued]
	Connections int     // the limit of connections to the origin; 0: none
}

// Configure applies the options. A learned capacity is kept unless the guess has changed.
func (m *Meter) Configure(o MeterOptions, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	if !o.Learn || o.Slots != m.options.Slots {
		m.slots = o.Slots
	}
	if m.options, m.limiter.enabled = o, o.Protect; !o.Protect {
		m.limiter.limit = 0
		m.admitQueued()
	}
}

// SetFarm gives the meter the farm to compare its origin with. It includes SetPrior.
func (m *Meter) SetFarm(f *Farm) {
	// Idle members report their prior. If they are the majority, the plain median never changes, and
	// one slow first response could keep them idle forever.
	m.SetPrior(max(f.Mu, f.currentMu))
	if f.Self != nil {
		own := &f.Self.Live.health
		m.health.compareWith(StatusMix{own.failed.usualShare(), own.rejected.usualShare()})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.usualSlots = f.LearnedSlots
	// An idle origin's speed is forgotten once it has missed this many requests. So a recovered
	// member of a busy farm returns soon, and a quiet farm remembers its slow members.
	const missed = 15
	m.idleDecay = time.Duration(min(max(missed/f.arrivals, 1), 60) * float64(time.Second))
}

// SetSlots changes how many requests the origin runs at full speed at once: its file was reloaded.
func (m *Meter) SetSlots(slots float64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.slots = slots
}

// SetPrior says how many requests a second one busy slot of this origin is taken to complete while little is known of it:
// the median of the farm, see [Farm]. It weighs as much as four completions, so that one long request does not make a slow
// origin, and an origin that was slow long ago, and therefore got no requests, is tried again. 0: nothing is known; what is
// no rate counts as 0.
func (m *Meter) SetPrior(mu float64) {
	if !(mu > 0 && mu <= math.MaxFloat64 && priorDone/mu <= math.MaxFloat64) {
		mu = 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.prior = mu
}

// Result is how a request ended, as its origin is judged.
type Result uint8

// The results. GaveUp is a request that its client abandoned or got wrong; it is not an error.
const (
	Completed Result = iota
	Failed
	GaveUp
	Rejected // completed with a redirect or a 4xx
)

// Job describes a request to a Meter.
type Job struct {
	Class  uint64  // equal for requests that probably take about the same time
	Limit  float64 // refuse the request if Load is above this, or if no connection is free
	Stream bool    // it is expected to wait rather than work, and starts resting
	Pinned bool    // it could not have gone to another member
}

// Begin counts a request that is being handed to the origin, until the End of what it returns.
func (m *Meter) Begin(now time.Time) (r Metered) {
	m.Admit(&r, now, Job{Limit: math.Inf(1)})
	return
}

// BeginWithin counts the request as Begin does, unless the origin has more than limit active and queued
// requests: then it returns false and has counted nothing, not even a refusal. Of many requests that come at once, no more get
// in than the limit allows.
func (m *Meter) BeginWithin(now time.Time, limit float64) (r Metered, ok bool) {
	ok = m.Admit(&r, now, Job{Limit: limit})
	return
}

// Admit is BeginWithin for a described request, which it stores in r.
// An infinite limit never refuses.
func (m *Meter) Admit(r *Metered, now time.Time, job Job) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	noConnection := m.options.Connections > 0 && m.inFlight+m.tunnels >= m.options.Connections
	if m.load() > job.Limit || noConnection && !math.IsInf(job.Limit, 1) {
		return false
	}
	*r = Metered{meter: m, job: job, began: m.at, level: m.active() + 1, resting: job.Stream}
	r.ended, m.firstAt = m.turnover.ended, cmp.Or(m.firstAt, m.at)
	if job.Stream {
		m.resting++
	} else if m.countArrival(job.Class); m.mustQueue() && m.relativeCost(job.Class) > cheap {
		r.waiter = m.limiter.queue.add(m.at)
		m.limiter.queued++
	}
	m.inFlight++
	m.arrivals++
	return true
}

func (m *Meter) countArrival(class uint64) {
	const unknown = 5 // seconds assumed for a class without samples
	m.limiter.arrivals++
	m.limiter.work += cmp.Or(m.classes.of(class).seconds, unknown)
}

// AddTunnels counts upgraded connections, which are no longer requests.
func (m *Meter) AddTunnels(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tunnels += n
}

// active returns how many requests the origin works on.
func (m *Meter) active() int { return m.inFlight - m.resting - m.limiter.queue.Len() }

// load returns the number of active and queued requests.
func (m *Meter) load() float64 { return float64(m.inFlight - m.resting) }

// cheap is the relativeCost up to which requests are never queued. Static files are usually served
// without a worker.
const cheap = 0.1

// relativeCost returns the typical time of a class relative to the mean of all requests, up to 1.
func (m *Meter) relativeCost(class uint64) float64 {
	c, mean := m.classes.of(class), m.meanCost
	if c.samples == 0 || c.seconds >= mean {
		return 1
	}
	return c.seconds / mean
}

// measure learns from the response time of a successful request.
func (m *Meter) measure(r *Metered) {
	took := m.at - r.began
	if took <= 0 || !m.options.Learn && !m.options.Protect {
		return
	}
	class, level, cost := m.classes.of(r.job.Class), float64(r.level), m.relativeCost(r.job.Class)
	logTime, known := math.Log(took.Seconds()), class.samples > 0
	slowdown := logTime - class.logTime
	drift := m.fit.drift
	if !known || r.level <= limitFor(m.slots) && m.limiter.limit == 0 {
		if change := class.add(logTime - math.Log(max(level/m.slots, 1))); known {
			m.fit.drift += change * class.weight / max(m.classWeight, 1)
		}
	}
	m.meanCost += (min(class.seconds, 20*cmp.Or(m.meanCost, class.seconds)) - m.meanCost) / 64
	if !known || cost <= cheap {
		return
	}
	m.turnover.add(level, r.ended)
	m.limiter.addSample(r, slowdown)
	coldStart := r.ended == 0 // it began before the origin's first response
	if m.options.Learn && !coldStart && !m.turnover.low() && !m.distrusted() {
		m.fit.add(m.at, level, slowdown+drift, cost*cost)
		class.weight, m.classWeight = class.weight+cost*cost, m.classWeight+cost*cost
		// A sudden crowd may be long polls, so it must not raise the capacity.
		if slots := m.fit.refit(m.at, m.slots, m.usualSlots); slots < m.slots || float64(m.active()) < 2*m.turnover.passed+3 {
			m.slots = slots
		}
	}
}

// countWork records the end of a request that the origin has worked on.
func (m *Meter) countWork(r *Metered, result Result) {
	took, rate := (m.at - r.began).Seconds(), m.rate()
	if class := m.classes.of(r.job.Class); result == Completed || result == Rejected {
		m.limiter.completions++
	} else if class.samples > 0 && took > max(8*class.seconds, 1) {
		m.limiter.timeouts++
		m.limiter.addEffect(r, math.Log(took/class.seconds))
		m.limiter.queue.leftAt = m.at
	}
	if m.relativeCost(r.job.Class) > cheap {
		m.turnover.ended++
	}
	switch {
	case result == Rejected && m.turnover.low():
	case result == Rejected && rate > 0:
		// It may have skipped the work, so it must leave the speed as it is.
		m.done += rate * took / max(float64(r.level)/m.slots, 1)
	case result == Rejected:
		m.done++
	case result == Completed:
		if !m.turnover.low() {
			m.done++
		}
		if !r.rested && !r.resting {
			m.measure(r)
		}
	}
}

func (m *Meter) end(r *Metered, now time.Time, result Result, took time.Duration, forPeer bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.inFlight--
	if r.resting {
		m.resting--
	}
	if w := r.waiter; w != nil && w.place != nil {
		m.limiter.queue.remove(w)
		m.limiter.queue.leftAt = m.at
		return
	} else if w != nil {
		r.began, r.level, r.ended = w.since, w.level, w.ended
	}
	if !r.job.Stream {
		m.countWork(r, result)
	}
	m.admitQueued()
	m.health.add(result, r.job.Pinned)
	switch result {
	case Completed, Rejected:
		m.completions++
	case Failed:
		m.errors++
		m.late.add(m.at)
	}
	if !forPeer {
		return
	}
	m.served++
	if m.served == 1 {
		m.serveTime = took
	}
	m.serveTime += time.Duration(serveWeight * float64(took-m.serveTime))
}

// Refuse counts a request that was sent back without asking the origin.
func (m *Meter) Refuse() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refusals++
}

// WorkLoad returns the load to report with a response: the active and queued requests, the
// capacity and the speed.
func (m *Meter) WorkLoad(now time.Time) Load {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	return Load{InFlight: m.load(), Slots: m.slots, Mu: m.rate()}
}

// Load is WorkLoad for balancers that have no separate health signal, such as older agents. While
// the origin fails much more often than its farm, its errors of the last five seconds count as
// requests, up to about twice its capacity.
func (m *Meter) Load(now time.Time) Load {
	l := m.WorkLoad(now)
	if m.health.failed.positive() {
		m.mu.Lock()
		defer m.mu.Unlock()
		l.InFlight += float64(min(m.late.count(m.at), int(2*m.slots)+1))
	}
	return l
}

// Read fills in the figures of s that the meter knows, and starts the next period.
func (m *Meter) Read(s *Service, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	s.Slots, s.InFlight, s.Busy = m.slots, m.inFlight, m.inFlight-m.limiter.queue.Len()
	s.LoadDetail = LoadDetail{
		Detailed: true, Learned: m.options.Learn, Outlier: m.health.outlier(), Mix: m.health.mix(),
		Working: m.active(), Streams: m.resting + m.tunnels, Queued: m.limiter.queue.Len(),
	}
	s.Full = m.options.Connections > 0 && s.Streams >= m.options.Connections
	s.Served, s.ServeTime = m.served, m.serveTime
	s.Mu = m.rate()
	period := (m.at - m.readAt).Seconds()
	if period <= 0 {
		return // nothing can be a rate yet; what was counted stays for the next Read
	}
	s.Average = m.whole / period
	s.Arrivals, s.Completions = float64(m.arrivals)/period, float64(m.completions)/period
	s.Errors, s.Refusals = float64(m.errors)/period, float64(m.refusals)/period
	m.arrivals, m.completions, m.errors, m.refusals, m.whole = 0, 0, 0, 0, 0
	m.readAt = m.at
}

// rate returns Mu, or 0 if nothing is known.
func (m *Meter) rate() float64 {
	done, worked := m.done, m.worked
	if m.prior > 0 {
		done += priorDone
		worked += priorDone / m.prior
	}
	if worked <= 0 {
		return 0
	}
	return done / worked
}

// advance brings the integrals up to now. A clock that went backwards stands still.
func (m *Meter) advance(now time.Time) {
	at := now.Sub(m.made)
	if at <= m.at {
		return
	}
	dt := (at - m.at).Seconds()
	m.at = at
	weight := 1.0 // of what was worked in that time
	if since := at - m.decayed; since >= decayStep {
		memory := m.idleDecay
		if m.active() > 0 {
			memory = muDecay
		}
		weight = m.decay(since.Seconds() / max(memory.Seconds(), 4*m.meanCost))
		m.decayed = at
	}
	m.whole += float64(m.inFlight-m.resting) * dt
	if !m.turnover.low() {
		m.worked += weight * min(float64(m.active()), m.slots) * dt
	}
	m.adjustLimit(dt)
}

// decay takes weight from what was done longer ago than that many times muDecay, and returns the weight that what was
// done evenly since then has left.
func (m *Meter) decay(times float64) float64 {
	lost := -math.Expm1(-times)
	keep := 1 - lost
	if m.worked > 0 {
		// After a long silence both would be too small for their quotient to mean anything.
		keep = max(keep, min(1, minWorked/m.worked))
	}
	m.done *= keep
	m.worked *= keep
	return lost / times
}

const (
	// lateTime is how long a request that failed still counts as under way: a member that fails at once would otherwise
	// look idle, and draw the requests of all fronts (reference: balancing, 3.4, byError).
	lateTime = 5 * time.Second
	// lateStep is how exact that is: an error counts for lateTime, and up to one step longer.
	lateStep = 500 * time.Millisecond

	lateSteps = int64(lateTime/lateStep) + 1
)

// lateErrors counts the errors of the last lateTime. Times are since whenever its user likes.
type lateErrors struct {
	steps [lateSteps]int // errors by the step in which they came
	last  int64          // the newest step that steps has
	total int
}

func (e *lateErrors) add(now time.Duration) {
	e.forget(now)
	e.steps[e.last%lateSteps]++
	e.total++
}

func (e *lateErrors) count(now time.Duration) int {
	if e.total > 0 {
		e.forget(now)
	}
	return e.total
}

// forget drops the steps that are over. A clock that went backwards drops none.
func (e *lateErrors) forget(now time.Duration) {
	step := int64(now / lateStep)
	if step-e.last >= lateSteps {
		*e = lateErrors{last: step}
	}
	for e.last < step {
		e.last++
		old := &e.steps[e.last%lateSteps]
		e.total -= *old
		*old = 0
	}
}
