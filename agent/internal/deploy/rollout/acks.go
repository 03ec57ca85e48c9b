package rollout

import (
	"slices"
	"strings"

	"backhand/gossip/text/human"
)

// recordAcks remembers the peers that have acknowledged the step, and their reports. Later beats
// need not repeat the token, because the gossip table never goes back to an older beat.
func (h *Host) recordAcks(v *View) {
	if h.token == 0 {
		return
	}
	for _, p := range v.Peers {
		if slices.Contains(p.Beat.Acks, h.token) {
			h.acked[p.ID] = true
			delete(h.reports, p.ID)
		}
		if i := slices.IndexFunc(p.Beat.Reports, func(r Report) bool { return r.Token == h.token }); i >= 0 {
			h.reports[p.ID] = p.Beat.Reports[i]
		}
	}
}

// dependsOn reports whether the step needs the acknowledgment of p. The steps of the queue include
// the fronts, so that the host is not drained in vain.
func (h *Host) dependsOn(p *Peer, v *View) bool {
	if p.Silent && h.Step > Running {
		return false
	}
	return p.maySend() || (h.Step.IsQueued() && p.isMember(v.Farms))
}

// isSilent reports whether the silence of p stops the step. In the queue, an earlier acknowledgment
// is not enough, because the peer may have failed since.
func (h *Host) isSilent(p *Peer, v *View) bool {
	return p.Silent && h.dependsOn(p, v) && (h.Step.IsQueued() || !h.acked[p.ID])
}

// describeSilentPeers names the silent peers that stop the step, if any.
func (h *Host) describeSilentPeers(v *View) Delay {
	var silent []string
	argument := ""
	for _, p := range v.Peers {
		if !h.isSilent(&p, v) {
			continue
		}
		silent, argument = append(silent, p.Name), p.Name
		if p.HasOddName || slices.ContainsFunc(v.Peers, func(q Peer) bool { return q.Name == p.Name && q.ID != p.ID }) {
			argument = p.ID
		}
	}
	if silent == nil {
		return Delay{}
	}
	if len(silent) > 1 {
		argument = "NODE"
	}
	return Delay{
		subject(silent) + " silent and may still be deploying or sending requests",
		"restore contact or, for a host that is gone, run 'backhand forget " + argument + "' on the waiting host",
	}
}

// describeMissingAcks says which peers the step is waiting for, if any.
func (h *Host) describeMissingAcks(v *View) Delay {
	if silent := h.describeSilentPeers(v); silent.IsSet() {
		return silent
	}
	var missing []string
	for _, p := range v.Peers {
		if h.dependsOn(&p, v) && !h.acked[p.ID] {
			missing = append(missing, p.Name)
		}
	}
	if missing == nil {
		return Delay{}
	}
	return Delay{
		"no acknowledgment yet from " + JoinNames(missing),
		"run 'backhand doctor' there to check that beats and requests pass",
	}
}

// maxListedNames is the number of names in one message.
const maxListedNames = 8

// JoinNames returns a sorted and abbreviated list.
func JoinNames(names []string) string {
	return human.List(slices.Sorted(slices.Values(names)), maxListedNames)
}

// subject returns the names followed by "is" or "are".
func subject(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return JoinNames(names) + " are"
}

// joinReasons joins the reasons that are not empty.
func joinReasons(reasons ...string) string {
	return strings.Join(slices.DeleteFunc(reasons, func(s string) bool { return s == "" }), "; ")
}
