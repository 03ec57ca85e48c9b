package status

import (
	"fmt"
	"strconv"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// View is the data of the status page. Durations are in seconds, memory is in bytes, and shares
// range from 0 to 1.
type View struct {
	Cluster  string            `json:"cluster"`
	Note     string            `json:"note,omitempty"`
	Agent    Agent             `json:"agent"`
	Viewer   string            `json:"viewer"`
	Now      time.Time         `json:"now"`
	Snapshot float64           `json:"snapshot_age_seconds"` // age of the underlying snapshot
	Warnings []string          `json:"warnings"`
	Findings []finding.Finding `json:"findings"`
	Keys     *KeyView          `json:"keys,omitempty"` // nil if no node has keys

	Faults []FaultCount `json:"answer_faults,omitempty"` // malformed responses from members

	Certificates []Certificate `json:"certificates,omitempty"`

	Bans int `json:"bans,omitempty"` // banned addresses and networks

	Maintenance []Maintenance `json:"maintenance,omitempty"`

	Copies    *Copies `json:"copies,omitempty"` // nil without keep_copies
	Requests  uint64  `json:"requests"`
	Beats     Beats   `json:"beats"`
	HighWater float64 `json:"load_high_water"` // load average that counts as full

	Nodes     int         `json:"nodes"`
	Unlisted  int         `json:"nodes_unlisted,omitempty"` // nodes known only as totals
	Physicals int         `json:"physicals"`
	States    []Count     `json:"states"` // nodes and physicals by state
	Farms     []FarmView  `json:"farms"`  // see FarmView for which farms
	MoreFarms int         `json:"farms_omitted,omitempty"`
	Routes    []RouteView `json:"routes"`
	Rows      []Row       `json:"rows"`
	Omitted   int         `json:"rows_omitted"` // rows beyond MaxRows

	// Client traffic across all fronts. Rates cover the last ten seconds.
	Verdict   Verdict           `json:"verdict"`
	History   []finding.Level   `json:"history"`                   // worst level per Series step
	ErrorFree time.Time         `json:"error_free_since,omitzero"` // zero during errors
	Rate      float64           `json:"requests_per_second"`
	Errors    float64           `json:"errors_per_second"`
	Fronts    int               `json:"fronts"`    // nodes with recent client requests
	AllFarms  []FarmFigures     `json:"all_farms"` // sorted by name
	Outlook   []finding.Finding `json:"outlook"`   // risks that are not yet problems
	Events    []Event           `json:"events"`    // newest first
	// Abandoned is the rate of requests whose clients left because a farm hangs. They are not Errors.
	Abandoned float64 `json:"abandoned_per_second,omitempty"`

	SharedAddresses []SharedAddress `json:"shared_addresses,omitempty"`
	DNSAddresses    []DNSAddress    `json:"dns_addresses,omitempty"`
	Sites           []Site          `json:"sites,omitempty"`
}

// Agent describes the agent that serves the page.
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

// RouteView is the status of a route and its farm.
type RouteView struct {
	Name       string   `json:"name"`
	Farm       string   `json:"farm"`
	FarmState  State    `json:"farm_state,omitempty"` // off or down; empty if up
	Chain      []string `json:"chain"`
	AutoAt     []int    `json:"auto_at,omitempty"` // the indexes in Chain at which auto was expanded
	WhenEmpty  string   `json:"when_empty"`
	Requests   uint64   `json:"requests"`
	Empty      uint64   `json:"empty"`
	Members    int      `json:"members"`
	Candidates int      `json:"candidates"`
	// K is the mean number of requests that a live node of the farm receives between two of its
	// beats, from all fronts. It is nil if the farm has no live nodes.
	K *float64 `json:"k"`
	// Herds reports a risk of sending bursts to the same few members: the chain sorts by announced
	// load, K is above 5, and there are several candidates.
	Herds bool `json:"herds"`

	// Split is nil for a route with one farm. Otherwise Farm is the farm with the largest share.
	Split *Split `json:"split,omitempty"`

	// This agent's traffic in the last ten seconds; zero if the route was idle.
	Rate   float64 `json:"requests_per_second"`
	Errors float64 `json:"errors_per_second,omitempty"`
	Pinned float64 `json:"pinned,omitempty"` // the share that a session sent to its member
	// SessionCookies are the cookies of the application that have lately pinned a client.
	SessionCookies []string `json:"session_cookies,omitempty"`
	Left           []int    `json:"left,omitempty"` // mean candidates after each step of Chain
	To             []Share  `json:"to,omitempty"`   // members with the most requests
	MoreTo         int      `json:"to_omitted,omitempty"`
}

// MaxRows limits the rows of a View, so that browsers can display it. This node, physicals, members
// that were sent a request and members of routed farms take precedence, in that order.
const MaxRows = 5000

// Values of K above which, in simulations, balancing by announced load is worse than random choice:
// first for a chain that sorts a few random members, then even for the better of two.
const (
	herdingThreshold = 5
)

// NewView builds the view of a snapshot at the time now. It has no side effects.
func NewView(s *node.Snapshot, info Info, now time.Time) View {
	v := View{
		Cluster: human.Printable(info.Cluster), Note: human.Printable(info.Note), Agent: newAgent(info, now), Viewer: human.Printable(info.Viewer),
		Now: now.Round(0), Snapshot: max(0, now.Sub(s.Taken)).Seconds(), Warnings: sanitizeAll(info.Warnings),
		Findings: newFindings(info, now), Faults: info.Faults, Keys: newKeyUsage(s, info.Keys, now).view(),
		Requests: info.Requests, Beats: newBeats(info.Beats), HighWater: FiniteOrZero(s.HighWater), Nodes: len(s.Nodes),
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
	v.Maintenance = info.Maintenance
	v.Bans, v.SharedAddresses = info.Bans, newSharedAddresses(info.SharedAddresses)
	v.Copies = info.Copies
	v.DNSAddresses = newDNSAddresses(info.DNSAddresses)
	withClusterStatus(s, &info, now, func(cs *clusterStatus) {
		v.Sites = cs.newSites()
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
		up = 0 // start time unknown
	}
	return Agent{
		Name: human.Printable(info.Name), ID: info.ID.String(), State: agentState(info.State),
		Version: human.Printable(info.Version), Build: human.Printable(info.Build),
		Started: info.Started.Round(0), Uptime: up,
		ConfigPath: human.Printable(info.ConfigPath), ConfigHash: hexHash(info.ConfigHash),
		Unauthenticated: info.Unauthenticated,
	}
}

func newBeats(b Beats) Beats {
	rejected := make([]Count, 0, len(b.Rejected))
	for _, c := range b.Rejected {
		rejected = append(rejected, Count{Name: human.Printable(c.Name), N: c.N})
	}
	b.Rejected = rejected
	return b
}

func newRouteView(r Route, f *node.Farm, now time.Time) RouteView {
	rv := RouteView{
		Name: human.Printable(r.Name), Farm: human.Printable(r.Farm), Chain: sanitizeAll(r.Chain), WhenEmpty: human.Printable(r.WhenEmpty),
		Requests: r.Requests, Empty: r.Empty, Split: r.Split, AutoAt: r.AutoAt, SessionCookies: r.SessionCookies,
	}
	if f == nil {
		return rv // no known members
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

// requestsPerBeat returns a farm's K (see RouteView.K), or false if it has no live nodes.
func requestsPerBeat(f *node.Farm, now time.Time) (k float64, ok bool) {
	sum, nodes := 0.0, 0
	for _, m := range f.Members {
		// Untrusted nodes do not report arrivals.
		if m.Node != nil && !m.Node.Untrusted && !m.IsSilent(now) {
			sum += FiniteOrZero(m.Service.Arrivals) * m.Node.Interval.Seconds()
			nodes++
		}
	}
	if nodes == 0 {
		return 0, false
	}
	return FiniteOrZero(sum / float64(nodes)), true
}

func herdingWarning(r RouteView) string {
	return fmt.Sprintf("route %s: the chain sorts by load metrics that all nodes share, and each "+
		"member gets about %s requests between beats (this should stay below %d), so requests "+
		"pile up on the same few members; use \"auto\" as its chain", strconv.Quote(r.Name), FormatDecimal(*r.K), herdingThreshold)
}

// hexHash formats a configuration hash for display.
func hexHash(h uint64) string { return fmt.Sprintf("%016x", h) }
