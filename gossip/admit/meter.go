package admit

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// Meter measures the requests that an agent sends to one origin. It supplies the load for beats and
// for the report in each response. It is safe for concurrent use.
type Meter struct {
	mu        sync.Mutex // held briefly at the start and the end of each request
	createdAt time.Time  // the time.Duration timestamps below are relative to this
	slots     float64
	priorMu   float64 // see SetPrior
	options   MeterOptions
	inFlight  int
	marks     uint32 // calls of Mark
	marked    int    // see Marked
	tunnels   int
	counts
	updatedAt time.Duration // time up to which the integrals are computed
	readAt    time.Duration

	publishedLoad atomic.Int64 // the result of load, for decisions, which take no lock

	// Since the last Read.
	arrivals, completions, errors, refusals int
	loadIntegral                            float64 // active and queued requests × seconds

	// Over the last few seconds, see muDecay and errorWindow.
	decayedCompletions, decayedBusySeconds float64 // their ratio is Mu
	recentErrors                           node.ErrorLog
	health                                 node.OutlierDetector

	// Since the start.
	served    uint64
	serveTime time.Duration // moving average

	firstRequestAt time.Duration
	ended          uint64  // requests that were neither streams nor light
	meanCost       float64 // recent mean of the pages' typical times, in seconds
	lateResponses  uint    // see recordResponseTime
	costSamples    float64
	fit            capacityFit
	paths          pathTable

	// Overload protection.
	evidence   backlogEvidence
	limiter    limiter
	orphans    orphanRun
	trials     callTrials
	queue      *FairQueue[waiter] // nil until a request has waited
	busiest    *pathTime          // the path with the most requests in flight
	congestion congestion
	early      int // requests in flight from admitEarly
}

// counts divides the requests in flight. See [Meter.count].
type counts struct {
	waiting, queued  int // the origin is not working on these
	polls, sentPolls int // see Job.Poll; the latter are at the origin
	light            int // at the origin, but need no worker
	slowCalls        int // the others that have a place of their path
}

const (
	// Mu's inputs decay more slowly without requests, so that a quiet farm knows its slow members.
	muDecay, idleMuDecay = 3 * time.Second, time.Minute
	// priorCompletions is the weight of the prior for Mu, in completions.
	priorCompletions = 2
	// serveTimeWeight is the weight of the newest request in ServeTime.
	serveTimeWeight = 1.0 / 64
	// errorWindow is how long a failed request counts as in flight in [Meter.Load].
	errorWindow = 5 * time.Second
)

// NewMeter returns a meter for an origin that runs slots requests concurrently at full speed.
func NewMeter(slots float64, now time.Time) *Meter {
	return &Meter{slots: slots, createdAt: now}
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
		m.slots, m.fit = o.Slots, capacityFit{}
	}
	m.options = o
	if !o.Protect {
		m.limiter = limiter{}
		for _, p := range m.trials.paths {
			m.setSlow(p, false)
			p.calls.isWatched = false
		}
		m.trials = callTrials{}
		m.admitQueued()
	}
}

// SetFarm gives the meter the farm to compare its origin with. It includes SetPrior. From then on,
// [Live.EstimateLoad] reads the load of the farm's local member from the meter.
func (m *Meter) SetFarm(f *node.Farm) {
	m.SetPrior(f.Mu)
	m.health.SetBaseline(f.Mix)
	if f.Self != nil && f.Self.Answers() {
		f.Self.Live.FollowLoad(&m.publishedLoad)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.evidence.farmIsOverloaded = slices.ContainsFunc(f.Candidates, func(o *node.Member) bool {
		return !o.Self && o.Detailed() && o.Service.Queued > 0
	})
}

// SetPrior sets the service rate per slot to assume while there are few samples, normally
// [node.Farm.Mu]. It weighs as much as two completions. Zero or an invalid rate means no prior.
func (m *Meter) SetPrior(mu float64) {
	if !(mu > 0 && mu <= math.MaxFloat64 && priorCompletions/mu <= math.MaxFloat64) {
		mu = 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.priorMu = mu
}

// Job describes a request to a Meter.
type Job struct {
	Class  uint64  // equal for requests that probably take about the same time
	Limit  float64 // refuse the request if Load is above this, or if no connection is free
	Stream bool    // it is declared to wait rather than work, see [Metered.Rest]
	Poll   bool    // its class is often silent, so it is no load; limits still apply
	Pinned bool    // it could not have gone to another member
	File   bool    // its path is that of a static file
	Page   bool    // a browser's navigation, which is never a long poll
	Write  bool    // its method is not safe, so no cache can answer it
	Search bool    // an anonymous GET with a query, which goes last in a queue if it is costly
}

// Admit counts a request that is being sent to the origin, and stores it in r. The caller must call
// r.End. If the origin has more than job.Limit active and queued requests, Admit returns false and
// counts nothing, not even a refusal.
func (m *Meter) Admit(r *Metered, now time.Time, job Job) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	noConnection := m.options.Connections > 0 && m.inFlight+m.tunnels >= m.options.Connections
	if m.load() > job.Limit || (noConnection && !math.IsInf(job.Limit, 1)) {
		return false
	}
	*r = Metered{meter: m, pinned: job.Pinned, waiting: job.Stream, isFile: job.File, isPage: job.Page, marks: m.marks}
	r.isWrite, r.isPoll = job.Write, job.Poll
	m.firstRequestAt = cmp.Or(m.firstRequestAt, m.updatedAt)
	if !job.Stream {
		m.countArrival(r, &job)
	}
	m.inFlight++
	m.count(r, 1)
	r.requestStart = m.startOf(r)
	if r.path != nil && !r.isQueued() && r.judgesCalls() {
		m.awaitPage(r)
	}
	m.arrivals++
	m.publishLoad()
	return true
}

// AddTunnels counts upgraded connections, which are no longer requests.
func (m *Meter) AddTunnels(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tunnels += n
}

// Mark marks the requests that are in flight now.
func (m *Meter) Mark() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.marks++
	m.marked = m.inFlight
}

// Marked returns how many requests of the last Mark are still in flight.
func (m *Meter) Marked() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.marked
}

// count adds a request in its present state to the counts, or removes it if n is -1.
func (m *Meter) count(r *Metered, n int) {
	if r.waiting {
		m.waiting += n
		return
	}
	if r.isPoll {
		m.polls += n
	}
	if r.isQueued() {
		m.queued += n
		return
	}
	if r.isPoll {
		m.sentPolls += n
	}
	if r.light {
		m.light += n
	} else if r.isSlowCall() {
		m.slowCalls += n
	}
	if r.callPath != nil {
		r.callPath.calls.open += n
		if !r.light {
			r.callPath.calls.heavy += n
		}
	}
}

// active returns how many requests the origin probably works on.
func (m *Meter) active() int { return m.inFlight - m.waiting - m.queued - m.sentPolls }

// working returns how many requests count toward the overload limit.
func (m *Meter) working() int { return m.inFlight - m.waiting - m.queued - m.light - m.slowCalls }

// load returns the number of active and queued requests.
func (m *Meter) load() float64 { return float64(m.inFlight - m.waiting - m.polls) }

func (m *Meter) publishLoad() { m.publishedLoad.Store(int64(m.load())) }

// releasePath stops counting a request toward its path.
func (m *Meter) releasePath(r *Metered) {
	r.path.inFlight--
	if r.hasOwnWorker {
		r.typical.ownWorkers.busy--
	}
	if r.entry != nil && r.entry.Value.isEarly {
		m.early--
	}
}

func (m *Meter) endRequest(r *Metered, now time.Time, result node.Result, took time.Duration, forPeer bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.inFlight--
	if r.marks != m.marks {
		m.marked--
	}
	if r.path != nil {
		m.releasePath(r)
	}
	m.count(r, -1)
	m.publishLoad()
	if r.entry != nil && !m.leaveQueue(r, result) {
		return
	}
	if r.path != nil {
		m.recordWork(r, result)
	}
	if r.callPath != nil {
		m.endCall(r, result)
	}
	m.admitQueued()
	m.admitEarly()
	m.health.Add(result, r.pinned)
	switch result {
	case node.Completed, node.Rejected:
		m.completions++
	case node.Failed:
		m.errors++
		m.recentErrors.Add(now)
	}
	if forPeer {
		m.served, m.serveTime = m.served+1, cmp.Or(m.serveTime, took)
		m.serveTime += time.Duration(serveTimeWeight * float64(took-m.serveTime))
	}
}

// Refuse counts a request that was rejected without being sent to the origin.
func (m *Meter) Refuse() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refusals++
}

// WorkLoad returns the load to report with a response: the active and queued requests, the
// capacity and the speed.
func (m *Meter) WorkLoad(now time.Time) node.Load {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	return node.Load{InFlight: m.load(), Slots: m.slots, Mu: m.serviceRate()}
}

// Load is WorkLoad for chains without byError, which have no other health signal. While
// the origin fails much more often than its farm, its errors of the last five seconds count as
// requests, up to about twice its capacity.
func (m *Meter) Load(now time.Time) node.Load {
	l := m.WorkLoad(now)
	if m.health.Failed.IsOutlier() {
		l.InFlight += float64(min(m.recentErrors.CountWithin(now, errorWindow), int(2*l.Slots)+1))
	}
	return l
}

// Read fills in the measured fields of s and starts the next measurement period.
func (m *Meter) Read(s *node.Service, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	s.Slots = m.slots
	s.InFlight = m.inFlight
	s.Busy = m.inFlight - m.queued
	s.LoadDetail = node.LoadDetail{
		Detailed: true, Learned: m.options.Learn, Confirmed: m.options.Learn && m.fit.isConfirmed(),
		Outlier: m.health.IsOutlier(), Mix: m.health.StatusMix(),
		Working: m.active(), Streams: m.waiting + m.sentPolls + m.tunnels, Queued: m.queued,
	}
	s.Full = m.options.Connections > 0 && s.Streams >= m.options.Connections
	s.Served, s.ServeTime = m.served, m.serveTime
	s.Mu = m.serviceRate()
	period := (m.updatedAt - m.readAt).Seconds()
	if period <= 0 {
		return // no rates yet; keep the counts for the next Read
	}
	s.Average = m.loadIntegral / period
	s.Arrivals, s.Completions = float64(m.arrivals)/period, float64(m.completions)/period
	s.Errors, s.Refusals = float64(m.errors)/period, float64(m.refusals)/period
	m.arrivals, m.completions, m.errors, m.refusals, m.loadIntegral = 0, 0, 0, 0, 0
	m.readAt = m.updatedAt
}

// serviceRate returns Mu, or 0 if it is unknown.
func (m *Meter) serviceRate() float64 {
	done, worked := m.decayedCompletions, m.decayedBusySeconds
	if m.priorMu > 0 {
		done += priorCompletions
		worked += priorCompletions / m.priorMu
	}
	if worked <= 0 {
		return 0
	}
	return done / worked
}

// advance updates the integrals to now. It does nothing if the clock went backwards.
func (m *Meter) advance(now time.Time) {
	at := now.Sub(m.createdAt)
	if at <= m.updatedAt {
		return
	}
	dt := (at - m.updatedAt).Seconds()
	m.updatedAt = at
	memory := max(muDecay.Seconds(), 4*m.meanCost)
	if m.active() == 0 {
		memory = idleMuDecay.Seconds()
	}
	lost := -math.Expm1(-dt / memory)
	keep := max(1-lost, min(1, 1e-9/m.decayedBusySeconds)) // an idle origin keeps a meaningful ratio
	m.decayedCompletions *= keep
	m.decayedBusySeconds = keep*m.decayedBusySeconds + lost*memory*min(float64(m.active()), m.slots)
	m.loadIntegral += m.load() * dt
	m.adjustLimit(dt)
	m.reviewCalls()
}
