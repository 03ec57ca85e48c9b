package status

import (
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
)

// FarmView is a farm of which the file, or somebody, says something beyond who serves it: it has physicals or forwards, or was
// taken out of service.
type FarmView struct {
	Name       string    `json:"name"`
	State      State     `json:"state"`         // up, off or down
	Why        string    `json:"why,omitempty"` // why and for how long it is off or down, in words
	Standing   *Standing `json:"standing"`
	Forwards   *Forwards `json:"forwards,omitempty"` // nil: none
	Members    int       `json:"members"`
	Candidates int       `json:"candidates"` // none while it is off or down
}

// maxFarms is of how many farms a View tells. They all stand in the file.
const maxFarms = 1000

// newFarmViews returns the farms of which there is something to say, and how many there are beyond maxFarms.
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

// needsFarmView reports whether there is something to say of a farm. What strangers announce is no reason.
func needsFarmView(f *node.Farm) bool {
	isPhysical := func(m *node.Member) bool { return m.Node == nil }
	return f.Standing != (node.Standing{}) || f.Forwards != (node.Forwards{}) || slices.ContainsFunc(f.Members, isPhysical)
}

func newFarmView(f *node.Farm, now time.Time) FarmView {
	v := FarmView{
		Name: sanitize(f.Name), State: farmState(f), Standing: newStanding(&f.Standing), Forwards: newForwards(f.Forwards),
		Members: len(f.Members) + f.Others.Members, Candidates: countCandidates(f),
	}
	if v.State != Up {
		v.Why = standingReason(&f.Standing, now)
	}
	return v
}

// countCandidates returns how many members of the farm may be chosen, those that are not listed included.
func countCandidates(f *node.Farm) int {
	if !f.Standing.Fit() {
		return 0
	}
	return len(f.Candidates) + f.Others.Candidates
}

// forwardOffText and forwardDown write where requests of the farm go then.
func (v FarmView) forwardOffText() string {
	if v.Forwards == nil {
		return missingValue
	}
	return orMissing(v.Forwards.Off)
}

func (v FarmView) forwardDownText() string {
	if v.Forwards == nil {
		return missingValue
	}
	return orMissing(v.Forwards.Down)
}

// farmTable is the table of farms for a terminal.
func (v *View) farmTable() textTable {
	g := textTable{columns: []textColumn{
		{title: "FARM"},
		{title: "STATE"},
		{title: "CANDIDATES", alignRight: true, dropPriority: 1},
		{title: "FORWARD IF OFF", dropPriority: 3},
		{title: "FORWARD IF DOWN", dropPriority: 2},
		{title: "REASON", dropPriority: 4},
	}}
	for _, f := range v.Farms {
		cells := []string{
			f.Name, string(f.State), strconv.Itoa(f.Candidates) + " of " + strconv.Itoa(f.Members), f.forwardOffText(), f.forwardDownText(), f.Why,
		}
		for i := range cells {
			cells[i] = sanitize(cells[i])
			if g.columns[i].title != "REASON" {
				cells[i] = truncate(cells[i], maxCellWidth)
			}
		}
		g.rows = append(g.rows, cells)
	}
	return g
}

// farmLabel writes the farmLabel of a route, with how it stands if it takes no requests: "reports (off)".
func (r RouteView) farmLabel() string {
	if r.FarmState == "" {
		return r.Farm
	}
	return r.Farm + " (" + string(r.FarmState) + ")"
}
