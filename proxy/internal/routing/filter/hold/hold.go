// Package hold has the filter for hold, which keeps requests waiting while their farm has no usable
// member.
package hold

import (
	"context"
	"slices"
	"time"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/waitqueue"
)

// The values of Dispatch.Hold.
const (
	Released = "released" // the farm had a usable member in time
	Expired  = "expired"  // the time ran out, or the agent is shutting down
	Full     = "full"     // too many requests were waiting
	Canceled = "canceled" // the client disconnected, or the total timeout passed
)

// Timeout is the longest wait. A negative value overrides the setting of a broader route.
type Timeout time.Duration

// restartTimeout is about as long as clients and proxies wait for a response.
const restartTimeout = Timeout(time.Minute)

var defaultRule = &filter.Rule{Filter: restartTimeout, Setting: "hold", From: "proxy"}

// ApplyDefault lets an admitted request wait for a restart, unless its route sets hold. It reports
// whether it does.
func ApplyDefault(r *filter.Request) bool {
	if filter.Find[Timeout](r) != 0 {
		return false
	}
	isDispatcher := func(rule *filter.Rule) bool {
		_, ok := rule.Filter.(filter.Dispatcher)
		return ok
	}
	i := slices.IndexFunc(r.Rules, isDispatcher) // so that a request that has waited can be repeated too
	if i < 0 {
		i = len(r.Rules)
	}
	r.Rules, r.HasDispatcher = slices.Insert(r.Rules, i, defaultRule), true
	return true
}

func (t Timeout) Explain(e *filter.Explanation) {
	if e.Forwarded {
		e.Add(max(time.Duration(t), 0).String())
	}
}

func (t Timeout) Admit(r *filter.Request) error {
	r.HasDispatcher = r.HasDispatcher || t > 0
	return nil
}

func (t Timeout) Dispatch(r *filter.Request, d *filter.Dispatch) error {
	d.CanWait = t > 0
	if err := d.Next(); err != filter.ErrUnavailable {
		return err
	}
	if err := t.retry(r, d); err != filter.ErrUnavailable {
		return err
	}
	d.CanWait = false // the last attempt ends in a fallback or an error, as without this rule
	return d.Next()
}

// retry sends the request whenever its queue releases it. The request itself is the probe, because
// health checks notice neither a short outage nor its end in time.
func (t Timeout) retry(r *filter.Request, d *filter.Dispatch) error {
	ticket := d.Queues.Join(waitqueue.Key{Route: d.Route, Farm: d.Farm}, r.Time, d.Size())
	if ticket == nil {
		d.Hold = Full
		return filter.ErrUnavailable
	}
	defer ticket.Leave()
	if d.HeldSince.IsZero() {
		d.HeldSince = d.Now()
	}
	deadline := d.HeldSince.Add(time.Duration(t))
	for {
		isReleased := false
		err := d.Wait(func(ctx context.Context) { isReleased = ticket.Wait(ctx, deadline.Sub(d.Now()), d.Backoff) })
		d.Held, d.Hold = d.Now().Sub(d.HeldSince), Released
		switch {
		case err != nil:
			d.Hold = Canceled
			return err
		case d.IsReloaded():
			return filter.ErrReroute
		case !isReleased:
			d.Hold = Expired
			return filter.ErrUnavailable
		}
		if err := d.Next(); err != filter.ErrUnavailable {
			return err
		}
	}
}
