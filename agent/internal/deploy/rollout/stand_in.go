package rollout

import (
	"slices"
	"time"
)

// mustStandIn reports whether one of the farms works on this host, and has no other member in
// service. Whatever a failed program has left there is then better than nothing.
func (h *Host) mustStandIn(v *View) bool {
	return !h.KeepDrained && slices.ContainsFunc(v.Farms, func(farm string) bool {
		works := !slices.Contains(v.Unhealthy, farm) || slices.Contains(v.Unavailable, farm)
		// Two failed hosts must not both leave because of the other.
		replaces := func(p Peer) bool { return p.isInService(farm) && !p.Beat.StandsIn && p.Beat.Verdict != Bad }
		return (works || h.StandsIn) && !slices.ContainsFunc(v.Peers, replaces)
	})
}

func (h *Host) setStandIn(standsIn bool, now time.Time) {
	h.StandsIn = standsIn
	if standsIn {
		h.enter(Idle, now)
	} else {
		h.enter(Failed, now)
	}
}

// advanceFailure keeps a host whose program or checks have failed in service while it is needed.
func (h *Host) advanceFailure(v *View) {
	hasFailed := h.Verdict != Bad && (h.Step == Failed || h.StandsIn)
	if hasFailed && !v.Starting && h.StandsIn != h.isNeeded {
		h.setStandIn(h.isNeeded, v.Now)
	}
	if len(v.members()) == 0 && v.Now.Sub(h.since) > Probation { // a host that joins later must not drain it
		h.StandsIn = false
	}
}
