package proxy

import (
	"context"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
)

// yieldForBatching lets those go on first who are ready. Called before a response is sent, it makes all read who have something to
// read, and then all send, as an event loop does: so those at the other ends find several messages when they wake, and need not
// be woken for each. Requests leave in batches for the same reason (package socket).
//
// Streams of HTTP/2 are started together and flush together as it is: each further turn would only find them cold again.
func (x *exchange) yieldForBatching() {
	if !x.isHTTP2 {
		runtime.Gosched()
	}
}

// timeoutState is how an exchange waits for its member: with time-outs, and such that it can be woken by those who find out
// meanwhile that waiting is in vain.
type timeoutState struct {
	unwatch    func() // ends the watch of the client; nil: there is none
	wakeable   bool   // somebody else may ring the alarm
	clientGone atomic.Bool
	clientEOF  atomic.Bool // the client may only have half-closed, and still be reading

	totalDeadline time.Time // when all must be over; zero: no limit
	phaseStart    time.Time // from when the time-out of the present phase counts
	phaseTimeout  time.Duration
	nextCheck     time.Time // when to look around next, at the latest; zero: there is nothing to look for
	resumedAt     time.Time // when this host went on after it stood still; zero: it did not

	waker waker
}

// waker wakes an exchange that waits.
type waker struct {
	mu     sync.Mutex
	woken  bool
	nc     net.Conn           // on which is waited; nil: on none
	cancel context.CancelFunc // of what is waited for otherwise; nil: nothing
}

func (a *waker) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.woken = true
	if a.nc != nil {
		_ = a.nc.SetReadDeadline(socket.LongAgo)
	}
	if a.cancel != nil {
		a.cancel()
	}
}

// setTarget says what ring is to wake from now on.
func (a *waker) setTarget(nc net.Conn, cancel context.CancelFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nc, a.cancel, a.woken = nc, cancel, false
}

func (w *timeoutState) begin(now time.Time, total time.Duration) {
	if total > 0 {
		w.totalDeadline = now.Add(total)
	}
}

// startPhase starts a phase: what is waited for must come within limit from now on.
func (w *timeoutState) startPhase(now time.Time, limit time.Duration) {
	w.phaseStart, w.phaseTimeout = now, limit
}

// scheduleCheck has the exchange look around at that time, or before.
func (w *timeoutState) scheduleCheck(t time.Time) {
	if w.nextCheck.IsZero() || t.Before(w.nextCheck) {
		w.nextCheck = t
	}
}

// nextWakeup returns when waiting ends: a time-out, or a look around that is due before.
func (w *timeoutState) nextWakeup() time.Time {
	t := w.deadline()
	if !w.nextCheck.IsZero() && (t.IsZero() || w.nextCheck.Before(t)) {
		return w.nextCheck
	}
	return t
}

// deadline returns when waiting is in vain; zero: never.
func (w *timeoutState) deadline() time.Time {
	t := w.totalDeadline
	if w.phaseTimeout > 0 {
		if l := w.phaseStart.Add(w.phaseTimeout); t.IsZero() || l.Before(t) {
			t = l
		}
	}
	return t
}

func (w *timeoutState) stopWatch() {
	if w.unwatch != nil {
		w.unwatch()
		w.unwatch = nil
	}
}

// armReadDeadline sets the deadline of the next read, unless the alarm was rung already: then it returns false.
//
//go:noinline
func (x *exchange) armReadDeadline(m *pool.Conn, now time.Time) bool {
	if !x.timeouts.wakeable {
		m.ReadBy(now, x.timeouts.nextWakeup())
		return true
	}
	x.timeouts.waker.mu.Lock()
	defer x.timeouts.waker.mu.Unlock()
	if x.timeouts.waker.woken {
		x.timeouts.waker.woken = false
		return false
	}
	x.timeouts.waker.nc = m.Conn()
	m.ReadBy(now, x.timeouts.nextWakeup())
	return true
}

// readMember reads more from the member, into its buffer.
func (x *exchange) readMember(m *pool.Conn, now time.Time) error {
	for {
		armed := x.armReadDeadline(m, now)
		if armed {
			err := m.Fill()
			if !socket.TimedOut(err) {
				return m.Cause(err)
			}
		}
		var err error
		if now, err = x.handleWakeup(m); err != nil {
			return err
		}
	}
}

// resumeAfterTimeout waits on if the error is a time-out, and nothing speaks against it.
func (x *exchange) resumeAfterTimeout(m *pool.Conn, err error) error {
	if !socket.TimedOut(err) {
		return m.Cause(err)
	}
	now, err := x.handleWakeup(m)
	if err != nil {
		return err
	}
	return x.readMember(m, now)
}

// handleWakeup finds out why waiting ended, and whether to go on.
func (x *exchange) handleWakeup(m *pool.Conn) (now time.Time, err error) {
	if x.timeouts.wakeable {
		x.timeouts.waker.mu.Lock()
		x.timeouts.waker.woken = false
		m.ForgetDeadline()
		x.timeouts.waker.mu.Unlock()
	} else {
		m.ForgetDeadline()
	}
	now = x.updateNow()
	if x.timeouts.clientGone.Load() {
		// While the response flows, a failing write will show whether the client is really gone.
		flowsUntil := x.timeouts.phaseStart.Add(halfCloseGrace)
		if x.status == 0 || !x.timeouts.clientEOF.Load() || !now.Before(flowsUntil) {
			return now, failure.New(failure.ClientGone, nil)
		}
		x.timeouts.nextCheck = flowsUntil
	}
	if x.at.awaitingHeaders && x.hedge.won() {
		return now, errHedgeWon
	}
	if err := x.body.pollPump(now); err != nil {
		return now, err
	}
	if !x.timeouts.nextCheck.IsZero() && !now.Before(x.timeouts.nextCheck) {
		stalled := now.Sub(x.timeouts.nextCheck) > stallThreshold
		if err := x.checkPeersAlive(now); err != nil {
			return now, err
		}
		x.at.checkActivity(now)
		x.checkOverdue(now, stalled)
	}
	if t := x.timeouts.deadline(); !t.IsZero() && !now.Before(t) {
		if t.Equal(x.timeouts.totalDeadline) {
			return now, failure.New(failure.TotalTimeout, os.ErrDeadlineExceeded)
		}
		if now.Sub(t) > stallThreshold && m.Look() == socket.SeenData {
			x.timeouts.startPhase(now, stallThreshold) // it came in time, for all we know
			return now, nil
		}
		return now, os.ErrDeadlineExceeded
	}
	return now, nil
}

// stallThreshold is by how much we are late if this host stood still: it was suspended, moved to another machine, or had far too much
// to do. What came meanwhile, answers and beats, was not read yet, so that nobody is to be judged at that moment.
const stallThreshold = 500 * time.Millisecond

// checkPeersAlive watches the client from now on, and gives up a node that has gone silent.
func (x *exchange) checkPeersAlive(now time.Time) error {
	stalled := now.Sub(x.timeouts.nextCheck) > stallThreshold
	x.timeouts.nextCheck = time.Time{}
	x.at.conn.LookOut()
	if !x.body.isStreaming() {
		x.watchClient()
	} else {
		x.timeouts.nextCheck = now.Add(hedging.FirstCheckDelay)
	}
	if m := x.at.member; x.at.toAgent && x.at.awaitingHeaders {
		if stalled {
			x.timeouts.resumedAt, x.timeouts.nextCheck = now, now.Add(hedging.FirstCheckDelay)
			return nil
		}
		n := x.h.cfg.Node(m.Node.ID)
		// Only silence counts that we were there to hear: nobody knows how long it takes to catch up.
		if n == nil || min(n.Age(now), now.Sub(x.timeouts.resumedAt)) > n.Beats(x.maxMissedBeats()) {
			return failure.New(failure.MemberUnreachable, nil)
		}
		x.timeouts.nextCheck = now.Add(n.Interval)
	}
	return nil
}

// maxMissedBeats is how many beats a node must have missed for an answer of it not to be waited for any longer. Where some get lost
// by chance, three in a row do now and then. Who can be handed to another member takes no harm from that; the others are given
// up when chains drop the node, too.
func (x *exchange) maxMissedBeats() float64 {
	if x.canResend() {
		return 3
	}
	return 6
}

// watchClient notes if the client goes away, from now on.
func (x *exchange) watchClient() {
	if x.timeouts.unwatch != nil {
		return
	}
	x.timeouts.wakeable = true
	x.timeouts.unwatch = x.downstream.watchDisconnect(func() {
		x.timeouts.clientGone.Store(true)
		x.timeouts.waker.wake()
	})
}

// stopWatching ends that. What the client may have sent meanwhile is kept by its front.
func (x *exchange) stopWatching() { x.timeouts.stopWatch() }
