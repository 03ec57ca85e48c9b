// Package node describes cluster members, and judges them. It does no I/O, so every other package
// can use it.
//
// [Live] records this agent's requests to a member, and [NewSnapshot] compares the members of each
// farm. Package admit measures the local web server, and limits it in an overload.
//
// # Terms
//
//	agent       the running backhand process
//	node        a host that runs an agent; a peer is any other node
//	front       an agent that accepts client requests (load balancer)
//	physical    a configured server without an agent (static server; mod_athena's term)
//	member      a node or physical that serves a farm (backend server)
//	farm        a named set of members for one service (backend pool, upstream)
//	cluster     all nodes that share a cluster name and receive each other's beats
//	origin      the web server behind an agent, on the same host
//	beat        a node's periodic load announcement (heartbeat)
//	age         the time since a member's last beat arrived, plus the sample's age when sent
//	candidate   a member under consideration by a chain
//	chain, step a route's ordered candidacy functions (balancing policy); one call in it
//	route       a host, path and file pattern, mapped to a farm and a chain
//	hop         forwarding a request from one agent to another, at most once per request
//
// # mod_backhand's names
//
// mod_backhand's server record, as exposed by Apache::Backhand, maps to these fields:
//
//	hostname    Node.Name
//	mtime       Node.Heard, by the receiver's clock
//	contact     Node.Addr
//	arriba      Stats.Speed
//	aservers    Service.Workers - Service.Busy
//	nservers    Service.Workers
//	load        Stats.Load1 (theirs is multiplied by 1000)
//	load_hwm    Snapshot.HighWater (theirs never falls, ours decays)
//	cpu         Stats.CPUIdle (theirs is multiplied by 1000)
//	ncpu        Stats.CPUs
//	tmem, amem  Stats.MemTotal, Stats.MemAvailable (bytes)
//	numbacked   Service.Served
//	tatime      Service.ServeTime
//
// # The mechanisms of auto
//
// Each entry has the mechanism's files, the bound on its harm, and a test that fails without it.
// Before adding a mechanism, compare TestWorkloadGeneratedSites with and without it.
//
//   - Cost, ties, sessions (candidacy/by_traffic.go): least connections among equals.
//     TestByTraffic.
//   - Weights (candidacy/by_traffic_weights.go): a member's share of the requests in flight.
//     TestAutoRespectsWeights.
//   - Current load (reported_load.go): an old report yields to a lower beat.
//     TestWorkloadsWithManyFronts.
//   - Other work (other_share.go, host_history.go, open_requests.go): a host looks at most full,
//     and only while the others serve a class well. TestOtherWorkLooksAtMostFull,
//     TestResponsesOutrankBeats.
//   - Refusals (candidacy/or_else.go): two per request. TestOrElse.
//   - Recent errors (candidacy/by_error.go): end with a success. TestWorkloadsAfterAnOutage.
//   - Slow members (penalty.go, class.go): a tenth of the share remains. TestLocalHostIsPreferred.
//   - Implausibly quick members (penalty.go, class.go): half of the share remains.
//     TestWorkloadsWithADefaultPage.
//   - Demotion for errors and 4xx (outlier.go, rejection.go): half of a farm, with trial requests.
//     TestWorkloadsWithOneBadMember.
//   - Learned capacity (package admit): at least half of the median, and at most
//     what full CPUs serve. TestFullCPUsBoundTheCapacity,
//     TestWorkloadsWithLearnedCapacity.
//   - Refuted capacity (farm_capacity.go, relative_time.go): counts as the median.
//     TestGuaranteeGuessedCapacityYieldsToMeasurements.
//   - Sessions leave a broken member (session_failures.go): only clients that have met a failure,
//     unless it is demoted. TestRandomSessionFaults.
//   - Sessions wait for a member that is away (absence.go): 15 s, or 90 s if that is planned.
//     TestRandomUsersCannotTellAFarmFromOneServer.
//   - Long polls (activity.go, proxy/activity.go): a verdict lasts 30 s.
//     TestWorkloadsWithIdleStreams.
//   - Stalled members (proxy/overdue.go): ends with a timely response.
//     TestWorkloadsWithDeploysAndPauses.
//
// Package admit lists the mechanisms for an overload.
//
// # A member's health
//
// On a path that has never responded, only a browser's page load can hang, because other requests
// may be long polls. A request that may be in another agent's queue counts only once that member
// stops serving. A deployment discards failed pages and hangs. A demoted member stays failing when
// the better members leave, until it serves such a request.
package node
