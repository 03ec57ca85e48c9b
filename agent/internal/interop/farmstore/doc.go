// Package farmstore stores the states of farms (backend pools) and physicals (servers without an agent),
// and the statistics that programs push for physicals. It is the equivalent of mod_athena's shared
// memory, replicated to all agents of a cluster.
//
// # States
//
// As in mod_athena, there are three independent axes. Operators set on/off. Operators, scripts and
// health checks set up/down. As an extension, a physical can be set to drain instead of on or off,
// and then receives only requests of its sticky sessions. Farms have only these two axes.
//
// In/out is derived from the clock when [Store.Fill] is called; it cannot be set and uses no timer.
// A physical with expect_update starts as in, goes out when no statistics arrive for that long, and
// is in again with the next ones. An update without fields is a keep-alive and counts as
// statistics. A change of on/off or up/down does not.
//
// A physical is identified by name, so all farms that list it share its states and statistics.
// Fallbacks, expect_update and local health check results are per farm.
//
// # Conflict resolution
//
// On/off and up/down each carry a version: a counter in Unix milliseconds, greater than the one
// that the setting node knew, and that node's ID. The newest version wins regardless of origin,
// path and duplication, so all agents converge. Setting the current value again only updates the
// version. Newer statistics replace older ones. They carry an age, so wall clocks are never
// compared.
//
// # Notes
//
// Agents replicate updates in notes ([Store.Notes], [Store.Hear]), which are datagrams sent like
// beats. A change is sent once, within 50 ms, and repeats make up for loss. Each agent repeats all
// states that it knows, round-robin, every ten seconds but at no more than 20 notes per second.
// Large clusters slow down to 200 repeats per second in total, and with unicast an agent sends at
// most 512 datagrams per second. A starting agent asks for all states ([Store.StateRequest]).
//
// The agent that statistics were pushed to repeats them at the same rate for an hour, unless they
// are pushed more often anyway. Otherwise one lost datagram could put out a physical that is
// updated once a minute. Records for names that are not in the local configuration are ignored. Any
// host that may send beats may send notes.
//
// # Mirroring
//
// Updates can be mirrored over HTTP to another Athena API, possibly in another cluster
// ([Store.Changes], [Store.Mirror]; package agent/athena describes the format). States keep their
// versions, so the newest wins there too and an echo changes nothing. Statistics have no version,
// and transit time would make them look newer on every round trip. So an agent mirrors only
// statistics that were pushed directly to it, and the target spreads them only within its own
// cluster.
//
// # Persistence
//
// States are saved to states.json in the state directory with their versions, so that an old state
// received after a restart does not win. Statistics are not saved. A corrupt file is renamed for
// inspection. [Store.SetLayout] keeps the states, statistics and check results of the names that
// remain. A removed name is forgotten and starts afresh if it returns, unless another agent repeats
// its state.
package farmstore
