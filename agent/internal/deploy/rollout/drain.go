package rollout

import (
	"cmp"
	"fmt"
	"time"
)

// Sessions wait while their host is withdrawn, so that time must be short. The host therefore stays
// in Draining, and serves them, until its older requests have ended. If a newer one keeps it in
// Finishing, it goes back there.

// sessionPatience is how long after its first withdrawal a host still goes back. It ends a
// deployment whose sessions always have a long request.
const sessionPatience = time.Minute

// drainState holds the times of the steps from Draining to Finishing.
type drainState struct {
	settlingSince time.Time // see SettlingSince
	waitsSince    time.Time // its first value, for Request.CutRequests
	withdrewAt    time.Time // the first time
}

// SettlingSince returns since when a Draining host waits only for its requests, or the zero time.
func (h *Host) SettlingSince() time.Time { return h.settlingSince }

// HasWithdrawn reports whether the host has withdrawn, and has not finished its requests since.
func (h *Host) HasWithdrawn() bool { return !h.withdrewAt.IsZero() }

var requestsInFlight = Delay{
	"requests are still in flight",
	"wait for downloads and busy streams to end, or deploy with --cut-requests",
}

// maxRetreats ends a deployment whose drain itself makes the other members fail.
const maxRetreats = 5

func (h *Host) advanceDrain(v *View) {
	h.Delay = h.describeMissingAcks(v)
	if !h.Delay.IsSet() && h.ackedAt.IsZero() {
		h.ackedAt = v.Now
	}
	if reason := h.findRetreat(v); reason.IsSet() && !h.isOut() {
		h.enter(Returning, v.Now)
		h.Retreat = reason.Cause
		h.retreats++
		if h.retreats == maxRetreats {
			h.Abort(joinReasons(
				fmt.Sprintf("this host has returned to service %d times, last because %s", maxRetreats, reason),
				"if the other members fail only from overload, deploy at a quieter time or raise serve.check_timeout",
			), v.Now)
		}
		return
	}
	// A missing acknowledgment may hide a contradiction, but it is the rule while requests finish.
	h.sawFarmDown = h.sawFarmDown || (h.isFarmDown(v) && (!h.Delay.IsSet() || v.Now.Sub(h.since) > v.Silence/2))
	// The only member has no stand-in that could take them.
	hasSessions := !h.Request.InPlace && !h.WasFailed && len(v.Unhealthy) < len(v.Farms) && len(v.members()) > 0
	switch {
	case h.Step == Draining && !h.Delay.IsSet() && !h.settlingSince.IsZero() && hasSessions && v.Older > 0:
		h.Delay = requestsInFlight
	case h.Step == Finishing && h.sawFarmDown && v.Hung: // its requests will never finish
		h.Delay = Delay{}
	case h.Step == Finishing && (h.Delay.IsSet() || !h.isIdle(v)):
		h.Delay = cmp.Or(h.describeSilentPeers(v), requestsInFlight)
	case h.Step == Stopped:
		h.Delay = cmp.Or(h.Delay, h.findBindingObjection(v, Undecided))
	}
	finishTime := v.Silence * 3 / 2 // in which the fronts stop, and ordinary requests end
	grace, limit, age := h.Request.Grace, h.Request.DrainTimeout, v.Now.Sub(h.since)
	if h.HasWithdrawn() {
		grace = finishTime
	}
	patience := min(sessionPatience, cmp.Or(limit/10, sessionPatience)) // a short timeout leaves no room
	isBusy := h.Delay == requestsInFlight && (h.Step == Draining || age > finishTime)
	expired := limit > 0 && age > limit
	isOverdue := limit > 0 && isBusy && v.Now.Sub(cmp.Or(h.waitsSince, h.since)) > limit // in all steps
	switch waits := h.Delay.IsSet(); {
	case h.Step == Stopped: // until Start
	case !waits && h.Step == Draining && v.Now.Sub(h.ackedAt) < grace:
		if h.HasWithdrawn() {
			h.Delay = requestsInFlight
		}
	case !waits && h.Step == Draining && h.findPendingVerdict(v).IsSet(): // before its sessions lose it
		h.Delay = h.findPendingVerdict(v)
	case !waits && h.Step == Draining && hasSessions && h.settlingSince.IsZero():
		h.settlingSince, h.waitsSince = v.Now, cmp.Or(h.waitsSince, v.Now)
		h.since = v.Now // the grace and the verdict take none of the time for requests
	case !waits, h.Request.CutRequests && (isOverdue || (expired && h.Step == Finishing)):
		h.withdrewAt = cmp.Or(h.withdrewAt, v.Now)
		h.enter(h.Step+1, v.Now)
	case expired:
		h.Abort(fmt.Sprintf("not drained after %v: %s", limit, h.Delay), v.Now)
	case isBusy && !isOverdue && h.Step == Finishing && hasSessions && v.Now.Sub(h.withdrewAt) < patience:
		h.enter(Draining, v.Now)
	}
}

// findRetreat returns why a draining host must return to service, if it must.
func (h *Host) findRetreat(v *View) Delay {
	// A live peer that does not acknowledge no longer receives this host's beats. Only the
	// acknowledgment of Finishing has a reason to take long.
	var deaf Delay
	if h.Step != Finishing && v.Now.Sub(h.since) > 2*v.Silence {
		deaf = h.describeMissingAcks(v)
	}
	return cmp.Or(h.describeSilentPeers(v), deaf, h.describeLastMember(v),
		h.findBindingObjection(v, BadRelease, LastMember, SoleMember))
}

// isIdle reports whether the host has had no requests since all fronts stopped using it.
func (h *Host) isIdle(v *View) bool {
	tunnels := 0
	for _, r := range h.currentReports(v) {
		tunnels += int(r.Tunnels)
	}
	return v.IdleAt.After(h.ackedAt) && v.Connections <= tunnels
}
