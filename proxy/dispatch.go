package proxy

import (
	"cmp"
	"context"
	"sync"
	"time"

	"backhand/gossip/pagekey"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/upstream/hop"
)

// upstream runs the dispatch phase of a request, and implements filter.Upstream. The methods for
// waiting are in this file, and those for repeating in dispatch_repeat.go.
type upstream struct {
	x        *exchange
	dispatch filter.Dispatch

	// The attempts of earlier calls of Send that reached a server, but do not count toward
	// Settings.Tries.
	attempts int

	firstLoss time.Time // see recordLoss

	next     decision        // the result of Choose
	first    *storedResponse // nil until Repeat
	isSticky bool            // see Responder
}

var upstreamPool = sync.Pool{New: func() any { return new(upstream) }}

// forwardWithDispatchers is exchange.forward, after the prefetch, if a filter.Dispatcher applies.
func forwardWithDispatchers(x *exchange) {
	u := upstreamPool.Get().(*upstream)
	d := &u.dispatch
	u.x = x
	d.Upstream = u
	d.Shared = &x.h.dispatchers
	err := u.run()
	o, first := &x.outcome, u.first
	o.Attempts += u.attempts
	o.Held = d.Held + x.waiting.owner.waited
	o.Hold = cmp.Or(d.Hold, o.Hold)
	o.Retry404 = d.Retry404
	x.h.recordDispatch(d)
	*u = upstream{}
	upstreamPool.Put(u)
	switch {
	case err != nil:
		x.body.spooled.Close() // before the lingering close
		x.fail(err)
	case first != nil && first.isCurrent:
		first.relay(x)
	default:
		x.relay()
	}
}

// run runs the dispatchers, and starts over if one of them has noticed a reload.
func (u *upstream) run() error {
	x, d := u.x, &u.dispatch
	for {
		d.Route, d.Farm = x.outcome.Route, x.outcome.Farm
		if err := d.Run(x.rules); err != filter.ErrReroute {
			return err
		}
		if err := u.reroute(); err != nil {
			return err
		}
	}
}

// reroute routes and admits the request again. The access rules must run again too, because the
// new route may lead to another farm or path.
func (u *upstream) reroute() error {
	x := u.x
	x.headerEditor.Restore(&x.req)
	x.rules.Release()
	x.h.memory.Replies.Release(x.replyMemory)
	x.rules = nil
	x.route = nil
	x.routingCookies = nil
	x.replyMemory = 0
	x.outcome.Page = pagekey.Key{}
	x.hostOverride = ""
	x.rewrittenPath = nil
	x.rewrittenQuery = nil
	x.routeLimits = hop.RouteLimits{}
	x.buffersRequest = false
	x.streamsRequest = false
	x.buffersResponse = false
	x.outcome.Route = ""
	x.outcome.Farm = ""
	x.isRerouted = true
	x.site = x.h.site.Load()
	x.listener = x.site.listener(x.connInfo.listener)
	err := x.dispatch()
	x.site = x.site.routed
	if limit := x.maxBody(); err == nil && limit > 0 && max(x.req.Length, x.body.bytesRead) > limit {
		return failure.New(failure.BodyTooLarge, nil)
	}
	if x.isLocal { // the status page has moved to this path, but the body may have been read
		x.isLocal = false
		return failure.New(failure.NoRoute, err)
	}
	return err
}

func (u *upstream) Send() error {
	x, d := u.x, &u.dispatch
	x.waiting.canWait = d.CanWait && (x.copier == nil || !x.copier.fetch.IsAwaited())
	x.waiting.hasWaited = !d.HeldSince.IsZero()
	x.outcome.Held = d.Held + x.waiting.owner.waited
	x.waiting.isSuspect = x.waiting.wasLost && d.Queues.HasServedSince(d.Farm, d.Backoff.Since)
	err := x.tryMembers()
	x.waiting.canWait = false
	switch o := &x.outcome; {
	case err == filter.ErrUnavailable:
		if x.unreached.hasLoss() {
			u.recordLoss()
		}
		u.attempts += x.forgetAttempts()
	case err == nil && x.res.Status < 500 && o.Empty == "" && o.Forward == "":
		d.Queues.RecordServed(d.Farm, x.at.start)
	}
	return err
}

// forgetAttempts lets a request that waits use all members again. It returns the attempts that have
// reached a server, but no longer count toward Settings.Tries. Failed dials and refusals are not reported
// at all, because a waiting request probes the farm ten times per second.
func (x *exchange) forgetAttempts() (uncounted int) {
	o := &x.outcome
	used := min(countKeptTries(x), x.site.Tries-1) // the farm may have grown since unavailableOr
	uncounted = o.Attempts - x.unreached.failedDials - used
	o.Attempts, o.Refusals = used, 0
	o.Member = nil
	o.Self = false
	o.Empty = ""
	o.Forward = ""
	x.tried = nil
	x.triedOrigins = nil
	x.busyMembers = nil
	x.unreached = unreachedMembers{}
	x.chosen, x.memberCrashed = decision{}, false
	x.releaseRetryBudget()
	return uncounted
}

func (u *upstream) Now() time.Time   { return u.x.updateNow() }
func (u *upstream) IsReloaded() bool { return u.x.site != u.x.h.site.Load().routed }

// waitingRequestSize estimates the stacks, buffers and state of a request without headers and body.
const waitingRequestSize = 16 << 10

func (u *upstream) Size() int64                           { return u.x.waitingSize() }
func (u *upstream) Wait(wait func(context.Context)) error { return u.x.wait(wait) }

// waitingSize estimates the bytes that the request occupies while it waits.
func (x *exchange) waitingSize() int64 {
	size := waitingRequestSize + len(x.req.Target)
	if b := x.body.buf; b != nil {
		size += b.Len() + len(b.Space())
	}
	for i := range x.req.Fields {
		size += len(x.req.Fields[i].Name) + len(x.req.Fields[i].Value)
	}
	return int64(size)
}

// wait implements filter.Upstream.Wait.
func (x *exchange) wait(wait func(context.Context)) error {
	t := &x.timeouts
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if !t.totalDeadline.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, t.totalDeadline)
		defer cancel()
	}
	if x.visit != nil {
		x.announceHold()
	}
	t.waker.setTarget(nil, cancel)
	defer t.waker.setTarget(nil, nil)
	x.markOpen(PartyQueue)
	x.watchClient()
	if !t.clientGone.Load() {
		wait(ctx)
	}
	x.stopWatching()
	// Each wait restarts the watch, and with it the grace period of a half-closed client.
	now := x.updateNow()
	switch {
	case t.clientGone.Load(), t.clientEOF.Load() && now.Sub(x.outcome.Start) >= halfCloseGrace:
		return failure.New(failure.ClientGone, nil)
	case x.totalTimeoutPassed(now):
		return failure.New(failure.TotalTimeout, filter.ErrUnavailable)
	}
	return nil
}
