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

// afterOthers lets those go on first who are ready. Called before a response is sent, it makes all read who have something to
// read, and then all send, as an event loop does: so those at the other ends find several messages when they wake, and need not
// be woken for each. Requests leave in batches for the same reason (package socket).
//
// Streams of HTTP/2 are started together and flush together as it is: each further turn would only find them cold again.
func (x *exchange) afterOthers() {
	if !x.together {
		runtime.Gosched()
	}
}

// waits is how an exchange waits for its member: with time-outs, and such that it can be woken by those who find out
// meanwhile that waiting is in vain.
type waits struct {
	unwatch   func() // ends the watch of the client; nil: there is none
	mayRing   bool   // somebody else may ring the alarm
	gone      atomic.Bool
	clientEOF atomic.Bool // the client may only have half-closed, and still be reading

	total  time.Time // when all must be over; zero: no limit
	since  time.Time // from when the time-out of the present phase counts
	limit  time.Duration
	lookAt time.Time // when to look around next, at the latest; zero: there is nothing to look for
	woke   time.Time // when this host went on after it stood still; zero: it did not

	alarm alarm
}

// alarm wakes an exchange that waits.
type alarm struct {
	mu     sync.Mutex
	rung   bool
	nc     net.Conn           // on which is waited; nil: on none
	cancel context.CancelFunc // of what is waited for otherwise; nil: nothing
}

func (a *alarm) ring() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.rung = true
	if a.nc != nil {
		_ = a.nc.SetReadDeadline(socket.LongAgo)
	}
	if a.cancel != nil {
		a.cancel()
	}
}

// expect says what ring is to wake from now on.
func (a *alarm) expect(nc net.Conn, cancel context.CancelFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nc, a.cancel, a.rung = nc, cancel, false
}

func (w *waits) begin(now time.Time, total time.Duration) {
	if total > 0 {
		w.total = now.Add(total)
	}
}

// from starts a phase: what is waited for must come within limit from now on.
func (w *waits) from(now time.Time, limit time.Duration) {
	w.since, w.limit = now, limit
}

// lookBy has the exchange look around at that time, or before.
func (w *waits) lookBy(t time.Time) {
	if w.lookAt.IsZero() || t.Before(w.lookAt) {
		w.lookAt = t
	}
}

// until returns when waiting ends: a time-out, or a look around that is due before.
func (w *waits) until() time.Time {
	t := w.deadline()
	if !w.lookAt.IsZero() && (t.IsZero() || w.lookAt.Before(t)) {
		return w.lookAt
	}
	return t
}

// deadline returns when waiting is in vain; zero: never.
func (w *waits) deadline() time.Time {
	t := w.total
	if w.limit > 0 {
		if l := w.since.Add(w.limit); t.IsZero() || l.Before(t) {
			t = l
		}
	}
	return t
}

func (w *waits) end() {
	if w.unwatch != nil {
		w.unwatch()
		w.unwatch = nil
	}
}

// arm sets the deadline of the next read, unless the alarm was rung already: then it returns false.
//
//go:noinline
func (x *exchange) arm(m *pool.Conn, now time.Time) bool {
	if !x.wait.mayRing {
		m.ReadBy(now, x.wait.until())
		return true
	}
	x.wait.alarm.mu.Lock()
	defer x.wait.alarm.mu.Unlock()
	if x.wait.alarm.rung {
		x.wait.alarm.rung = false
		return false
	}
	x.wait.alarm.nc = m.Conn()
	m.ReadBy(now, x.wait.until())
	return true
}

// more reads more from the member, into its buffer.
func (x *exchange) more(m *pool.Conn, now time.Time) error {
	for {
		armed := x.arm(m, now)
		if armed {
			err := m.Fill()
			if !socket.TimedOut(err) {
				return m.Cause(err)
			}
		}
		var err error
		if now, err = x.lookAround(m); err != nil {
			return err
		}
	}
}

// goOn waits on if the error is a time-out, and nothing speaks against it.
func (x *exchange) goOn(m *pool.Conn, err error) error {
	if !socket.TimedOut(err) {
		return m.Cause(err)
	}
	now, err := x.lookAround(m)
	if err != nil {
		return err
	}
	return x.more(m, now)
}

// lookAround finds out why waiting ended, and whether to go on.
func (x *exchange) lookAround(m *pool.Conn) (now time.Time, err error) {
	if x.wait.mayRing {
		x.wait.alarm.mu.Lock()
		x.wait.alarm.rung = false
		m.ForgetDeadline()
		x.wait.alarm.mu.Unlock()
	} else {
		m.ForgetDeadline()
	}
	now = x.tick()
	if x.wait.gone.Load() {
		// While the response flows, a failing write will show whether the client is really gone.
		flowsUntil := x.wait.since.Add(halfClosed)
		if x.status == 0 || !x.wait.clientEOF.Load() || !now.Before(flowsUntil) {
			return now, failure.New(failure.ClientGone, nil)
		}
		x.wait.lookAt = flowsUntil
	}
	if x.at.waiting && x.hedge.won() {
		return now, errOvertaken
	}
	if err := x.body.look(now); err != nil {
		return now, err
	}
	if !x.wait.lookAt.IsZero() && !now.Before(x.wait.lookAt) {
		late := now.Sub(x.wait.lookAt) > stoodStill
		if err := x.lookForSilence(now); err != nil {
			return now, err
		}
		x.at.checkActivity(now)
		x.checkOverdue(now, late)
	}
	if t := x.wait.deadline(); !t.IsZero() && !now.Before(t) {
		if t.Equal(x.wait.total) {
			return now, failure.New(failure.TotalTimeout, os.ErrDeadlineExceeded)
		}
		if now.Sub(t) > stoodStill && m.Look() == socket.SeenData {
			x.wait.from(now, stoodStill) // it came in time, for all we know
			return now, nil
		}
		return now, os.ErrDeadlineExceeded
	}
	return now, nil
}

// stoodStill is by how much we are late if this host stood still: it was suspended, moved to another machine, or had far too much
// to do. What came meanwhile, answers and beats, was not read yet, so that nobody is to be judged at that moment.
const stoodStill = 500 * time.Millisecond

// lookForSilence watches the client from now on, and gives up a node that has gone silent.
func (x *exchange) lookForSilence(now time.Time) error {
	late := now.Sub(x.wait.lookAt) > stoodStill
	x.wait.lookAt = time.Time{}
	x.at.m.LookOut()
	if !x.body.streaming() {
		x.watchClient()
	} else {
		x.wait.lookAt = now.Add(hedging.FirstCheckDelay)
	}
	if m := x.at.member; x.at.toAgent && x.at.waiting {
		if late {
			x.wait.woke, x.wait.lookAt = now, now.Add(hedging.FirstCheckDelay)
			return nil
		}
		n := x.h.cfg.Node(m.Node.ID)
		// Only silence counts that we were there to hear: nobody knows how long it takes to catch up.
		if n == nil || min(n.Age(now), now.Sub(x.wait.woke)) > n.Beats(x.silentBeats()) {
			return failure.New(failure.MemberUnreachable, nil)
		}
		x.wait.lookAt = now.Add(n.Interval)
	}
	return nil
}

// silentBeats is how many beats a node must have missed for an answer of it not to be waited for any longer. Where some get lost
// by chance, three in a row do now and then. Who can be handed to another member takes no harm from that; the others are given
// up when chains drop the node, too.
func (x *exchange) silentBeats() float64 {
	if x.mayRepeat() {
		return 3
	}
	return 6
}

// watchClient notes if the client goes away, from now on.
func (x *exchange) watchClient() {
	if x.wait.unwatch != nil {
		return
	}
	x.wait.mayRing = true
	x.wait.unwatch = x.f.watch(func() {
		x.wait.gone.Store(true)
		x.wait.alarm.ring()
	})
}

// stopWatching ends that. What the client may have sent meanwhile is kept by its front.
func (x *exchange) stopWatching() { x.wait.end() }
