package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// advanceQueue runs the bakery algorithm; see the package documentation.
func (h *Host) advanceQueue(v *View) {
	members := v.members()
	if reason := h.findObstacle(v, members); reason != "" {
		h.Abort(reason, v.Now)
		return
	}
	if h.KeepDrained { // already out, so it needs no turn
		h.beginTurn(v)
		return
	}
	hasNewMember := slices.ContainsFunc(members, func(p Peer) bool { return !h.polled[p.ID] })
	if !slices.Equal(h.farms, v.Farms) || (h.Step == Waiting && hasNewMember) {
		h.farms = slices.Clone(v.Farms)
		h.enter(Choosing, v.Now)
	}
	missing := h.describeMissingAcks(v)
	if h.Step == Choosing {
		h.Delay = missing
		if v.Starting {
			h.Delay = Delay{Cause: "the agent has just started and may not know all members yet"}
		}
		if !h.Delay.IsSet() {
			h.drawTicket(v, members)
		}
		return
	}
	full := cmp.Or(h.describeSilentPeers(v), h.describeFullFarm(v, members))
	obstacle := cmp.Or(full, h.lastBad, h.describeWorseMembers(), h.findBindingObjection(v, BadRelease, LastMember, SoleMember))
	// LastMember may be due only to the hosts ahead, so it counts only at the head of the queue.
	// So does Undecided, which can last for minutes.
	undecided := cmp.Or(h.findBindingObjection(v, Undecided), h.findHeldTurn(v))
	isUnopposed := full.IsSet() || (!obstacle.IsSet() && !undecided.IsSet()) // a full farm opposes nobody
	if isUnopposed && !h.findBindingObjection(v, BadRelease).IsSet() {
		h.unopposedAt = v.Now
	}
	isBehindHost := func(p Peer) bool { return p.Beat.Step == Waiting && !h.isBehind(&p) }
	h.Delay = cmp.Or(obstacle, missing, undecided)
	switch {
	case v.Now.Sub(h.unopposedAt) > v.Silence && slices.ContainsFunc(members, isBehindHost):
		h.requeuedFor = cmp.Or(h.lastBad, obstacle)
		h.enter(Choosing, v.Now) // the member that needs a repair may be behind this host
	case obstacle.IsSet():
		h.blocked = true
	case h.blocked && !h.isFarmDown(v): // the acknowledgments are old, and a member may have failed since
		h.enter(Waiting, v.Now)
	case !h.Delay.IsSet():
		h.badSince, h.sawFarmDown = time.Time{}, h.isFarmDown(v)
		if !h.Request.InPlace {
			h.Warnings = v.findFarmsWithoutSpare()
		}
		h.beginTurn(v)
	}
}

func (h *Host) beginTurn(v *View) {
	if h.Request.InPlace {
		h.enter(Stopped, v.Now)
	} else {
		h.enter(Draining, v.Now)
	}
}

// keepObjection keeps reporting the objection that sent the host to the end of the queue, until
// some host takes a turn. Opposed hosts keep changing places, which is no progress.
func (h *Host) keepObjection(v *View) {
	hasTurn := func(p Peer) bool { return p.Beat.Step.HasTurn() }
	if !h.Step.IsQueued() || slices.ContainsFunc(v.members(), hasTurn) {
		h.requeuedFor = Delay{}
	}
	if awaitsAcks := v.Now.Sub(h.since) < v.Silence/2; h.Delay.Remedy == "" || awaitsAcks {
		h.Delay = cmp.Or(h.requeuedFor, h.Delay)
	}
}

func (h *Host) drawTicket(v *View, members []Peer) {
	h.polled = map[string]bool{}
	for _, p := range members {
		h.polled[p.ID] = true
		for _, d := range p.Beat.Deployments() {
			h.Ticket = max(h.Ticket, d.Ticket)
		}
	}
	h.Ticket, h.unopposedAt = h.Ticket+1, v.Now
	h.enter(Waiting, v.Now)
}

// findObstacle returns why the host must stop waiting, or "".
func (h *Host) findObstacle(v *View, members []Peer) string {
	if len(members) > 0 && !v.Keys {
		return "taking turns with other members needs enforced keys: see 'backhand keygen --help'"
	}
	if h.Step != Waiting || h.mayBeSoleMember() || h.KeepDrained || h.describeMissingAcks(v).IsSet() {
		return ""
	}
	for _, farm := range v.Farms {
		switch {
		case v.hasOtherMember(farm) || slices.Contains(v.Unhealthy, farm):
		case h.isSoleMemberConfirmed(v):
			return fmt.Sprintf("this host is the only member of farm %s: run 'backhand deploy --in-place -- "+
				"COMMAND', during which requests wait for the application; to drain it anyway, use --force", farm)
		default:
			return fmt.Sprintf("this host receives no beats from other members of farm %s: if there "+
				"are any, run 'backhand doctor'; otherwise add --in-place, and see \"A single server\" in deploying.md", farm)
		}
	}
	return ""
}

// describeFullFarm says which members leave no room for this host to go out, if any.
func (h *Host) describeFullFarm(v *View, members []Peer) Delay {
	if h.isFarmDown(v) {
		return Delay{}
	}
	for _, farm := range v.Farms {
		// Where its check fails, this host goes before the healthy members. It still takes turns,
		// because it may be a last resort, or the check may have failed only briefly.
		isOut := slices.Contains(v.Unhealthy, farm)
		var out, ahead []string
		others := 0
		deploying := 0
		remedy := "repair its application, or run 'backhand deploy' there first"
		for _, p := range members {
			if !slices.Contains(p.Farms, farm) {
				continue
			}
			others++
			switch {
			case h.isStoppedBy(&p, v):
				return Delay{"the deployment failed on " + p.Name, "run 'backhand deploy' there to repair it"}
			case p.Beat.Step.HasTurn():
				deploying++
				out = append(out, p.Name+" is deploying")
			case isOut:
				if h.isBehind(&p) && v.isAsUnhealthy(&p) {
					ahead = append(ahead, p.Name)
				}
			case p.Beat.Step == Failed:
				out = append(out, p.Name+" has failed")
			case h.Request.InPlace: // takes no capacity away, so it waits only for its turn
				if h.isBehind(&p) {
					ahead = append(ahead, p.Name)
				}
			case p.Drained || p.Beat.WantsDrain:
				out = append(out, p.Name+" is drained")
				remedy = "run 'backhand undrain' on " + p.Name
			case slices.Contains(p.Unhealthy, farm):
				out = append(out, p.Name+" is unhealthy")
			case h.isBehind(&p):
				ahead = append(ahead, p.Name)
			}
		}
		limit := h.Request.MaxOut
		if !h.Request.Force {
			limit = min(limit, others) // one member stays in service
		}
		switch {
		case len(out)+len(ahead) < max(limit, 1):
		case len(out)-deploying >= max(limit, 1):
			if len(out)-deploying < others {
				remedy += fmt.Sprintf(", or deploy with --max-out %d", len(out)-deploying+1)
			}
			return Delay{fmt.Sprintf("in farm %s, %s", farm, JoinNames(out)), remedy}
		case out != nil:
			return Delay{Cause: fmt.Sprintf("in farm %s, %s", farm, JoinNames(out))}
		default:
			return Delay{Cause: subject(ahead) + " ahead in the queue"}
		}
	}
	return Delay{}
}

// isAsUnhealthy reports whether p fails its check in all of its farms where this host does.
// Otherwise p may be waiting for the repair of this host.
func (v *View) isAsUnhealthy(p *Peer) bool {
	return !slices.ContainsFunc(v.Unhealthy, func(farm string) bool {
		return slices.Contains(p.Farms, farm) && !slices.Contains(p.Unhealthy, farm)
	})
}

// isBehind reports whether p has an earlier place in the queue. A member that is still choosing
// has seen the ticket that it acknowledges, and will draw a higher one.
func (h *Host) isBehind(p *Peer) bool {
	return p.Beat.Step == Waiting && p.Beat.MayPrecede(p.ID, h.Announce(), h.id)
}
