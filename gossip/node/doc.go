// Package node describes cluster members, and measures and judges them. It does no I/O and imports
// only the standard library, so every other package can use it.
//
// A [Meter] measures the local web server, learns its capacity and limits it in an overload. [Live]
// records this agent's requests to a member, and [NewSnapshot] compares the members of each farm.
// contrib/docs/internals/architecture.md maps these mechanisms to files.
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
package node
