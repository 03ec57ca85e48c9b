package node

import (
	"sync/atomic"
	"time"
)

// Live is what this agent itself knows of one member, request by request. It outlives snapshots. All methods may be
// called at the same time by any number of goroutines; none takes a lock.
type Live struct {
	outstanding       atomic.Int64
	chosen            atomic.Uint64
	activities        [Waiting + 1]atomic.Int64 // requests by Activity; the entry of Working is not used
	tunnels, maxConns atomic.Int64
	report            atomicLoadReport
	errors            atomic.Pointer[errorLog] // nil until the first
	backoff           atomic.Pointer[backoffState]
	crashedAt         atomic.Pointer[time.Time] // the last one that counts as such, see Died; nil: none
	setBackoffUntil   *atomic.Int64             // until when some member of the set is unreachable, see Nanos; nil: of no set
	prediction        atomic.Uint64
	eligibleSince     atomic.Int64 // see Nanos; 0: it may not be chosen
	failed            atomic.Uint64
	refused           atomic.Uint64
	latency           atomic.Int64 // ns
	lastTimelyAt      atomic.Int64 // when it last answered so, see Nanos; 0: never
	overdue           atomic.Int64 // see MarkOverdue
	overdueAt         atomic.Int64 // time of the last MarkOverdue, see Nanos

	health                       outlierDetector
	failedAtLastSuccess          atomic.Uint64 // failed, at the last success
	lastSuccessAt, lastFailureAt atomic.Int64  // the last success while demoted, and the last bad result; see Nanos
	demotedAt                    atomic.Int64  // see Member.Demoted; 0: it is not
	probeDue                     atomic.Bool

	probeTurn       int    // only NewSnapshot uses it
	sentAtLastProbe uint64 // requests sent to the farm before the last probe
	boot            uint64 // of the node, as the last snapshot saw it; only NewSnapshot uses it
}

// backoffState is a member whose last connect failed, or that declined. It is made on failure only, so that the path of a request that
// succeeds does not allocate.
type backoffState struct {
	until    time.Time
	delay    time.Duration
	declined bool // it can be connected to, and takes no requests from us
}

// How long a member that could not be connected to is put last: the first time, and at most.
const (
	minUnreachableBackoff = time.Second
	maxUnreachableBackoff = 10 * time.Second
)

// Start counts a request that is about to be handed to the member.
func (l *Live) Start() {
	l.outstanding.Add(1)
	l.chosen.Add(1)
	if l.probeDue.Load() {
		l.probeDue.Store(false)
	}
}

// End counts the end of a request counted by Start: its last byte was passed on, or it failed.
func (l *Live) End() { l.outstanding.Add(-1) }

// Outstanding returns how many requests this agent has under way at the member.
func (l *Live) Outstanding() int64 { return l.outstanding.Load() }

// Chosen returns how many requests this agent ever handed to the member.
func (l *Live) Chosen() uint64 { return l.chosen.Load() }

// Fail counts a request that the member failed, in whatever way that cost the client or would have: never one that its
// client gave up or got wrong.
func (l *Live) Fail(now time.Time) {
	l.failed.Add(1)
	log := l.errors.Load()
	if log == nil {
		l.errors.CompareAndSwap(nil, new(errorLog))
		log = l.errors.Load()
	}
	log.add(now)
}

// Pending returns how many requests the member has failed within the window before now, to half a second. The window is
// at most MaxPending long.
func (l *Live) Pending(now time.Time, window time.Duration) int {
	log := l.errors.Load()
	if log == nil || window <= 0 {
		return 0
	}
	return log.countWithin(now, window)
}

// Failed returns how many requests the member failed.
func (l *Live) Failed() uint64 { return l.failed.Load() }

// Refuse counts a request that the member sent back before it had asked its origin.
func (l *Live) Refuse() { l.refused.Add(1) }

// Refused returns how many requests the member sent back.
func (l *Live) Refused() uint64 { return l.refused.Load() }

// latencyWeight is the weight of the newest answer in Latency.
const latencyWeight = 1.0 / 16

// Answered notes how long the member took, from when the request was handed to it until the head of its answer was
// there. Answers at the same time may get lost in the average, which does it no harm.
func (l *Live) Answered(took time.Duration) {
	old := l.latency.Load()
	if old == 0 {
		l.latency.Store(max(1, int64(took)))
		return
	}
	l.latency.Store(max(1, old+int64(latencyWeight*float64(int64(took)-old))))
}

// Latency returns how long the member took lately, on average over some twenty answers; 0 before the first.
func (l *Live) Latency() time.Duration { return time.Duration(l.latency.Load()) }

// AnsweredInTime notes that the member has answered a request about as soon as others of its like are.
// It resets the count of overdue requests.
func (l *Live) AnsweredInTime(now time.Time) {
	l.lastTimelyAt.Store(Nanos(now))
	if l.overdue.Load() != 0 {
		l.overdue.Store(0)
	}
}

// overdueExpiry is how long overdue requests count after the last one was seen waiting.
const overdueExpiry = 3 * time.Second

// MarkOverdue records that a request has waited at the member much longer than similar requests
// do. It is called repeatedly while the request waits, and first is true on the first call.
func (l *Live) MarkOverdue(now time.Time, first bool) {
	if l.Overdue(now) == 0 {
		l.overdue.Store(1)
	} else if first {
		l.overdue.Add(1)
	}
	l.overdueAt.Store(Nanos(now))
}

// Overdue returns the number of recent overdue requests since the member's last timely response.
func (l *Live) Overdue(now time.Time) int {
	n := l.overdue.Load()
	if n == 0 || Nanos(now)-l.overdueAt.Load() > int64(overdueExpiry) {
		return 0
	}
	return int(n)
}

// InTimeSince reports whether it has done so since then.
func (l *Live) InTimeSince(then time.Time) bool {
	at := l.lastTimelyAt.Load()
	return at != 0 && at >= Nanos(then)
}

// ConnectFailed notes that no connection to the member could be made. It is put last for a second; each further
// failure after that time doubles it, up to ten seconds.
func (l *Live) ConnectFailed(now time.Time) {
	old := l.backoff.Load()
	step := minUnreachableBackoff
	if old != nil {
		if now.Before(old.until) {
			return // one outage, seen by several requests at once
		}
		step = min(max(2*old.delay, minUnreachableBackoff), maxUnreachableBackoff)
	}
	l.setBackoff(old, &backoffState{until: now.Add(step), delay: step})
}

// Declined notes that the member does not take requests from this node, since it does not know who that is. It is put last for a
// second: by then it has heard of us, or most likely never will.
func (l *Live) Declined(now time.Time) {
	if old := l.backoff.Load(); old == nil || !now.Before(old.until) {
		l.setBackoff(old, &backoffState{until: now.Add(minUnreachableBackoff), declined: true})
	}
}

func (l *Live) setBackoff(old, u *backoffState) {
	until := u.until
	if l.backoff.CompareAndSwap(old, u) && l.setBackoffUntil != nil {
		for was := l.setBackoffUntil.Load(); was < Nanos(until) && !l.setBackoffUntil.CompareAndSwap(was, Nanos(until)); {
			was = l.setBackoffUntil.Load()
		}
	}
}

// Connected notes that a connection to the member was made.
func (l *Live) Connected() {
	if l.backoff.Load() != nil {
		l.backoff.Store(nil)
	}
}

// Unreachable reports whether the member is to be put last at the time now, since a connect to it failed lately, or it
// declined.
func (l *Live) Unreachable(now time.Time) bool {
	u := l.backoff.Load()
	return u != nil && now.Before(u.until)
}

// Declines reports whether the member, if it is unreachable, declined.
func (l *Live) Declines() bool {
	u := l.backoff.Load()
	return u != nil && u.declined
}

// Since returns since when the member may be chosen, as far as this agent saw it; the zero time if it may not be. A node
// that starts anew may be chosen since then.
func (l *Live) Since() time.Time {
	if ns := l.eligibleSince.Load(); ns != 0 {
		return FromNanos(ns)
	}
	return time.Time{}
}

// updateEligibility notes at a snapshot whether the member may be chosen.
func (l *Live) updateEligibility(m *Member, eligible bool, now time.Time) {
	boot := uint64(0)
	if m.Node != nil {
		boot = m.Node.Boot
	}
	switch {
	case !eligible:
		l.eligibleSince.Store(0)
	case l.eligibleSince.Load() == 0 || boot != l.boot:
		l.eligibleSince.Store(Nanos(now))
		l.report.receivedAt.Store(0) // how busy it was before says nothing
	}
	l.boot = boot
}

// predictionBits are those of a prediction that count; the others are the end of the beat's sequence.
const predictionBits = 24

// Predict adds one to what is predicted of the member's figures, since its beat of that sequence: the request that it is
// given now is not in them.
func (l *Live) Predict(sequence uint64) {
	for {
		old := l.prediction.Load()
		add := uint64(1)
		if old>>predictionBits == sequence<<predictionBits>>predictionBits {
			add = min(old&(1<<predictionBits-1)+1, 1<<predictionBits-1)
		}
		if l.prediction.CompareAndSwap(old, sequence<<predictionBits|add) {
			return
		}
	}
}

// Predicted returns how often Predict was called for the beat of that sequence: any other beat begins anew.
func (l *Live) Predicted(sequence uint64) int64 {
	p := l.prediction.Load()
	if p>>predictionBits != sequence<<predictionBits>>predictionBits {
		return 0
	}
	return int64(p & (1<<predictionBits - 1))
}

// LiveSet holds the Live of every member by its key. Only one goroutine may use it at a time.
type LiveSet struct {
	byKey        map[string]*liveEntry
	round        uint64
	backoffUntil atomic.Int64 // see Live
}

type liveEntry struct {
	live  *Live
	round uint64 // the last in which it was asked for
}

// NewLiveSet returns an empty set.
func NewLiveSet() *LiveSet { return &LiveSet{byKey: map[string]*liveEntry{}} }

// Get returns the Live of the member with that key, always the same as long as it is asked for in every round.
func (s *LiveSet) Get(key string) *Live {
	e := s.byKey[key]
	if e == nil {
		e = &liveEntry{live: &Live{setBackoffUntil: &s.backoffUntil}}
		s.byKey[key] = e
	}
	e.round = s.round
	return e.live
}

// anyUnreachable reports whether any member may be unreachable at that time.
func (s *LiveSet) anyUnreachable(now time.Time) bool { return Nanos(now) < s.backoffUntil.Load() }

// Sweep forgets the members that were not asked for since the last Sweep, so that the set stays as small as the
// cluster.
func (s *LiveSet) Sweep() {
	for k, e := range s.byKey {
		if e.round != s.round {
			delete(s.byKey, k)
		}
	}
	s.round++
}

// When a server dies, the connections end of all requests that it had under way. Those that may run twice can go on elsewhere: that
// comes over the others once, and is no storm, as are requests that take too long wherever they go. But a server that is well enough
// to take connections, and closes each, must not have all its requests asked twice. So a death is a moment: it counts for what
// was under way then and ended soon afterwards, and for some time it is the last one of that server.
const (
	crashWindow      = time.Second            // its processes need not end all at once
	crashSendGrace   = 100 * time.Millisecond // within which requests were still sent to it
	minCrashInterval = 10 * time.Second
)

// Died notes that the member's connection ended under a request that was sent at that time, and had no answer yet. It reports
// whether the member died with all that it had under way; else it closed that one, and goes on.
func (l *Live) Died(sent, now time.Time) bool {
	for {
		at := l.crashedAt.Load()
		if at != nil && now.Sub(*at) < minCrashInterval {
			return now.Sub(*at) < crashWindow && sent.Sub(*at) < crashSendGrace
		}
		if l.crashedAt.CompareAndSwap(at, &now) {
			return true
		}
	}
}
