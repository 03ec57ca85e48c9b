package status

import (
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// FarmView is the administrative status of a farm. Only farms that have physicals, fallbacks or an
// explicitly set state have one.
type FarmView struct {
	Name       string    `json:"name"`
	State      State     `json:"state"`         // up, off or down
	Why        string    `json:"why,omitempty"` // reason and duration if off or down
	Standing   *Standing `json:"standing"`
	Forwards   *Forwards `json:"forwards,omitempty"` // nil if none
	Members    int       `json:"members"`
	Candidates int       `json:"candidates"` // 0 while off or down
}

// maxFarms limits the number of farms in a View.
const maxFarms = 1000

// newFarmViews returns the farms that need a FarmView, and the number omitted beyond maxFarms.
func newFarmViews(s *node.Snapshot, now time.Time) (farms []FarmView, omitted int) {
	farms = []FarmView{}
	for _, f := range s.Farms {
		switch {
		case !needsFarmView(f):
		case len(farms) == maxFarms:
			omitted++
		default:
			farms = append(farms, newFarmView(f, now))
		}
	}
	return farms, omitted
}

// needsFarmView reports whether f has local settings or state. Untrusted beats alone do not count.
func needsFarmView(f *node.Farm) bool {
	isPhysical := func(m *node.Member) bool { return m.Node == nil }
	return f.Standing != (node.Standing{}) || f.Forwards != (node.Forwards{}) || slices.ContainsFunc(f.Members, isPhysical)
}

func newFarmView(f *node.Farm, now time.Time) FarmView {
	v := FarmView{
		Name: human.Printable(f.Name), State: farmState(f), Standing: newStanding(&f.Standing), Forwards: newForwards(f.Forwards),
		Members: len(f.Members) + f.Others.Members, Candidates: countCandidates(f),
	}
	if v.State != Up {
		v.Why = standingReason(&f.Standing, now)
	}
	return v
}

// countCandidates returns the number of eligible members, including unlisted ones.
func countCandidates(f *node.Farm) int {
	if !f.Standing.Fit() {
		return 0
	}
	return len(f.Candidates) + f.Others.Candidates
}
