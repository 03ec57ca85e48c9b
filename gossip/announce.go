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
	quickGap   = 200 * time.Millisecond // between the first beats after the start
	quickBeats = 3                      // that many
	leaveGap   = 50 * time.Millisecond  // between beats of a node that leaves
	leaveBeats = 3
	soonGap    = 200 * time.Millisecond // from any beat to one that Beat asks for, at least
)

// announcer sends our beats. It is used by one goroutine.
type announcer struct {
	g       *Gossiper
	rand    *rand.Rand
	buffers [][]byte
	pace    time.Duration // from one beat to the next
	unfit   bool          // what Describe returned last was no node to announce

	next    time.Time     // when the next beat is planned
	last    time.Time     // when the last one was out
	late    time.Duration // how much later than planned that was
	quick   int           // that many more beats follow after gap each, before the interval counts again
	gap     time.Duration
	waiting []chan struct{} // to be closed when the quick beats are out
}

// announce sends our beats until ctx ends, on a thread of its own that the kernel prefers where it lets us. The ancestor's
// announcer was a process like any other, and on a loaded host, of all hosts, its beats came late or not at all: people were
// told to renice it to -20, or to give it real time.
func (g *Gossiper) announce(ctx context.Context) {
	runtime.LockOSThread() // for good: the thread, with its niceness, ends when this goroutine does
	hurry()
	a := announcer{g: g, rand: g.cfg.Rand}
	a.run(ctx)
}

func (a *announcer) run(ctx context.Context) {
	a.next, a.quick, a.gap = time.Now(), quickBeats-1, quickGap
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			a.beat()
		case <-a.g.soon:
			a.hasten(time.Now())
		case out := <-a.g.leave:
			a.startLeaving(time.Now(), out)
		}
		timer.Reset(time.Until(a.next))
	}
}

// beat sends one and plans the next.
func (a *announcer) beat() {
	a.send(time.Now())
	a.last = time.Now()
	a.late = max(0, a.last.Sub(a.next))
	a.g.lateness.note(a.last, a.late, a.pace)
	if a.quick > 0 {
		a.quick--
		a.next = a.last.Add(a.gap)
		return
	}
	for _, out := range a.waiting {
		close(out)
	}
	a.waiting = nil
	a.next = a.last.Add(time.Duration(float64(a.pace) * (1 - node.Jitter + 2*node.Jitter*a.rand.Float64())))
}

// hasten plans the next beat as soon as it may be.
func (a *announcer) hasten(now time.Time) {
	soon := now
	if earliest := a.last.Add(soonGap); earliest.After(now) {
		soon = earliest
	}
	if soon.Before(a.next) {
		a.next = soon
	}
}

// startLeaving plans the leaving beats; of somebody who asks while they go out, the last ones do.
func (a *announcer) startLeaving(now time.Time, out chan struct{}) {
	if a.waiting == nil {
		a.next, a.quick, a.gap = now, leaveBeats-1, leaveGap
	}
	a.waiting = append(a.waiting, out)
}

// send sends one beat over all transports.
func (a *announcer) send(now time.Time) {
	g := a.g
	a.pace = g.pace()
	if g.alone() {
		return
	}
	sequence := g.sequence.Add(1)
	n := g.cfg.Describe(now)
	n.ID, n.Boot, n.Sequence = g.cfg.ID, g.boot.Load(), sequence
	n.Interval = a.pace
	n.VersionMin, n.VersionMax = wire.VersionMin, wire.VersionMax
	keys := g.keys.Load()
	n.Keys = keys.Held()
	n.Stats.SendLate = a.late
	if g.leaving.Load() {
		n.State = node.Leaving
	}
	var err error
	a.buffers, err = wire.Append(a.buffers[:0], &n, g.cluster, keys)
	if err != nil {
		g.counters.sendErrors.Add(1)
		if !a.unfit {
			g.cfg.Log.Error("cannot build this node's beat", "err", err)
		}
		a.unfit = true
		return
	}
	a.unfit = false
	for _, l := range g.announced(n.Addr) {
		a.sendOver(l)
	}
}

// sendOver sends the datagrams over one transport. A network that is down ends nothing: the next beat tries again. It is
// logged once when it goes and once when it is back.
func (a *announcer) sendOver(l *link) {
	g := a.g
	var failed error
	l.health.sending(time.Now())
	for _, b := range a.buffers {
		if err := l.Send(b); err != nil {
			g.counters.sendErrors.Add(1)
			failed = err
			continue
		}
		g.counters.sent.Add(1)
	}
	if !errors.Is(failed, net.ErrClosed) { // else it is a link no more
		g.logOutage(l, l.health.sent(failed, time.Now()))
	}
}

// A cluster's beats must not grow into a load of their own. Everybody hears everybody: of N nodes each has N beats to read
// in an interval, so above clusterRate*interval nodes all beat more seldom. Where a datagram goes to each node by itself,
// who sends pays as much, and each copy is a system call.
const (
	clusterRate = 2000 // beats a second that a node has to read at most
	copyRate    = 256  // datagrams a second that a node sends at most
)

// fanout is what a Transport has that sends a datagram to each destination by itself.
type fanout interface {
	// Fanout returns how many datagrams one Send sends.
	Fanout() int
}

// pace returns the time between two beats of ours: the interval that was asked for, or more in a large cluster.
func (g *Gossiper) pace() time.Duration {
	nodes, copies, _ := g.audience()
	return stretched(time.Duration(g.interval.Load()), nodes, copies)
}

// Audience returns how many nodes there are, this one included, and how many datagrams one note takes to reach them: one for each
// group, and one for each destination of a transport without groups.
func (g *Gossiper) Audience() (nodes, datagrams int) {
	nodes, copies, groups := g.audience()
	return nodes, copies + groups
}

func (g *Gossiper) audience() (nodes, copies, groups int) {
	g.mu.Lock()
	nodes, links := g.table.Len()+1, g.links
	g.mu.Unlock()
	for _, l := range links {
		n := 0
		if f, ok := l.Transport.(fanout); ok {
			n = f.Fanout()
		}
		if copies += n; n == 0 { // or there is nobody yet to whom it would send copies, which does no harm
			groups++
		}
	}
	return nodes, copies, groups
}

func stretched(interval time.Duration, nodes, copies int) time.Duration {
	least := max(time.Duration(nodes)*time.Second/clusterRate, time.Duration(copies)*time.Second/copyRate)
	return min(max(interval, least), wire.MaxInterval)
}

const (
	// A beat is late if it leaves more than lateShare of the interval after it was planned. After lateBeats such beats in a row
	// people are told, and after punctualBeats in time that it is over.
	lateShare     = 0.5
	lateBeats     = 3
	punctualBeats = 10
)

// lateness is how punctual our beats are. Its methods may be called by several goroutines.
type lateness struct {
	mu       sync.Mutex
	late     int       // beats in a row
	punctual int       // beats in a row
	first    time.Time // when the first of those that are late should have left
	told     bool
	worst    time.Duration // of those since then
}

// note notes how late a beat left.
func (l *lateness) note(now time.Time, late, interval time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if late.Seconds() > lateShare*interval.Seconds() {
		if l.late == 0 && !l.told {
			l.first, l.worst = now.Add(-late), 0
		}
		l.late, l.punctual = l.late+1, 0
		l.worst = max(l.worst, late)
		l.told = l.told || l.late >= lateBeats
		return
	}
	l.late, l.punctual = 0, l.punctual+1
	l.told = l.told && l.punctual < punctualBeats
}

func (l *lateness) finding() (Finding, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.told {
		return Finding{}, false
	}
	problem := fmt.Sprintf("this host is short of CPU and sends beats up to %v late, more than half "+
		"an interval, so peers may consider it silent", l.worst.Round(time.Millisecond))
	return newFinding(FindingLate, problem, "reduce the load on this host, or raise the agent's "+
		"priority (LimitNICE=-15 or CPUWeight= in its systemd unit)", l.first), true
}
