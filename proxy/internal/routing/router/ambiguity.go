package router

import (
	"slices"
	"strings"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/route"
)

// A request follows the routes of its normalized path, but a member may interpret the path in
// another way. That is harmless if, for each interpretation, a request with an unambiguous path
// reaches the same destination under the same access rules.

// The reasons for rejecting an ambiguous path.
const (
	otherFarm              = "another interpretation leads to a different farm or response"
	otherDestination       = "another interpretation is rewritten differently"
	otherAccessRules       = "another interpretation has different access rules"
	otherHeaderRules       = "another interpretation has different header rules"
	otherScheme            = "another interpretation requires HTTPS"
	tooManyInterpretations = "it has too many interpretations"
)

// matchesOtherRoutes reports whether an interpretation of path may match other routes than found.
func (rs *Routes) matchesOtherRoutes(found Matches, s routeSearch, path *urlpath.Path) bool {
	return path.FindAmbiguity(func(other string, w urlpath.Quirks) bool {
		var buf [4]*Route
		return !slices.Equal(rs.find(buf[:], s, other, w), found)
	}) != 0
}

// ambiguityCheck compares the interpretations of one request's path.
type ambiguityCheck struct {
	table             *Table
	search            routeSearch
	path              *urlpath.Path
	isHTTPS           bool
	listenerRedirects bool // see Listener.ToHTTPS
}

// interpretation is the fate of a request with a normalized path.
type interpretation struct {
	routing   Matches
	forwarder *Route         // the terminal route, the route of the local origin, or nil
	rules     []*filter.Rule // the access rules, with those of the destination
	target    destination    // its farm is "" if no member receives the request
	isValid   bool           // the rewrite and the search for rules have succeeded
}

// hasFarmsOf reports whether both interpretations lead to members, and of the same farms.
func (i interpretation) hasFarmsOf(other interpretation) bool {
	return i.target.farm != "" && i.target.farm == other.target.farm && slices.Equal(i.forwarder.farms, other.forwarder.farms)
}

// run returns an error unless the request may follow found, the routes of its normalized path.
func (c ambiguityCheck) run(found Matches) error {
	own, reason := c.interpret(found, c.path.Normalized, urlpath.Parse), tooManyInterpretations
	w := c.path.FindAmbiguity(func(path string, w urlpath.Quirks) bool {
		routes := c.table.Routes.find(nil, c.search, path, w)
		if slices.Equal(routes, found) {
			return false
		}
		difference := c.compare(own, c.interpret(routes, path, literalPath), path, w)
		if difference != "" {
			reason = difference
		}
		return difference != ""
	})
	if w != 0 {
		return failure.NewAmbiguousPath(w.AmbiguousPart(c.path.Raw), reason)
	}
	return nil
}

// literalPath returns a path that has been interpreted already.
func literalPath(path string) urlpath.Path { return urlpath.Path{Raw: path, Normalized: path} }

func (c ambiguityCheck) interpret(routes Matches, path string, parse func(string) urlpath.Path) interpretation {
	routing, access := routes.Split()
	i := interpretation{routing: routing, forwarder: routing.Terminal(), isValid: true}
	i.rules = AppendRules(nil, nil, access, len(routing))
	if i.forwarder == nil {
		i.forwarder = c.table.originRoute
	}
	if i.forwarder == nil || i.forwarder.Farm == "" {
		return i
	}
	search, query := c.search, ""
	if search.req != nil { // otherwise no route has a template
		query = search.req.Query
	}
	i.target, i.isValid = i.forwarder.destinationOf(search.host, path, query)
	if i.isValid && c.table.ChecksDestination(i.forwarder, search.host) {
		if search.req != nil {
			search.req = withQueryOf(search.req, i.forwarder, i.target)
		}
		a := Arrival{table: c.table, search: search, routing: routing, access: access}
		a.target, a.query = parse(i.target.path), i.target.query
		var err error
		i.rules, err = a.AppendRules(i.rules)
		i.isValid = err == nil
	}
	return i
}

// compare returns the reason why a request cannot follow own although a member may interpret its
// path as path, or "".
func (c ambiguityCheck) compare(own, other interpretation, path string, w urlpath.Quirks) string {
	if own.forwarder == other.forwarder {
		return c.compareRules(own, other)
	}
	if !own.hasFarmsOf(other) {
		return otherFarm
	}
	// A rewrite relies on its prefix being at the beginning of the raw path.
	if own.forwarder.To != "" && !prefixCovers(own.forwarder.prefix, urlpath.WithoutParameters(path)) {
		return otherDestination
	}
	received := own.target
	if own.forwarder.template != nil {
		received.path = urlpath.NormalizeWith(received.path, w)
	} else {
		received, _ = own.forwarder.destinationOf(c.search.host, path, received.query)
	}
	if reason := c.compareRules(own, other); reason != "" || received == other.target {
		return reason
	}
	// The client could also have asked for the rewritten path itself.
	direct := c.interpret(c.table.Routes.find(nil, c.search, received.path, w), received.path, literalPath)
	if !own.hasFarmsOf(direct) || direct.forwarder.rewrites() {
		return otherDestination
	}
	return c.compareRules(own, direct)
}

// compareRules is the part of compare that examines the rules.
func (c ambiguityCheck) compareRules(own, other interpretation) string {
	switch {
	case !own.isValid || !other.isValid:
		return otherDestination
	case !areSameRules(own.rules, other.rules):
		return otherAccessRules
	case !c.isHTTPS && c.requiresHTTPS(other.routing) && !c.requiresHTTPS(own.routing):
		return otherScheme
	// A header rule can protect a path: it may replace a client's header or add a security policy.
	case !editsAll(own.routing, other.routing, requestFields, editsSameHeader),
		!editsAll(own.routing, other.routing, responseFields, editsSameHeader):
		return otherHeaderRules
	// With dot segments, a client could take a route's credentials to any other path.
	case urlpath.HasDotSegment(c.path.Raw) &&
		!editsAll(other.routing, own.routing, requestFields, func(a, b route.Field) bool { return a == b }):
		return otherHeaderRules
	}
	return ""
}

func (c ambiguityCheck) requiresHTTPS(routing Matches) bool {
	return (c.listenerRedirects && !routing.NamesPort()) ||
		routing.first(func(r *Route) bool { return r.Redirect == route.RedirectHTTPS }) != nil
}

func requestFields(r *Route) []route.Field  { return r.RequestFields }
func responseFields(r *Route) []route.Field { return r.ResponseFields }

func editsSameHeader(a, b route.Field) bool {
	return strings.EqualFold(a.Name, b.Name) && a.Add == b.Add && a.Regex == b.Regex
}

// editsAll reports whether the routes of a have a counterpart of each header rule of b.
func editsAll(a, b Matches, fieldsOf func(*Route) []route.Field, same func(a, b route.Field) bool) bool {
	for _, r := range b {
		for _, want := range fieldsOf(r) {
			isSame := func(f route.Field) bool { return same(f, want) }
			if a.first(func(r *Route) bool { return slices.ContainsFunc(fieldsOf(r), isSame) }) == nil {
				return false
			}
		}
	}
	return true
}
