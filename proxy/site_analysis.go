package proxy

import (
	"iter"

	"backhand/proxy/route"
)

// Bypasses returns the ways around the rules of the site's routes, except for those that a route
// with NoInherit declares intended. It returns at most ten for a route, and only one for
// settings that do not restrict access.
func (s *Settings) Bypasses() []route.Bypass { return s.newTable(true).Bypasses() }

// DefaultFarm returns the farm of the local origin that serves the requests without a route, or "".
func (s *Settings) DefaultFarm() string {
	if o := s.findDefaultOrigin(); o != nil {
		return o.Farm
	}
	return ""
}

// Heirs yields the indexes of each route with a farm or a response that may inherit an access rule
// which it does not have itself, and of the route with that rule.
func (s *Settings) Heirs() iter.Seq2[int, int] { return s.newTable(true).Heirs() }

// AccessDigests returns a digest of the access rules for each farm that clients can reach through
// the site. The digest is 0 for a farm without rules. Agents compare digests to find a host that
// serves what another host protects.
//
// Digests are sent to other hosts, so they must not reveal secrets. They do not depend on
// passwords or on the values with which conditions compare headers, cookies and the query, and
// they are too short to identify a path or a network. They also ignore port numbers and file
// names, which may differ between hosts with the same rules.
func (s *Settings) AccessDigests() map[string]uint16 { return s.newTable(true).AccessDigests() }

// ReachableRoutes yields the indexes of the routes whose farm, redirect or response some client of
// the site's Listeners can reach, and -1 if the local origin serves requests without such a route.
// isClosed, which may be nil, reports whether an access rule of a route refuses every client. The
// setting is named as in the configuration file.
//
// In doubt, a route counts as reachable. The analysis does not evaluate conditions, and ignores the
// rules that a request gets only from its destination.
func (s *Settings) ReachableRoutes(isClosed func(route int, setting string) bool) iter.Seq[int] {
	return s.newTable(true).ReachableRoutes(isClosed)
}

// IdentityConditions returns, by route index, an identity header that the route's condition reads.
// Such a header is always absent during routing, because the client's value has been removed.
func (s *Settings) IdentityConditions() map[int]string { return s.newTable(true).IdentityConditions() }

// Openings returns at most ten openings for each header rule, and one for each exemption.
func (s *Settings) Openings() []route.Opening { return s.newTable(true).Openings(s.ClientHeader) }
