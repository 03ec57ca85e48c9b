package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Objection is a reason why a host should stay in service. The values are sent in beats. If there
// are several, an agent reports the highest.
type Objection uint8

// The objections of an agent to a host's leaving a farm.
const (
	NoObjection Objection = iota
	Undecided             // it needs a moment to probe the other members, or waits for a verdict
	SoleMember            // it knows no other member
	LastMember            // it reaches no other working member that stays in service
	BadRelease            // a member that was just deployed is unhealthy, or fails requests

	// An agent without an objection tells a host whose origins are all down about its farms, if it
	// has evidence.
	FarmServes // some member serves requests, if only as a last resort
	FarmDown   // none does
)

// namedReport is a report about the current token, with the name of its sender.
type namedReport struct {
	Report
	from string
}

// currentReports returns the reports of this host's own agent and of the peers that are not silent.
func (h *Host) currentReports(v *View) (all []namedReport) {
	all = append(all, namedReport{v.Own, v.Name})
	for _, p := range v.Peers {
		if r, ok := h.reports[p.ID]; ok && !p.Silent {
			all = append(all, namedReport{r, p.Name})
		}
	}
	return all
}

// findObjection describes the first report with one of the given objections.
func (h *Host) findObjection(v *View, kinds ...Objection) Delay {
	for _, r := range h.currentReports(v) {
		// An objection may be meant for the deployment of another farm on this host.
		if !slices.Contains(kinds, r.Objection) || int(r.Farm) >= len(v.AllFarms) ||
			!slices.Contains(v.Farms, v.AllFarms[r.Farm]) {
			continue
		}
		farm := v.AllFarms[r.Farm]
		member := Peer{Name: "a member of farm " + farm}
		if i := slices.IndexFunc(v.Peers, func(p Peer) bool { return HashID(p.ID) == r.Member }); i >= 0 {
			member = v.Peers[i]
		}
		switch {
		case r.Objection == Undecided && r.Member != 0:
			return describePendingVerdict(&member)
		case r.Objection == Undecided:
			return Delay{Cause: fmt.Sprintf("%s is checking the other members of farm %s", r.from, farm)}
		case r.Objection == BadRelease && member.Beat.Verdict == Bad:
			return describeBadRelease(&member)
		case r.Objection == BadRelease:
			return Delay{
				fmt.Sprintf("%s has been failing, hanging or unreachable since its deployment, according to %s", member.Name, r.from),
				"see 'backhand status' and 'backhand errors' on " + r.from + ", and repair the failing " +
					"host or roll it back with 'backhand deploy'; if its release is not at fault, use --force",
			}
		default:
			return Delay{
				fmt.Sprintf("%s reaches no other working member of farm %s", r.from, farm),
				"run 'backhand status' and 'backhand doctor' there, and repair another member first; " +
					"to accept an outage instead, use --force",
			}
		}
	}
	return Delay{}
}

func describePendingVerdict(p *Peer) Delay {
	return Delay{Cause: "the release on " + p.Name + " is being judged"}
}

func describeBadRelease(p *Peer) Delay {
	return Delay{
		"the release on " + p.Name + " is bad",
		"deploy the previous version there or, if the release is not at fault, run 'backhand undrain' there",
	}
}

// isFarmDown reports whether an agent has found that the host's farms serve nothing, and no other
// contradicts it. Turns would then only prolong the outage. An outage that begins during a
// rollout does not count: the release may have caused it, as with a migration that locks a table.
func (h *Host) isFarmDown(v *View) (isDown bool) {
	for _, r := range h.currentReports(v) {
		if r.Objection != NoObjection && r.Objection != FarmDown {
			return false
		}
		isDown = isDown || r.Objection == FarmDown
	}
	return isDown && len(v.Unhealthy) == len(v.Farms) && !h.followsRelease
}

// isOut reports whether the host is out of service regardless of this deployment.
func (h *Host) isOut() bool { return h.KeepDrained || h.WasFailed }

// isExempt reports whether no objection applies to the deployment.
func (h *Host) isExempt() bool { return h.Request.Force || h.isOut() }

// mayEmptyFarm reports whether the deployment may run while no other member is in service.
func (r Request) mayEmptyFarm() bool { return r.Force || r.InPlace }

// findBindingObjection is findObjection for a deployment, which may be exempt from all objections.
func (h *Host) findBindingObjection(v *View, kinds ...Objection) Delay {
	if h.isExempt() {
		return Delay{}
	}
	return h.findObjection(v, slices.DeleteFunc(slices.Clone(kinds), func(o Objection) bool {
		return (o == LastMember && h.Request.InPlace) || (o == SoleMember && h.mayBeSoleMember())
	})...)
}

// mayBeSoleMember reports whether the deployment needs no other member: it takes nothing out of
// service, or there is no other way to replace a bad release.
func (h *Host) mayBeSoleMember() bool {
	needsRepair := h.Verdict == Bad || h.StandsIn
	return h.Request.mayEmptyFarm() || needsRepair
}

// findPendingVerdict names a member whose release is being judged, if that delays this host.
func (h *Host) findPendingVerdict(v *View) Delay {
	// Agents do not object if this host is down, but the release may be the cause of that.
	if judged := h.listJudgedPeers(v); h.followsRelease && len(judged) > 0 {
		return describePendingVerdict(&judged[0])
	}
	if !slices.ContainsFunc(h.currentReports(v), func(r namedReport) bool { return r.Objection == Undecided && r.Member != 0 }) {
		return Delay{}
	}
	return h.findBindingObjection(v, Undecided)
}

// listJudgedPeers returns the members with another release whose verdict this host has to await.
func (h *Host) listJudgedPeers(v *View) []Peer {
	return slices.DeleteFunc(v.members(), func(p Peer) bool {
		return h.isExempt() || h.Verdict == Bad || p.Silent || p.HasRelease || p.Beat.Verdict != Pending
	})
}

// findHeldTurn names a member whose trial keeps this host in the queue although no agent objects.
func (h *Host) findHeldTurn(v *View) Delay {
	for _, p := range h.listJudgedPeers(v) {
		if p.Beat.HoldsTurn && h.followsRelease {
			return describePendingVerdict(&p)
		}
	}
	return Delay{}
}

// describeWorseMembers keeps a bad release in service while it serves most. A repaired member
// may get no requests to show that it serves, so its deployment is enough.
func (h *Host) describeWorseMembers() Delay {
	if !h.judgment.OthersServeLess || h.sawRepair || h.Request.mayEmptyFarm() {
		return Delay{}
	}
	return Delay{
		"the other members serve less than this host's bad release",
		"deploy a fix to one of them first; to accept an outage instead, use --force",
	}
}

// describeLastMember says which farm has no other member in service, according to the beats. That
// also protects farms behind fronts that send no reports.
func (h *Host) describeLastMember(v *View) Delay {
	for _, farm := range v.Farms {
		if h.Request.mayEmptyFarm() || (h.mayBeSoleMember() && !v.hasOtherMember(farm)) {
			continue
		}
		if !slices.Contains(v.Unhealthy, farm) && len(v.inService(farm)) == 0 {
			return Delay{Cause: "no other member of farm " + farm + " is in service"}
		}
	}
	return Delay{}
}

// inService returns the names of the farm's other members that are up and pass their checks.
func (v *View) inService(farm string) (names []string) {
	for _, p := range v.Peers {
		if p.isInService(farm) {
			names = append(names, p.Name)
		}
	}
	return names
}

// findFarmsWithoutSpare returns a warning for each farm that this host's turn leaves without
// redundancy.
func (v *View) findFarmsWithoutSpare() (warnings []string) {
	for _, farm := range v.Farms {
		switch others := v.inService(farm); {
		case slices.Contains(v.Unhealthy, farm):
		case len(others) == 0:
			warnings = append(warnings, fmt.Sprintf("farm %s has no spare member: no other host "+
				"serves it during this deployment", farm))
		case len(others) == 1:
			warnings = append(warnings, fmt.Sprintf("farm %s has no spare member: during this "+
				"deployment %s gets all requests, and its failure would be an outage", farm, others[0]))
		}
	}
	return warnings
}

// isSoleMemberConfirmed reports whether the fronts know no other member either. Otherwise
// the beats of other members may just not reach this host.
func (h *Host) isSoleMemberConfirmed(v *View) bool {
	knowsOthers := func(p Peer) bool { return p.Balancer && h.reports[p.ID].Objection != SoleMember }
	return v.Alone ||
		(len(v.Peers) > 0 && h.findObjection(v, SoleMember).IsSet() && !slices.ContainsFunc(v.Peers, knowsOthers))
}

// badReleaseHold is how long the objection BadRelease must be absent before the host takes a turn.
// Otherwise each pause in the failures would drain it again.
const badReleaseHold = 10 * time.Second

// updateBadRelease updates and returns h.lastBad.
func (h *Host) updateBadRelease(v *View) Delay {
	if bad := h.findBindingObjection(v, BadRelease); bad.IsSet() {
		h.lastBad, h.lastBadAt = bad, v.Now
	} else if v.Now.Sub(h.lastBadAt) > badReleaseHold {
		h.lastBad = Delay{}
	}
	return h.lastBad
}

// findFailedRelease returns why the deployment must end because another member's has failed, or "".
func (h *Host) findFailedRelease(v *View) string {
	if h.PeerFailures == nil {
		h.PeerFailures = map[string]uint64{}
	}
	bad := h.updateBadRelease(v)
	for _, p := range v.members() {
		// A script may roll the member back before a beat with the step Failed arrives.
		failedMeanwhile := h.hasNewFailure(&p)
		if p.HasRelease && p.Beat.HasOwnVersion { // this is the rollback, and was quicker than the beat
			failedMeanwhile = false
		}
		// If a repair was started on all hosts at once, the member's command may be a little late.
		hasWaitedForRepair := h.acked[p.ID] && v.Now.Sub(h.began) > v.Silence
		isBadInService := bad.IsSet() && p.Beat.Step == Idle && p.Beat.Verdict == Bad
		staysFailed := hasWaitedForRepair && (h.isStoppedBy(&p, v) || isBadInService)
		// A rollback would end the objection, and this host would install the release.
		if bad.IsSet() && h.deployedPeers[p.ID] && p.Beat.Step.IsBeforeProgram() {
			return fmt.Sprintf("the deployment failed on %s, and another has begun there: if this "+
				"host needs that release too, run 'backhand deploy' again", p.Name)
		}
		if failedMeanwhile || staysFailed {
			if p.Beat.Verdict == Bad {
				return describeBadRelease(&p).String()
			}
			return fmt.Sprintf("the deployment failed on %s: repair that host with 'backhand "+
				"deploy' or 'backhand undrain', and then try again", p.Name)
		}
		if p.Beat.Step.IsInstalling() {
			h.deployedPeers[p.ID], h.lastBad = true, Delay{}
			h.followsRelease = h.followsRelease || len(v.Unhealthy) < len(v.Farms)
		}
		// A turn may be for the repair. A repair without one may be waiting until this host is
		// known to be worse, and would wait forever if this host gave up.
		awaitsRepair := p.Beat.Verdict == Bad && p.Beat.Step.IsQueued() && !p.Silent
		delaysRepair := p.Beat.Verdict == Pending && p.Beat.HoldsTurn && !p.Silent
		if p.Beat.Step.HasTurn() || awaitsRepair || delaysRepair {
			h.badSince = time.Time{}
		}
	}
	if !bad.IsSet() {
		return ""
	}
	h.badSince = cmp.Or(h.badSince, v.Now)
	if limit := h.Request.HealthTimeout; limit > 0 && v.Now.Sub(h.badSince) > limit {
		return bad.String()
	}
	return ""
}

// hasNewFailure reports whether a deployment of p has failed since this host began to wait. The
// first call for p records its earlier failures.
func (h *Host) hasNewFailure(p *Peer) (isNew bool) {
	_, isKnown := h.PeerFailures[p.ID]
	if !isKnown && p.Silent {
		return false
	}
	if !isKnown {
		h.PeerFailures[p.ID] = 0
	}
	for _, d := range p.Beat.Deployments() {
		key := p.ID
		if d.Scope != 0 {
			key = fmt.Sprint(p.ID, "/", d.Scope)
		}
		if !isKnown {
			h.PeerFailures[key] = d.Failure
		}
		isNew = isNew || (d.Failure != 0 && d.Failure != h.PeerFailures[key])
	}
	return isNew
}

// isStoppedBy reports whether p has failed, and this host does not need a repair itself.
func (h *Host) isStoppedBy(p *Peer, v *View) bool {
	return p.Beat.Step == Failed && !h.isOut() && !h.isUnhealthy(v) && h.Verdict != Bad
}
