package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

const (
	startupBeatInterval = 200 * time.Millisecond // between the first beats after the start
	startupBeats        = 3                      // that many
	leaveBeatInterval   = 50 * time.Millisecond  // between beats of a node that leaves
	leaveBeats          = 3
	minExtraBeatDelay   = 200 * time.Millisecond // from any beat to one that Beat asks for, at least
)

// announcer sends our beats. It is used by one goroutine.
type announcer struct {
	g            *Gossiper
	rand         *rand.Rand
	buffers      [][]byte
	interval     time.Duration // from one beat to the next
	encodeFailed bool          // what Describe returned last was no node to announce

	nextBeatAt     time.Time     // when the next beat is planned
	lastBeatAt     time.Time     // when the last one was out
	lastDelay      time.Duration // how much later than planned that was
	burstRemaining int           // that many more beats follow after gap each, before the interval counts again
	burstInterval  time.Duration
	leaveWaiters   []chan struct{} // to be closed when the quick beats are out
}

// runAnnouncer sends our beats until ctx ends, on a thread of its own that the kernel prefers where it lets us. The ancestor's
// announcer was a process like any other, and on a loaded host, of all hosts, its beats came late or not at all: people were
// told to renice it to -20, or to give it real time.
func (g *Gossiper) runAnnouncer(ctx context.Context) {
	runtime.LockOSThread() // for good: the thread, with its niceness, ends when this goroutine does
	raiseThreadPriority()
	a := announcer{g: g, rand: g.cfg.Rand}
	a.run(ctx)
}

func (a *announcer) run(ctx context.Context) {
	a.nextBeatAt, a.burstRemaining, a.burstInterval = time.Now(), startupBeats-1, startupBeatInterval
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			a.sendAndSchedule()
		case <-a.g.beatRequests:
			a.scheduleExtraBeat(time.Now())
		case out := <-a.g.leaveRequests:
			a.startLeaving(time.Now(), out)
		}
		timer.Reset(time.Until(a.nextBeatAt))
	}
}

// sendAndSchedule sends one and plans the next.
func (a *announcer) sendAndSchedule() {
	a.sendBeat(time.Now())
	a.lastBeatAt = time.Now()
	a.lastDelay = max(0, a.lastBeatAt.Sub(a.nextBeatAt))
	a.g.lateness.recordDelay(a.lastBeatAt, a.lastDelay, a.interval)
	if a.burstRemaining > 0 {
		a.burstRemaining--
		a.nextBeatAt = a.lastBeatAt.Add(a.burstInterval)
		return
	}
	for _, out := range a.leaveWaiters {
		close(out)
	}
	a.leaveWaiters = nil
	a.nextBeatAt = a.lastBeatAt.Add(time.Duration(float64(a.interval) * (1 - node.Jitter + 2*node.Jitter*a.rand.Float64())))
}

// scheduleExtraBeat plans the next beat as soon as it may be.
func (a *announcer) scheduleExtraBeat(now time.Time) {
	soon := now
	if earliest := a.lastBeatAt.Add(minExtraBeatDelay); earliest.After(now) {
		soon = earliest
	}
	if soon.Before(a.nextBeatAt) {
		a.nextBeatAt = soon
	}
}

// startLeaving plans the leaving beats; of somebody who asks while they go out, the last ones do.
func (a *announcer) startLeaving(now time.Time, out chan struct{}) {
	if a.leaveWaiters == nil {
		a.nextBeatAt, a.burstRemaining, a.burstInterval = now, leaveBeats-1, leaveBeatInterval
	}
	a.leaveWaiters = append(a.leaveWaiters, out)
}

// sendBeat sends one beat over all transports.
func (a *announcer) sendBeat(now time.Time) {
	g := a.g
	a.interval = g.effectiveInterval()
	if g.hasNoLinks() {
		return
	}
	sequence := g.sequence.Add(1)
	n := g.cfg.Describe(now)
	n.ID, n.Boot, n.Sequence = g.cfg.ID, g.boot.Load(), sequence
	n.Interval = a.interval
	n.VersionMin, n.VersionMax = wire.VersionMin, wire.VersionMax
	keys := g.keys.Load()
	n.Keys = keys.Held()
	n.Stats.SendLate = a.lastDelay
	if g.leaving.Load() {
		n.State = node.Leaving
	}
	var err error
	a.buffers, err = wire.Append(a.buffers[:0], &n, g.cluster, keys)
	if err != nil {
		g.counters.sendErrors.Add(1)
		if !a.encodeFailed {
			g.cfg.Log.Error("cannot build this node's beat", "err", err)
		}
		a.encodeFailed = true
		return
	}
	a.encodeFailed = false
	for _, l := range g.setAnnouncedAddr(n.Addr) {
		a.sendOnLink(l)
	}
}

// sendOnLink sends the datagrams over one transport. A network that is down ends nothing: the next beat tries again. It is
// logged once when it goes and once when it is back.
func (a *announcer) sendOnLink(l *link) {
	g := a.g
	var sendErr error
	l.health.recordSendAttempt(time.Now())
	for _, b := range a.buffers {
		if err := l.Send(b); err != nil {
			g.counters.sendErrors.Add(1)
			sendErr = err
			continue
		}
		g.counters.sent.Add(1)
	}
	if !errors.Is(sendErr, net.ErrClosed) { // else it is a link no more
		g.logOutage(l, l.health.recordSendResult(sendErr, time.Now()))
	}
}

// A cluster's beats must not grow into a load of their own. Everybody hears everybody: of N nodes each has N beats to read
// in an interval, so above maxClusterBeatRate*interval nodes all beat more seldom. Where a datagram goes to each node by itself,
// who sends pays as much, and each copy is a system call.
const (
	maxClusterBeatRate = 2000 // beats a second that a node has to read at most
	maxUnicastSendRate = 256  // datagrams a second that a node sends at most
)

// fanoutTransport is what a Transport has that sends a datagram to each destination by itself.
type fanoutTransport interface {
	// Fanout returns how many datagrams one Send sends.
	Fanout() int
}

// effectiveInterval returns the time between two beats of ours: the interval that was asked for, or more in a large cluster.
func (g *Gossiper) effectiveInterval() time.Duration {
	nodes, copies, _ := g.countRecipients()
	return scaleInterval(time.Duration(g.interval.Load()), nodes, copies)
}

// Audience returns how many nodes there are, this one included, and how many datagrams one note takes to reach them: one for each
// group, and one for each destination of a transport without groups.
func (g *Gossiper) Audience() (nodes, datagrams int) {
	nodes, copies, groups := g.countRecipients()
	return nodes, copies + groups
}

func (g *Gossiper) countRecipients() (nodes, copies, groups int) {
	g.mu.Lock()
	nodes, links := g.table.Len()+1, g.links
	g.mu.Unlock()
	for _, l := range links {
		n := 0
		if f, ok := l.Transport.(fanoutTransport); ok {
			n = f.Fanout()
		}
		if copies += n; n == 0 { // or there is nobody yet to whom it would send copies, which does no harm
			groups++
		}
	}
	return nodes, copies, groups
}

func scaleInterval(interval time.Duration, nodes, copies int) time.Duration {
	minInterval := max(time.Duration(nodes)*time.Second/maxClusterBeatRate, time.Duration(copies)*time.Second/maxUnicastSendRate)
	return min(max(interval, minInterval), wire.MaxInterval)
}

const (
	// A beat is late if it leaves more than lateIntervalFraction of the interval after it was planned. After lateBeats such beats in a row
	// people are told, and after punctualBeats in time that it is over.
	lateIntervalFraction = 0.5
	lateBeatsToReport    = 3
	punctualBeatsToClear = 10
)

// latenessTracker is how punctual our beats are. Its methods may be called by several goroutines.
type latenessTracker struct {
	mu             sync.Mutex
	lateStreak     int       // beats in a row
	punctualStreak int       // beats in a row
	lateSince      time.Time // when the first of those that are late should have left
	reported       bool
	worstDelay     time.Duration // of those since then
}

// recordDelay notes how late a beat left.
func (l *latenessTracker) recordDelay(now time.Time, late, interval time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if late.Seconds() > lateIntervalFraction*interval.Seconds() {
		if l.lateStreak == 0 && !l.reported {
			l.lateSince, l.worstDelay = now.Add(-late), 0
		}
		l.lateStreak, l.punctualStreak = l.lateStreak+1, 0
		l.worstDelay = max(l.worstDelay, late)
		l.reported = l.reported || l.lateStreak >= lateBeatsToReport
		return
	}
	l.lateStreak, l.punctualStreak = 0, l.punctualStreak+1
	l.reported = l.reported && l.punctualStreak < punctualBeatsToClear
}

func (l *latenessTracker) finding() (Finding, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.reported {
		return Finding{}, false
	}
	problem := fmt.Sprintf("this host is short of CPU and sends beats up to %v late, more than half "+
		"an interval, so peers may consider it silent", l.worstDelay.Round(time.Millisecond))
	return newFinding(FindingLate, problem, "reduce the load on this host, or raise the agent's "+
		"priority (LimitNICE=-15 or CPUWeight= in its systemd unit)", l.lateSince), true
}
