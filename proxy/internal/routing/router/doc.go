// Package router interprets routes. It finds the routes of a request, selects the rules that apply
// to it, and analyzes a site's access rules. The proxy runs the rules and forwards the request.
//
// [Compile] turns settings into [Routes], and [NewTable] adds the rest of the site. For a request,
// [Table.Find] returns the [Matches], [AppendRules] selects their rules, and [Arrival.AppendRules]
// adds those of the destination.
//
// # Invariants
//
//   - No other package implements precedence or inheritance. The analyses confirm their results
//     with the lookup that requests use.
//   - Routes and tables are immutable, and know nothing of connections, members or the clock.
//   - Routing a plain request takes no lock and allocates nothing.
//   - A [Route] does not refer to its table, because a long request retains it across reloads.
//   - Access is judged by the farm and path that a request finally reaches, in every way that a
//     member may interpret the path.
//   - An identity header never has the client's value; see [Table.IndexIdentities].
//   - Access digests and the names of shared rate limits are the same in all versions.
//
// # Example
//
// A site has three routes:
//
//	A  path = "/"       farm = "web"
//	B  path = "/admin"  allow = "10.0.0.0/8"
//	C  path = "/en"     to = "http://web/"
//
// A request for /admin/users matches B and then A. B only adds a rule. A is the terminal route,
// which decides where the request goes.
//
// A destination is a farm with the path and query that a member receives, here /admin/users on
// web. A request for /en/admin/users has the same destination, although it does not match B.
//
// An entrance is a route by which requests reach a farm, directly or as a fallback. A and C are the
// entrances of web.
//
// A guard is an access rule together with the terminal route, its forwarder, that maps the rule's URLs
// to destinations. The allow rule of B, with the forwarder A, guards everything under /admin on web.
//
// An arrival is one request at its destination, after its own rules have admitted and rewritten it.
// The arrival of /en/admin/users works backward from its destination to the other URLs that lead
// there. It finds /admin/users and its guard, so the allow rule applies.
//
// That covers only one host and port. If B had a port, C would admit every client of the others.
// [Table.Bypasses] finds that without a request: it compares each guard with each entrance.
package router
