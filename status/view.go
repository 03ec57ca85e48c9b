package status

import (
	"fmt"
	"strconv"
	"time"

	"backhand/gossip/node"
)

// View is all that the page shows, as plain values. Times are in seconds, memory is in bytes, shares are from 0 to 1.
type View struct {
	Cluster  string    `json:"cluster"`
	Note     string    `json:"note,omitempty"`
	Agent    Agent     `json:"agent"`
	Viewer   string    `json:"viewer"`
	Now      time.Time `json:"now"`
	Snapshot float64   `json:"snapshot_age_seconds"` // how old the snapshot is that all of this was taken from
	Warnings []string  `json:"warnings"`
	Findings []Finding `json:"findings"`
	Keys     *KeyView  `json:"keys,omitempty"` // nil if nobody has keys

	Faults []FaultCount `json:"answer_faults,omitempty"` // what was wrong with the answers of members since the start

	Certificates []Certificate `json:"certificates,omitempty"`

	Requests  uint64  `json:"requests"`
	Beats     Beats   `json:"beats"`
	HighWater float64 `json:"load_high_water"` // load that counts as full

	Nodes     int         `json:"nodes"`
	Unlisted  int         `json:"nodes_unlisted,omitempty"` // of them, those that are known as sums only: no chain of ours looks at them
	Physicals int         `json:"physicals"`
	States    []Count     `json:"states"` // how many nodes and physicals are in which
	Farms     []FarmView  `json:"farms"`  // those of which there is something to say
	MoreFarms int         `json:"farms_omitted,omitempty"`
	Routes    []RouteView `json:"routes"`
	Rows      []Row       `json:"rows"`
	Omitted   int         `json:"rows_omitted"` // how many rows there are beyond MaxRows

	// How the users fare, at all fronts together. Rates are those of the last ten seconds.
	Verdict       Verdict       `json:"verdict"`
	History       []Level       `json:"history"`                   // the worst level of each step, as in a Series
	ErrorFree     time.Time     `json:"error_free_since,omitzero"` // as far as this agent saw; zero while there are errors
	Rate          float64       `json:"requests_per_second"`
	Errors        float64       `json:"errors_per_second"`
	Fronts        int           `json:"fronts"`    // nodes that have had requests of clients
	Uncounted     []string      `json:"uncounted"` // nodes whose agents are too old to tell of their clients
	MoreUncounted int           `json:"uncounted_omitted,omitempty"`
	AllFarms      []FarmFigures `json:"all_farms"` // by name
	Outlook       []Finding     `json:"outlook"`   // what is about to go wrong
	Events        []Event       `json:"events"`    // the newest first
}

// Agent is the agent that shows the page.
type Agent struct {
	Name            string    `json:"name"`
	ID              string    `json:"id"`
	State           State     `json:"state"`
	Version         string    `json:"version"`
	Build           string    `json:"build,omitempty"`
	Started         time.Time `json:"started"`
	Uptime          float64   `json:"uptime_seconds"`
	ConfigPath      string    `json:"config_path,omitempty"`
	ConfigHash      string    `json:"config_hash"`
	Unauthenticated bool      `json:"unauthenticated"`
}

// RouteView is a route and how its farm stands.
type RouteView struct {
	Name       string   `json:"name"`
	Farm       string   `json:"farm"`
	FarmState  State    `json:"farm_state,omitempty"` // off or down, if it is
	Chain      []string `json:"chain"`
	WhenEmpty  string   `json:"when_empty"`
	Requests   uint64   `json:"requests"`
	Empty      uint64   `json:"empty"`
	Members    int      `json:"members"`
	Candidates int      `json:"candidates"`
	// K is how many requests a member gets from one of its beats to the next, from all nodes together: the mean over the
	// farm's nodes that are heard. A chain that sorts by announced figures herds where it is above 5. Nil without nodes.
	K *float64 `json:"k"`
	// Herds says that the chain sorts so, K is above 5, and there is more than one to choose from.
	Herds bool `json:"herds"`

	// What this agent itself did in the last ten seconds; nothing without requests.
	Rate   float64 `json:"requests_per_second"`
	Left   []int   `json:"left,omitempty"` // parallel to Chain: candidates after each step, on average
	To     []Share `json:"to,omitempty"`   // who got the most
	MoreTo int     `json:"to_omitted,omitempty"`
}

// MaxRows is how many rows a View has at most: a page that no browser can show helps nobody. Of more, it has those of this
// node, of the physicals, of members that were handed a request and of those in farms that a route names, before all others.
const MaxRows = 5000

// The K from which on a chain that sorts by announced figures, and first cuts the members down to a few at random, is worse
// than chance alone; and that from which on even the better of two at random is (reference: balancing, table 3).
const (
	herdingThreshold       = 5
	severeHerdingThreshold = 20
)

// NewView makes the view of a snapshot at the time now. It changes nothing.
func NewView(s *node.Snapshot, info Info, now time.Time) View {
	v := View{
		Cluster: sanitize(info.Cluster), Note: sanitize(info.Note), Agent: newAgent(info, now), Viewer: sanitize(info.Viewer),
		Now: now.Round(0), Snapshot: max(0, now.Sub(s.Taken)).Seconds(), Warnings: sanitizeAll(info.Warnings),
		Findings: newFindings(info, now), Faults: info.Faults, Keys: newKeyUsage(s, info.Keys, now).view(),
		Requests: info.Requests, Beats: newBeats(info.Beats), HighWater: finiteOrZero(s.HighWater), Nodes: len(s.Nodes),
	}
	v.Certificates = newCertificates(info.Certificates)
	if s.Others != nil {
		v.Unlisted = s.Others.Nodes
		v.Nodes += v.Unlisted
	}
	v.Farms, v.MoreFarms = newFarmViews(s, now)
	v.Routes = make([]RouteView, 0, len(info.Routes))
	for _, r := range info.Routes {
		rv := newRouteView(r, s.Farm(r.Farm), now)
		if rv.Herds {
			v.Warnings = append(v.Warnings, herdingWarning(rv))
		}
		v.Routes = append(v.Routes, rv)
	}
	withClusterStatus(s, &info, now, func(cs *clusterStatus) {
		v.States, v.Physicals = countStates(cs.allMembers, s.Others), cs.allMembers.countPhysicals()
		cs.fillView(&v)
	})
	if info.Hide != nil {
		return info.Hide(v)
	}
	return v
}

func newAgent(info Info, now time.Time) Agent {
	up := max(0, now.Sub(info.Started)).Seconds()
	if info.Started.IsZero() {
		up = 0 // it has not said
	}
	return Agent{
		Name: sanitize(info.Name), ID: info.ID.String(), State: agentState(info.State),
		Version: sanitize(info.Version), Build: sanitize(info.Build),
		Started: info.Started.Round(0), Uptime: up,
		ConfigPath: sanitize(info.ConfigPath), ConfigHash: hexHash(info.ConfigHash),
		Unauthenticated: info.Unauthenticated,
	}
}

func newBeats(b Beats) Beats {
	rejected := make([]Count, 0, len(b.Rejected))
	for _, c := range b.Rejected {
		rejected = append(rejected, Count{Name: sanitize(c.Name), N: c.N})
	}
	b.Rejected = rejected
	return b
}

func newRouteView(r Route, f *node.Farm, now time.Time) RouteView {
	rv := RouteView{
		Name: sanitize(r.Name), Farm: sanitize(r.Farm), Chain: sanitizeAll(r.Chain), WhenEmpty: sanitize(r.WhenEmpty),
		Requests: r.Requests, Empty: r.Empty,
	}
	if f == nil {
		return rv // nobody serves it, as far as we know
	}
	rv.Members, rv.Candidates = len(f.Members)+f.Others.Members, countCandidates(f)
	if state := farmState(f); state != Up {
		rv.FarmState = state
	}
	if k, ok := requestsPerBeat(f, now); ok {
		rv.K, rv.Herds = &k, r.Sorts && k > herdingThreshold && len(f.Candidates) > 1
	}
	return rv
}

// requestsPerBeat returns a farm's K, and false if no node of it is heard.
func requestsPerBeat(f *node.Farm, now time.Time) (k float64, ok bool) {
	sum, nodes := 0.0, 0
	for _, m := range f.Members {
		if m.Node != nil && !m.Node.Untrusted && !isSilent(m, now) { // who is not trusted does not tell
			sum += finiteOrZero(m.Service.Arrivals) * m.Node.Interval.Seconds()
			nodes++
		}
	}
	if nodes == 0 {
		return 0, false
	}
	return finiteOrZero(sum / float64(nodes)), true
}

func herdingWarning(r RouteView) string {
	return fmt.Sprintf("route %s: the chain sorts by load metrics that all nodes share, and each "+
		"member gets about %s requests between beats (K, which should stay below %d), so requests "+
		"pile up on the same few members; use \"auto\" as its chain", strconv.Quote(r.Name), formatDecimal(*r.K), herdingThreshold)
}

// herdingClass returns how bad that is, as a class of the page's style: "herdingClass", "herdingClass much", or "" if it is not.
func (r RouteView) herdingClass() string {
	switch {
	case !r.Herds:
		return ""
	case *r.K > severeHerdingThreshold:
		return "herd much"
	}
	return "herd"
}

// hexHash writes a hash of a configuration so that people can compare two.
func hexHash(h uint64) string { return fmt.Sprintf("%016x", h) }
