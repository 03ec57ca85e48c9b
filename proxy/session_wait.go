package proxy

import (
	"cmp"
	"context"
	"errors"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/waitqueue"
)

// A page whose session is on a member that is away waits for that member, the owner. A stand-in
// would take the session for good, so it gets the page only once the absence has outlasted the
// wait. A page that cannot wait fails instead. If no other member could serve it, hold decides.

// errOwnerIsAway means that the request should wait. It does not reach the client.
var errOwnerIsAway = errors.New("the member with the session is away")

const (
	// heldForSession is the value of Outcome.Hold after such a wait.
	heldForSession = "session"
	// ownerLossPause precedes the repeat of a request that the owner has received and lost. It lets
	// the health check notice a restart.
	ownerLossPause = time.Second
	// maxOwnerWait ends the wait of a request whose owner keeps leaving, or whose queue stands still.
	maxOwnerWait = 2 * node.PlannedWait
)

// ownerWait is the state of a request's wait for the owner of its session.
type ownerWait struct {
	key     string // of the owner
	waited  time.Duration
	wasLost bool // the owner has lost the request once
}

// checkStandIn returns nil if the request may go to the stand-in d, errOwnerIsAway if it should
// wait, and otherwise last, which is the error of its last attempt.
//
//go:noinline
func (x *exchange) checkStandIn(d *decision, last error) error {
	w := &x.waiting.owner
	mayCrashIt := w.wasLost && x.unreached.hasLoss()
	isAway := last == nil || (suggestsRestart(last) && !mayCrashIt)
	w.key = "unknown"
	if d.owner != nil {
		w.key = d.owner.Key
	}
	if d.owner != nil && isAway {
		d.owner.Live.NoteAbsence(x.now)
	}
	switch {
	case d.farm.HasNoStandIn: // d is a last resort, which may be the first to return
		return cmp.Or[error](unavailableOr(x, last), failure.New(failure.NoMember, errOwnerIsAway))
	case d.farm.WaitFor(d.owner, x.now) <= 0:
		if d.cookie.HidesAny() {
			x.h.recordDispatchProblem(&sessionEnded, d.farm.Name, x.outcome.Route)
		} else if d.owner != nil {
			x.h.recordDispatchProblem(&sessionMoved, d.farm.Name, x.outcome.Route)
		}
		return nil
	case isAway:
		return errOwnerIsAway
	case last == errRetryStatus && !w.wasLost: // retry_on repeats it at the owner
		x.unreached.closed++
		return errOwnerIsAway
	}
	return last
}

// awaitOwner repeats the request whenever its queue releases it, until a member responds.
//
//go:noinline
func (x *exchange) awaitOwner() error {
	w, uncounted := &x.waiting.owner, 0
	defer func() { x.outcome.Attempts += uncounted }()
	ticket := x.h.dispatchers.Queues.Join(waitqueue.Key{Farm: x.outcome.Farm, Member: w.key}, x.outcome.Start, x.waitingSize())
	if ticket == nil {
		return failure.New(failure.NoMember, errOwnerIsAway)
	}
	defer ticket.Leave()
	for {
		var backoff waitqueue.Backoff
		if x.unreached.hasLoss() {
			w.wasLost, backoff = true, waitqueue.Backoff{Since: x.now, Until: time.Now().Add(ownerLossPause)}
		}
		uncounted += x.forgetAttempts()
		began, isReleased := x.now, false
		err := x.wait(func(ctx context.Context) { isReleased = ticket.Wait(ctx, maxOwnerWait-w.waited, backoff) })
		w.waited += x.now.Sub(began)
		x.outcome.Held, x.outcome.Hold = x.outcome.Held+x.now.Sub(began), heldForSession
		if err != nil || !isReleased {
			if w.waited >= hang.MinWait {
				x.h.recordDispatchProblem(&sessionGaveUp, x.outcome.Farm, x.outcome.Route)
			}
			return cmp.Or[error](err, failure.New(failure.NoMember, errOwnerIsAway))
		}
		if err := x.tryEachMember(); err != errOwnerIsAway {
			return err
		}
	}
}
