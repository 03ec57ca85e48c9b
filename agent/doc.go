// Package agent implements the backhand daemon. It connects the otherwise independent packages,
// owns every goroutine, and orders startup and shutdown. To embed an agent in a program, see
// contrib/docs/install.md.
//
//	                 beats                                     requests
//	peers  ───────►  gossip  ──► merge ──► node.Snapshot ──►  proxy  ───────► members, own origin
//	       ◄───────    ▲                        │              │ ▲
//	                   │                        ▼              │ └── routes, chains (candidacy)
//	              local node ◄── sampler      status ◄─────────┘ outcomes, node.Live
//
// One goroutine merges the peers known from gossip, the local node and the configured physicals
// (static servers) into an immutable [node.Snapshot]. Balancing and status code read only that
// snapshot and the [node.Live] counters, which the proxy updates.
//
// # Files
//
// A feature lives in a package under internal, and receives the values that it uses, never the
// Agent. This package keeps what needs several features at once:
//
//	wiring    agent.go, components.go, and a file for each feature with much wiring, such as
//	          deploy.go, dns_failover.go and certificates.go
//	changes   reload*.go, upgrade.go, systemd.go, keys.go, state_saver.go
//	cluster   local_node.go and snapshot.go, which describe this node and merge it with its peers;
//	          member_*.go, notes.go, shared_address*.go
//	requests  routes.go, farms.go, readiness.go
//	status    status.go, findings.go, diagnostics.go
//	commands  control_server.go and drain.go; package control has their types and the client
//
// # Pushed state
//
// Operators and programs can push the state and statistics of configured farms and physicals
// through the Athena API ([athena] in the configuration). Package farmstore stores them,
// snapshots include them, and gossip notes replicate them over the beat transports to agents that
// list the same farms. Results of this agent's own health checks (check in [[farm]]) go to the same
// store but stay local. Statistics pushed about this node travel in its beats for five minutes
// after each push.
//
// Farms deliberately work without [athena]. The agent then serves no API, but routes still use
// farms and chains still see state pushed to other agents. In mod_athena, "AthEngine Off" disabled
// both the API and the farms; here a farm is unused only if no route leads to it.
//
// # Lifecycle
//
// An agent is a list of components (see package component), which components.go gives in start
// order. Package cluster asks peers, and package statedir owns node.state_dir.
//
// [New] opens everything that can fail and starts nothing. [Agent.Run] starts the components and
// returns when all have stopped. On shutdown the agent announces that it is leaving, asks clients
// to close their connections, and serves for one more beat interval so that peers can notice. It
// then stops accepting and waits for in-flight requests. Sockets inherited from a service manager
// (systemd.go) stay open, so clients queue there for the next agent.
//
// A reload ([Agent.Reload]) is atomic: a configuration error or a port that cannot be opened
// changes nothing. In-flight requests keep their routes. Certificates and the key file are always
// reread, and also when their files change. A listener that stays keeps its connections even if its
// options change. A removed listener finishes its requests, and its upgraded connections last as
// long as the agent.
//
// An upgrade (upgrade.go) starts a new process and hands it each component's sockets and state. The
// node ID, boot number and beat sequence continue, so peers notice nothing. The old process does
// not announce that it is leaving, and exits after its last request.
package agent
