package drainguard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Check returns an error if c would remove the last working member of a farm. last is the
// result of LastMemberFarms.
func Check(c control.Command, last []string, q rollout.Inquiry) error {
	if c.Force { // q is empty unless OnlyIfSole is set
		q.SoleMember = rollout.Delay{}
		last = slices.DeleteFunc(slices.Clone(last), func(f string) bool { return !slices.Contains(q.SharedFarms, f) })
	}
	switch objection := cmp.Or(q.LastMember, q.SoleMember); {
	case len(last) > 0 && q.Uncertain:
		return fmt.Errorf("the node receives no beats from another available member of %s: "+
			"run 'backhand doctor' there", strings.Join(last, " and "))
	case len(last) > 0:
		return NewLastMemberError(last)
	case objection.IsSet():
		return fmt.Errorf("%s: see 'backhand status' there and repair one, or use --force to drain "+
			"the node anyway", objection.Cause)
	}
	return nil
}

func NewLastMemberError(farms []string) error {
	return fmt.Errorf("the node is the last available member of %s: use --force to drain it anyway, "+
		"or first undrain or repair another member", strings.Join(farms, " and "))
}

// LastMemberFarms returns the farms in which only the given node is available to this agent.
func LastMemberFarms(s *node.Snapshot, id node.ID) (farms []string) {
	for _, f := range s.Farms {
		host := farmguard.FindMember(f, id)
		replacesHost := func(m *node.Member) bool {
			isLeaving := m.Node != nil && rollout.ParseBeat(m.Node.Deployment).WantsDrain
			h := m.Health(s.Taken)
			mayServe := farmguard.IsAvailable(f, m, s.Taken) || (h.LastResort && h.State == node.HealthUnknown)
			return m != host && !isLeaving && mayServe && !farmguard.FailsOwnRequests(m, host, s.Taken)
		}
		if host != nil && farmguard.IsAvailable(f, host, s.Taken) && f.Others.Candidates == 0 &&
			!slices.ContainsFunc(f.Members, replacesHost) {
			farms = append(farms, human.Printable(f.Name))
		}
	}
	return farms
}

func HasAvailableMember(s *node.Snapshot, farm string) bool {
	f := s.Farm(farm)
	return f != nil && (f.Others.Candidates > 0 ||
		slices.ContainsFunc(f.Members, func(m *node.Member) bool { return farmguard.IsAvailable(f, m, s.Taken) }))
}
