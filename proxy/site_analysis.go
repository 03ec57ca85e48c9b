package proxy

import "iter"

// Bypass describes requests that a route is meant to cover but that are served without its rules.
type Bypass struct {
	Route    int      // index of the route whose rules are skipped
	Settings []string // the skipped settings, by their names in the configuration file
	// By is the index of the route that serves the requests or replaces the rules. It is -1 if no
	// route matches and the local origin serves them.
	By int
	// Elsewhere reports that the requests differ from the route's in their host or port.
	Elsewhere bool
	// Inheritable reports that the settings are access rules.
	Inheritable bool
	// Example is such a request, as in "GET http://example.com/cart".
	Example string
	// Destination is set if the requests have other URLs than those of the route, but reach the
	// same place, as in `/admin on farm "web"`.
	Destination string
	// Unproven reports that the conditions were too complex to confirm or rule out the bypass. The
	// example is then approximate.
	Unproven bool
	// OtherFarm reports that the route has a farm of its own, and that Destination is the same path on
	// another farm.
	OtherFarm bool
}

// Bypasses returns the ways around the rules of the site's routes, except for those that a route
// with NoInherit declares intended. It returns at most ten for a route, and only one for
// settings that do not restrict access.
func (s *Site) Bypasses() (all []Bypass) {
	for _, b := range s.newTable(true).Bypasses() {
		all = append(all, Bypass(b))
	}
	return all
}

// Heirs yields the indexes of each route with a farm or a response that may inherit an access rule
// which it does not have itself, and of the route with that rule.
func (s *Site) Heirs() iter.Seq2[int, int] { return s.newTable(true).Heirs() }

// AccessDigests returns a digest of the access rules for each farm that clients can reach through
// the site. The digest is 0 for a farm without rules. Agents compare digests to find a host that
// serves what another host protects.
//
// Digests are sent to other hosts, so they must not reveal secrets. They do not depend on
// passwords or on the values with which conditions compare headers, cookies and the query, and
// they are too short to identify a path or a network. They also ignore port numbers and file
// names, which may differ between hosts with the same rules.
func (s *Site) AccessDigests() map[string]uint16 { return s.newTable(true).AccessDigests() }

// ReachableRoutes yields the indexes of the routes whose farm, redirect or response some client of
// the site's Listeners can reach, and -1 if the local origin serves requests without such a route.
// isClosed, which may be nil, reports whether an access rule of a route refuses every client. The
// setting is named as in the configuration file.
//
// In doubt, a route counts as reachable. The analysis does not evaluate conditions, and ignores the
// rules that a request gets only from its destination.
func (s *Site) ReachableRoutes(isClosed func(route int, setting string) bool) iter.Seq[int] {
	return s.newTable(true).ReachableRoutes(isClosed)
}

// IdentityConditions returns, by route index, an identity header that the route's condition reads.
// Such a header is always absent during routing, because the client's value has been removed.
func (s *Site) IdentityConditions() map[int]string { return s.newTable(true).IdentityConditions() }

// Opening describes requests that escape a header rule, or that an exemption for files admits
// although they name no such file.
type Opening struct {
	Route   int    // index of the route with the header rule or the access rule
	By      int    // index of the route that admits the requests, or -1 for the local origin
	Example string // as in [Bypass]
	// Header is the rule that does not apply. It is zero for an exemption.
	Header Field
	// FilesRegex matches only the paths that end in one of the exempt files.
	FilesRegex string
}

// Openings returns at most ten openings for each header rule, and one for each exemption.
func (s *Site) Openings() (all []Opening) {
	for _, o := range s.newTable(true).Openings(s.ClientHeader) {
		all = append(all, Opening(o))
	}
	return all
}
