package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

const (
	startupBeatInterval = 200 * time.Millisecond // between the first beats
	startupBeats        = 3                      // number of beats sent in the startup burst
	leaveBeatInterval   = 50 * time.Millisecond  // between the beats that announce a shutdown
	leaveBeats          = 3
	minExtraBeatDelay   = 200 * time.Millisecond // minimum gap before a beat requested by Beat
)

// announcer sends our beats. It is used by one goroutine.
type announcer struct {
	g            *Gossiper
	rand         *rand.Rand
	buffers      [][]byte
	interval     time.Duration // effective time between beats
	encodeFailed bool          // the last result of Describe could not be encoded

	nextBeatAt     time.Time
	lastBeatAt     time.Time
	lastDelay      time.Duration // how late the last beat was sent
	burstRemaining int           // beats to send at burstInterval before interval applies again
	burstInterval  time.Duration
	leaveWaiters   []chan struct{} // closed when the burst has been sent
}

// runAnnouncer sends beats until ctx is done, on a dedicated thread with raised priority if
// permitted. mod_backhand's announcer ran at normal priority, so its beats were late or missing on
// exactly the hosts that were overloaded.
func (g *Gossiper) runAnnouncer(ctx context.Context) {
	runtime.LockOSThread() // never unlocked: the reniced thread exits with this goroutine
	raiseThreadPriority()
	a := announcer{g: g, rand: g.cfg.Rand}
	a.run(ctx)
}

func (a *announcer) run(ctx context.Context) {
	a.nextBeatAt = time.Now()
	a.burstRemaining = startupBeats - 1
	a.burstInterval = startupBeatInterval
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

// sendAndSchedule sends a beat and schedules the next one.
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

// scheduleExtraBeat moves the next beat up to the earliest time that the rate limit allows.
func (a *announcer) scheduleExtraBeat(now time.Time) {
	soon := now
	if earliest := a.lastBeatAt.Add(minExtraBeatDelay); earliest.After(now) {
		soon = earliest
	}
	if soon.Before(a.nextBeatAt) {
		a.nextBeatAt = soon
	}
}

// startLeaving schedules the shutdown beats. A caller that arrives during them waits for the rest.
func (a *announcer) startLeaving(now time.Time, out chan struct{}) {
	if a.leaveWaiters == nil {
		a.nextBeatAt = now
		a.burstRemaining = leaveBeats - 1
		a.burstInterval = leaveBeatInterval
	}
	a.leaveWaiters = append(a.leaveWaiters, out)
}

// sendBeat sends one beat on all transports.
func (a *announcer) sendBeat(now time.Time) {
	g := a.g
	a.interval = g.effectiveInterval()
	if g.hasNoLinks() {
		return
	}
	sequence := g.sequence.Add(1)
	n := g.cfg.Describe(now)
	n.ID = g.cfg.ID
	n.Boot = g.boot.Load()
	n.Sequence = sequence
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
	links, copies := g.recordBeat(n.Addr, a.buffers, now)
	for _, l := range links {
		a.sendOnLink(l)
	}
	a.sendCopies(links, copies, &n, keys)
	g.hasSentBeat.Store(true)
}

// sendCopies sends n's beat to single peers, by unicast.
func (a *announcer) sendCopies(links []*link, copies []directCopy, n *node.Node, keys *wire.Keyring) {
	type variant struct{ asks, namesGroups bool }
	encoded := map[variant][][]byte{{}: a.buffers}
	for _, c := range copies {
		v := variant{c.asks > 0, !isListed(links, c.to)}
		if encoded[v] == nil {
			n.Asks, n.Groups = v.asks, nil
			if v.namesGroups {
				n.Groups = a.g.groups.Load().marks
			}
			encoded[v], _ = wire.Append(nil, n, a.g.cluster, keys) // it has just succeeded
		}
		for _, b := range slices.Repeat(encoded[v], max(c.asks, 1)) {
			a.g.sendDirect(links, b, c.directRoute)
		}
	}
}

// sendOnLink sends the beat's datagrams on one transport. Errors are not fatal: the next beat tries
// again. The start and the end of an outage are each logged once.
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
	if !errors.Is(sendErr, net.ErrClosed) { // a closed link has been removed
		g.logOutage(l, l.health.recordSendResult(sendErr, time.Now()))
	}
}

// These limits keep gossip from becoming a load itself. Each of N nodes reads N beats per interval,
// so the interval grows in large clusters. With unicast, the sender also pays a system call per
// peer.
const (
	maxClusterBeatRate = 2000 // beats received per second and node
	maxUnicastSendRate = 256  // datagrams sent per second and node
)

// fanoutTransport is a Transport that sends a separate datagram to each destination.
type fanoutTransport interface {
	// Fanout returns how many datagrams one Send sends.
	Fanout() int
}

// effectiveInterval returns the configured beat interval, lengthened in a large cluster.
func (g *Gossiper) effectiveInterval() time.Duration {
	nodes, copies, _ := g.countRecipients()
	return scaleInterval(time.Duration(g.interval.Load()), nodes, copies)
}

// Audience returns the number of nodes, including this one, and the number of datagrams needed to
// send them a note: one per multicast or broadcast transport, and one per unicast destination.
func (g *Gossiper) Audience() (nodes, datagrams int) {
	nodes, copies, groups := g.countRecipients()
	g.mu.Lock()
	defer g.mu.Unlock()
	return nodes, copies + groups + g.direct.countAsking(time.Now())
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
		copies += n
		if n == 0 { // also matches unicast without peers, which is harmless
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
	// A beat is late if it is delayed by more than this fraction of the interval. The finding is
	// raised and cleared after the given numbers of consecutive late and punctual beats.
	lateIntervalFraction = 0.5
	lateBeatsToReport    = 3
	punctualBeatsToClear = 10
)

// latenessTracker detects beats that are repeatedly sent late. It is safe for concurrent use.
type latenessTracker struct {
	mu             sync.Mutex
	lateStreak     int
	punctualStreak int
	lateSince      time.Time // when the first late beat was due
	reported       bool
	worstDelay     time.Duration // since lateSince
}

// recordDelay records how late a beat was sent.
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

func (l *latenessTracker) finding() (finding.Finding, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.reported {
		return finding.Finding{}, false
	}
	problem := fmt.Sprintf("this host is short of CPU and sends beats up to %v late, more than half "+
		"an interval, so peers may consider it silent", l.worstDelay.Round(time.Millisecond))
	return finding.New(finding.Late, problem, "reduce the load on this host, or raise the agent's "+
		"priority (LimitNICE=-15 or CPUWeight= in its systemd unit)", l.lateSince), true
}
