package rollout

import (
	"slices"
	"time"
)

// An inquiry collects the objections to an operator's drain. The host announces a token with
// Beat.WantsDrain, and other agents count it as out from then on. So of two hosts that are drained
// at the same time, at least one learns of the other. A deployment pauses meanwhile.

// SetInquiry begins or ends an inquiry.
func (h *Host) SetInquiry(active bool, now time.Time) {
	h.wantsDrain = active
	h.enter(h.Step, now)
}

// Inquiry holds the answers that have arrived so far.
type Inquiry struct {
	Complete bool // all live members and fronts have decided

	// The objections of fronts. Those that are undecided count as LastMember.
	LastMember, SoleMember Delay

	SharedFarms []string // the farms that have other members, whether or not they work
	Uncertain   bool     // working members may exist whose beats do not arrive
	HasRivals   bool     // other hosts have an inquiry too
}

// ReadInquiry returns the state of the active inquiry. With asksAll, it needs an answer from each peer.
func (h *Host) ReadInquiry(v *View, asksAll bool) Inquiry {
	q := Inquiry{
		Complete:   !h.findObjection(v, Undecided).IsSet(),
		LastMember: h.findObjection(v, LastMember, Undecided), SoleMember: h.findObjection(v, SoleMember),
		Uncertain: len(v.members()) == 0 && !h.isSoleMemberConfirmed(v),
	}
	for _, p := range v.Peers {
		if (asksAll || p.Balancer || p.isMember(v.Farms)) && !p.Silent && !p.Left &&
			(!h.acked[p.ID] || p.Beat.HomePages.Pending) {
			q.Complete = false
		}
		q.HasRivals = q.HasRivals || (p.Beat.WantsDrain && !p.Silent)
		q.Uncertain = q.Uncertain || (p.Silent && p.isMember(v.Farms))
		q.SharedFarms = append(q.SharedFarms, p.Farms...)
	}
	slices.Sort(q.SharedFarms)
	q.SharedFarms = slices.Compact(q.SharedFarms)
	return q
}
