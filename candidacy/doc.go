// Package candidacy chooses the member (backend server) for a request. A [Chain] is a balancing
// policy: an ordered list of candidacy functions, configured as
//
//	chain = ["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]
//
// Each function filters or reorders the candidates, and the first remaining candidate is chosen.
// Functions that come from mod_backhand keep their original names.
//
// The package opens no sockets, reads no clock and starts no goroutines. Its only mutable globals
// are buffer pools. A function sees an immutable [node.Snapshot] and a [Request], which supplies
// time and randomness.
//
// The default chain, [Auto], is based on simulations and tests on real hosts. Beats (heartbeats)
// carry values that change slowly. Each front (load balancer) learns the current load from its own
// responses, because shared data makes all fronts choose the same member (herding).
//
// A host that is both front and member keeps a request only if a hop would gain nothing; see
// staysLocal. In a simulation (24 hosts, five of them slow, 50 to 85% load), serving locally whenever
// a slot was free raised mean latency by 7 to 18%, because slow hosts kept requests.
//
// A program that embeds the agent registers its own functions with [Registry.Add], and
// candidacytest.Check verifies the contract of [Func]. contrib/docs/internals/development.md has the
// steps for a built-in function.
package candidacy
