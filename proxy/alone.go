package proxy

import (
	"errors"

	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/pool"
)

// waitsOn reports whether a connection that was not there in time is to be waited for all the same: nobody else can be asked,
// and what got lost on the way is sent again.
func (at *attempt) waitsOn(err error) bool {
	d, ok := errors.AsType[*pool.DialError](err)
	return ok && d.Timeout() && !at.x.wait.gone.Load() && at.x.site.Connect < pool.PatientDial && at.x.alone()
}

// alone reports whether there is nobody to be asked in place of the member that was chosen. It decides as next would, and
// leaves no trace.
func (x *exchange) alone() bool {
	if x.hop != nil || x.route == nil {
		return true
	}
	before := x.missed
	defer func() { x.missed = before }()
	x.tick()
	x.miss(failure.ConnectTimeout)
	switch {
	case x.askedEnough():
		return true
	case len(x.bounces) > 0: // they only had much to do, and take it if we insist
		return false
	}
	other := x.otherwise()
	return other.nobody() || x.missedEnough(&other)
}

// otherwise returns who would be asked in place of the member that was chosen, and leaves no trace.
func (x *exchange) otherwise() (other decision) {
	tried, ownTried, orders := len(x.tried), len(x.ownTried), x.orders.clone()
	x.note(&x.chosen)
	x.decide(&other)
	clear(x.tried[tried:])
	clear(x.ownTried[ownTried:])
	x.tried, x.ownTried, x.orders = x.tried[:tried], x.ownTried[:ownTried], orders
	return other
}
