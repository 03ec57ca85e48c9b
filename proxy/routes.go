package proxy

import (
	"slices"
	"sync"

	"backhand/candidacy"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/internal/upstream/hedging"
	"backhand/proxy/route"
)

// Routes is an immutable routing table.
type Routes struct {
	set *router.Routes
	all []*balancedRoute // by the index of the route

	sessions map[string]*candidacy.Sessions // by farm
}

// NewRoutes compiles the routes, or returns all their errors.
//
// Precedence is by port, then exact host, wildcard host (longest first), longest path, file
// patterns, condition, and finally list order. As an exception, a route with an Answer of 400 or
// more and patterns or a condition precedes longer paths.
func NewRoutes(list []route.Route) (*Routes, error) {
	set, err := router.Compile(list, newServiceFarm)
	if err != nil {
		return nil, err
	}
	rs := &Routes{set: set}
	for _, r := range set.All() {
		b := &balancedRoute{Route: &r.Route, label: r.Label()}
		b.prefix, b.to = r.ReversiblePrefixes()
		b.addSides()
		rs.all = append(rs.all, b)
	}
	rs.sessions = newSessions(rs)
	for _, b := range rs.all {
		b.sessions = rs.sessions[b.Farm]
	}
	return rs, nil
}

// Farms returns the farms that can serve requests to which the rules of the i-th route apply.
func (rs *Routes) Farms(i int) []string { return rs.set.Farms(i) }

// compiled returns the router's form of the routes, or nil if rs is nil.
func (rs *Routes) compiled() *router.Routes {
	if rs == nil {
		return nil
	}
	return rs.set
}

// balancedRoute holds the settings and state that a request needs once it has been routed.
type balancedRoute struct {
	*route.Route // read-only
	latency      hedging.RouteLatency
	label        string // unique name for metrics and logs
	prefix, to   string // for mapping the URLs in responses back

	sessions      *candidacy.Sessions // of its farm; nil if they must be looked up
	sides         []*balancedRoute    // see addSides; nil without Split
	derivedRoutes sync.Map            // see applyChain
}

// copySettings returns a route with its own copy of the settings of r, and without state.
func (r *balancedRoute) copySettings() *balancedRoute {
	return &balancedRoute{Route: new(*r.Route), label: r.label, prefix: r.prefix, to: r.to}
}

var defaultErrorOn = []int{500, 502, 503, 504} // read-only

// DefaultErrorOn returns the default of route.Route.ErrorOn.
func DefaultErrorOn() []int { return slices.Clone(defaultErrorOn) }

// isErrorStatus reports whether status counts as a member's failure. r may be nil.
func (r *balancedRoute) isErrorStatus(status int) bool {
	if r == nil || r.ErrorOn == nil {
		return slices.Contains(defaultErrorOn, status)
	}
	return slices.Contains(r.ErrorOn, status)
}

// applyChain returns a route like base, which has a farm, with the chain of r.
func (r *balancedRoute) applyChain(base *balancedRoute) *balancedRoute {
	known, ok := r.derivedRoutes.Load(base)
	if !ok {
		derived := base.copySettings()
		derived.Chain = r.Chain
		derived.addSides()
		known, _ = r.derivedRoutes.LoadOrStore(base, derived)
	}
	return known.(*balancedRoute)
}

func (r *balancedRoute) hedgingEnabled() bool { return r.Hedge }
