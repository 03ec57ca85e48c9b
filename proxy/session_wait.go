package proxy

import (
	"context"
	"errors"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/routing/waitqueue"
)

// A request whose session is on a member that is away waits for that member, the owner, before it
// goes to a stand-in. The wait is counted from the beginning of the absence, so later requests do not
// wait at all. If no other member could serve the request, hold decides instead.

// errOwnerIsAway means that the request should wait. It does not reach the client.
var errOwnerIsAway = errors.New("the member with the session is away")

const (
	// heldForSession is the value of Outcome.Hold after such a wait.
	heldForSession = "session"
	// ownerLossPause precedes the repeat of a request that the owner has received and lost. It lets
	// the health check notice a restart.
	ownerLossPause = time.Second
)

// ownerWait is the state of a request's wait for the owner of its session.
type ownerWait struct {
	key     string // of the owner
	until   time.Time
	waited  time.Duration
	wasLost bool // the owner has lost the request once
	isOver  bool
}

// shouldAwaitOwner reports whether the request waits. last is the error of its last attempt, or nil.
//
//go:noinline
func (x *exchange) shouldAwaitOwner(owner *node.Member, last error) bool {
	w := &x.waiting.owner
	mayCrashIt := w.wasLost && x.unreached.hasLoss()
	w.isOver = w.isOver || mayCrashIt || (last != nil && !suggestsRestart(last)) ||
		!owner.MayReturnSoon(x.h.cfg.Snapshot().Clock(x.now))
	if w.isOver {
		return false
	}
	if w.until.IsZero() {
		w.key, w.until = owner.Key, owner.Live.NoteAbsence(x.now).Add(node.SessionWait)
		if total := x.timeouts.totalDeadline; !total.IsZero() { // the stand-in needs time too
			w.until = x.now.Add(min(w.until.Sub(x.now), total.Sub(x.now)/2))
		}
	}
	w.isOver = !x.now.Before(w.until)
	return !w.isOver
}

// awaitOwner repeats the request whenever its queue releases it, until a member responds or the wait
// is over.
//
//go:noinline
func (x *exchange) awaitOwner() error {
	w, uncounted := &x.waiting.owner, 0
	defer func() { x.outcome.Attempts += uncounted }()
	ticket := x.h.dispatchers.Queues.Join(waitqueue.Key{Farm: x.outcome.Farm, Member: w.key}, x.outcome.Start, x.waitingSize())
	if ticket != nil {
		defer ticket.Leave()
	}
	for {
		var backoff waitqueue.Backoff
		if x.unreached.hasLoss() {
			w.wasLost, backoff = true, waitqueue.Backoff{Since: x.now, Until: time.Now().Add(ownerLossPause)}
		}
		uncounted += x.forgetAttempts()
		w.isOver = true
		if ticket != nil {
			began := x.now
			err := x.wait(func(ctx context.Context) { w.isOver = !ticket.Wait(ctx, w.until.Sub(began), backoff) })
			w.waited += x.now.Sub(began)
			x.outcome.Held, x.outcome.Hold = x.outcome.Held+x.now.Sub(began), heldForSession
			if err != nil {
				return err
			}
		}
		if err := x.tryEachMember(); err != errOwnerIsAway {
			return err
		}
	}
}
