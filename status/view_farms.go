package status

import (
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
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

func (v FarmView) forwardOffText() string {
	if v.Forwards == nil {
		return tabular.Missing
	}
	return orMissing(v.Forwards.Off)
}

func (v FarmView) forwardDownText() string {
	if v.Forwards == nil {
		return tabular.Missing
	}
	return orMissing(v.Forwards.Down)
}

func (v *View) farmTable() tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "FARM"},
		{Title: "STATE"},
		{Title: "CANDIDATES", AlignRight: true, DropPriority: 1},
		{Title: "FORWARD IF OFF", DropPriority: 3},
		{Title: "FORWARD IF DOWN", DropPriority: 2},
		{Title: "REASON", IsSentence: true},
	}}
	for _, f := range v.Farms {
		g.AddRow(f.Name, string(f.State), strconv.Itoa(f.Candidates)+" of "+strconv.Itoa(f.Members),
			f.forwardOffText(), f.forwardDownText(), f.Why)
	}
	return g
}

// farmLabel returns the route's farm, with its state unless it is up: "reports (off)". For a
// split, it returns the shares.
func (r RouteView) farmLabel() string {
	if r.Split != nil {
		return r.Split.label()
	}
	if r.FarmState == "" {
		return r.Farm
	}
	return r.Farm + " (" + string(r.FarmState) + ")"
}
