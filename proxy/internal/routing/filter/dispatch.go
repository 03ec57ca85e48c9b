package filter

import (
	"context"
	"errors"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/routing/rate"
	"backhand/proxy/internal/routing/waitqueue"
)

// Dispatcher is a filter that controls when and how often a request is sent. Its Admit method must
// set r.HasDispatcher, so that other requests skip this phase.
type Dispatcher interface {
	Admitter
	// Dispatch calls d.Next, which runs the later dispatchers and then balances and sends the
	// request, any number of times. It returns nil if there is a response for the client.
	Dispatch(r *Request, d *Dispatch) error
}

// StatusExcuser is a Dispatcher under which a 404 may say nothing about a member's health.
type StatusExcuser interface {
	// Excuses404 runs for each attempt, concurrently in a hedge, so it must not change r.
	Excuses404(r *Request, farm *node.Farm) bool
}

// Errors of the dispatch phase. Neither reaches the client.
var (
	// ErrUnavailable means that the farm has no usable member, and that the request may be sent
	// again. Next returns it only if Dispatch.CanWait is set.
	ErrUnavailable = errors.New("the farm has no usable member")
	// ErrReroute makes the proxy route, admit and dispatch the request again, with the current
	// configuration.
	ErrReroute = errors.New("the configuration has been reloaded")
)

// Dispatch is the state of a request's dispatch phase. It is pooled, and survives ErrReroute.
type Dispatch struct {
	Upstream
	*Shared
	Route, Farm string // as routed, before any fallback

	// CanWait makes Next return ErrUnavailable instead of using a fallback or failing.
	CanWait bool
	// Backoff is set by Next, for the wait after ErrUnavailable.
	Backoff waitqueue.Backoff

	// For logs and metrics:
	HeldSince time.Time     // zero if the request has not waited
	Held      time.Duration // from HeldSince to the end of the last wait
	Hold      string        // see proxy.Outcome
	Retry404  string        // likewise

	request  *Request
	nextRule int
}

// Shared is the state of the dispatchers that survives reloads.
type Shared struct {
	Queues                    *waitqueue.Set
	ClientRepeats, AllRepeats *rate.Limiter
}

// Upstream is the proxy's side of the dispatch phase.
type Upstream interface {
	// Send balances the request and sends it, with the usual retries. Dispatchers use Next instead.
	Send() error
	// Now returns the current time.
	Now() time.Time

	// Wait calls wait with a context that ends if the client disconnects or the total timeout
	// passes, and returns the *failure.Error for those cases.
	Wait(wait func(context.Context)) error
	// Size estimates the bytes that the request occupies while it waits.
	Size() int64
	// IsReloaded reports whether the configuration has changed since the request was routed.
	IsReloaded() bool

	// The methods below may be used only after Next has returned nil.

	// Status returns the status of the current response.
	Status() int
	// IsHTML reports whether the current response has the type text/html.
	IsHTML() bool
	// Responder returns the member that sent the first response, and its farm. Both are nil if the
	// request may not go to another member. isSticky reports that the member holds its session.
	Responder() (m *node.Member, farm *node.Farm, isSticky bool)
	// Choose runs the chain on the members of the farm that accept allows, and last on the draining
	// ones. It follows no fallback, and returns nil if there is no member.
	Choose(farm *node.Farm, accept func(*node.Member) bool) *node.Member
	// Repeat sends the request once to the member from Choose, and makes its response the current
	// one. The first response is stored. If that came from a sticky session, the new one sets no
	// cookies.
	Repeat() error
	// Revert makes the first response the current one again.
	Revert()
}

// Run runs the dispatchers of r, which may be nil, and sends the request.
func (d *Dispatch) Run(r *Request) error {
	d.request = r
	d.nextRule = 0
	d.CanWait = false
	return d.Next()
}

// Next runs the dispatchers after the calling one, and sends the request.
func (d *Dispatch) Next() error {
	r, from := d.request, d.nextRule
	for i := from; r != nil && i < len(r.Rules); i++ {
		if f, ok := r.Rules[i].Filter.(Dispatcher); ok {
			d.nextRule = i + 1
			err := f.Dispatch(r, d)
			d.nextRule = from
			return err
		}
	}
	return d.Send()
}

// Excuses404 reports whether a 404 from a member of the farm must not count against that member.
func (r *Request) Excuses404(farm *node.Farm) bool {
	for _, rule := range r.Rules {
		if f, ok := rule.Filter.(StatusExcuser); ok && f.Excuses404(r, farm) {
			return true
		}
	}
	return false
}
