package router

import (
	"slices"
	"strings"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
)

// Config holds the settings of a site that determine where a request goes.
type Config struct {
	Routes     *Routes // nil: none
	HasOrigin  bool    // a local origin serves the requests without a terminal route
	OriginFarm string  // the farm of that origin
	StatusPath string  // normalized; "": no status page
	// ListsAllNames says that a host which no route lists is not the name of a site.
	ListsAllNames bool

	// Only the analyses use these.
	Listeners     []Listener
	Fallbacks     map[string][]string // the farms to which each farm forwards
	TrustsProxies bool                // a proxy can declare a request to be https
}

// Listener holds the settings of a [backhand/proxy.Listener] that affect routing.
type Listener struct {
	Port                               uint16
	TLS, BehindTLS, NoClients, ToHTTPS bool
	Closed                             bool // only for ReachableRoutes
}

// Table routes the requests of a site, and analyzes its routes.
type Table struct {
	Config
	originRoute  *Route              // stands for the local origin; may be nil
	guardedNames map[string][]string // by farm; see other_names.go
}

// NewTable returns the table for c. It retains the contents of c, which must not change.
func NewTable(c Config) *Table {
	t := &Table{Config: c}
	if c.HasOrigin {
		t.originRoute = &Route{
			Farm: c.OriginFarm, farms: []string{c.OriginFarm}, index: -1,
			hostNames: []string{""}, isTerminal: true, rules: make([]*filter.Rule, len(ruleKinds)),
		}
	}
	t.indexGuardedNames()
	return t
}

// Request holds the parts of a client's request that select its routes.
type Request struct {
	Host string // normalized
	Path *urlpath.Path
	// Values is the input of conditions, and may be nil if there are none. A lookup sets its Path.
	Values  *when.Request
	Port    uint16 // of the listener
	IsHTTPS bool
	ToHTTPS bool // the listener redirects http to https
}

func (req *Request) newSearch() routeSearch {
	return routeSearch{port: req.Port, host: req.Host, req: req.Values}
}

// Find returns the routes of a request, reusing the memory of buf. It returns an error if a member
// could interpret the path in a way that has another destination or other access rules.
func (t *Table) Find(buf Matches, req *Request) (Matches, error) {
	s := req.newSearch()
	found := t.Routes.find(buf, s, req.Path.Normalized, 0)
	if !t.Routes.matchesOtherRoutes(found, s, req.Path) {
		return found, nil
	}
	return found, ambiguityCheck{t, s, req.Path, req.IsHTTPS, req.ToHTTPS}.run(found)
}

// IsAmbiguous reports whether the interpretations of the request's path match different routes.
func (t *Table) IsAmbiguous(req *Request) bool {
	s := req.newSearch()
	return t.Routes.matchesOtherRoutes(t.Routes.find(nil, s, req.Path.Normalized, 0), s, req.Path)
}

// MatchStatusPath reports whether path belongs to the status page. As with routes, all its
// interpretations must agree. The path without the trailing slash matches too, so that access is
// checked before the redirect.
func (t *Table) MatchStatusPath(path *urlpath.Path) (bool, error) {
	matches := t.isStatusPath(path.Normalized)
	if other := path.FindAmbiguity(func(reading string, _ urlpath.Quirks) bool { return t.isStatusPath(reading) != matches }); other != 0 {
		return false,
			failure.NewAmbiguousPath(other.AmbiguousPart(path.Raw), "only some interpretations "+
				"match the status page")
	}
	return matches, nil
}

// isStatusPath reports whether path is under the status path, or equals it without the final slash.
func (t *Table) isStatusPath(path string) bool {
	if t.StatusPath == "" {
		return false
	}
	path = urlpath.WithoutParameters(path)
	return strings.HasPrefix(path, t.StatusPath) ||
		(len(path)+1 == len(t.StatusPath) && strings.HasPrefix(t.StatusPath, path))
}

// mayBeHTTPS reports whether requests on a listener can escape a redirect to HTTPS.
func (t *Table) mayBeHTTPS(l Listener) bool {
	return l.TLS || l.BehindTLS || t.TrustsProxies
}

// farmsReachedBy returns the farms of r, followed by their fallbacks and theirs.
func (t *Table) farmsReachedBy(r *Route) []string {
	farms := slices.Clone(r.farms)
	for i := 0; i < len(farms) && r != t.originRoute; i++ {
		for _, next := range t.Fallbacks[farms[i]] {
			if !slices.Contains(farms, next) {
				farms = append(farms, next)
			}
		}
	}
	return farms
}
