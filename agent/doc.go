// Package agent is the whole running program: it wires the parts that do not know each other, owns every goroutine, and
// decides in which order things come and go.
//
//	                 beats                                     requests
//	peers  ───────►  gossip  ──► merge ──► node.Snapshot ──►  proxy  ───────► members, own origin
//	       ◄───────    ▲                        │              │ ▲
//	                   │                        ▼              │ └── routes, chains (agent/config, candidacy)
//	              describe  ◄── sampler       status ◄─────────┘ outcomes, node.Live
//
// One goroutine merges what gossip heard, what we are ourselves and the physicals of the file into one immutable
// [node.Snapshot]; everything that decides or shows reads that, and [node.Live], which the proxy writes.
//
// # Farms that are told of
//
// Of the farms of the file and their physicals, people and programs tell over HTTP what they know ([athena] in the file, package
// status/athena); package agent/farm keeps it, the snapshot has it, and notes carry it to the agents whose file lists the same,
// over the transports that beats go by. So may this agent itself, of members that it checks (check in [[farm]]); what it finds
// stays here. Statistics that programs of this host push about this very node travel in its beats, for five minutes after each
// push.
//
// Farms need no [athena]: without it nobody here is told or answers programs, but routes lead to farms, and chains choose from them,
// all the same, also by what other agents were told. That is meant so. AthEngine Off, mod_athena's default, made the engine's path
// and the farms inert together; here a farm is inert if no route leads to it.
//
// # Coming and going
//
// An agent is a list of parts, which parts.go writes out in the order in which they come; internal/component says what a part is. Each has
// a file here or, where it needs little of the others, a folder in internal: accesslog, engine, listeners, mirror, neighbours.
//
// [New] opens all that can fail to open and starts nothing. [Agent.Run] starts everything and returns when all of it
// has ended. Asked to end, it first announces that it leaves and asks clients to close their connections, serves on for one
// interval for those who have not heard it yet, then stops accepting, waits for the requests under way, and goes. Sockets
// that a service manager passed (systemd.go) stay open behind it, so that clients wait there for the next agent.
//
// A reload ([Agent.Reload]) is all or nothing: a file with a mistake, or a port that cannot be opened, leaves everything
// as it was. Requests under way keep the routes they came in by. Certificates are read again, whether the file has changed
// or not; so is the key file, and by itself when it changes (keys.go). A listener that stays keeps its connections, whatever
// its options; one that goes lets its requests end, and upgraded connections live on as long as the agent.
//
// An upgrade (upgrade.go, successor.go) starts the program anew and hands each part's sockets and knowledge to it. Id, boot and the
// count of beats go on, so the others notice nothing. This process says no farewell, and stays until its last request has ended.
package agent
