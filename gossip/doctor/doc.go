// Package doctor diagnoses why beats do not arrive and summarizes the cause in one sentence.
//
// [Examine] sends and receives beats for a few seconds and gathers [Facts] from the interfaces,
// /proc, received datagrams and the peers' status pages. [Judge] runs a tree of checks on these
// facts alone, one check per step of a beat's path. The children of a failed check are skipped,
// since they would fail for the same reason, unless the failure affects only some peers.
//
//	configuration           the configuration file has no errors
//	  agent                 (note) the local agent is running with this configuration
//	  interface             exists, has this node's address, is up and supports multicast
//	    mtu                 is at least 1,280
//	    buffer              (note) the UDP receive buffer limit allows for a burst of beats
//	    port                for each destination in gossip.send: free, or shared with agents
//	      sending           beats can be sent
//	        ttl             beats can reach the peers; a broadcast address matches the interface
//	          loopback      our own beats come back; otherwise a local firewall drops them
//	            elsewhere   beats do not arrive on another interface
//	              rp_filter the reverse path filter does not drop beats
//	                firewall every datagram that arrives on the interface reaches a socket
//	                  version, cluster, accept, keys, address, peers: see below
//	    port                for gossip.peers: gossip.listen, unless a local agent has bound it
//	      sending, rp_filter, firewall, version, cluster, accept, keys, address, peers
//	  names                 the hosts in gossip.peers resolve
//	    answers             each of them sends beats
//	  seeds                 the memberlist seeds resolve
//	    doors               the seeds accept connections
//	      members           the agent receives beats from another node
//	  identity              no other host has our node ID
//	  silent                (note) nodes that have stopped sending beats to the agent
//	  findings              (note) the agent's own findings
//	  hears                 the peers' status pages list us; otherwise traffic is one-way
//	  requests              the agent can hop or connect to each member; each route has a member
//	  clocks                (note) wall clocks differ, which is harmless
//
// The last six checks of each destination examine the received beats:
//
//	version                 the protocol version is supported
//	  cluster               they belong to our cluster
//	    accept              the sender is in gossip.accept; otherwise a CIDR is suggested
//	      keys              this host and its peers have each other's encryption keys
//	        address         the announced address is in gossip.accept
//	          peers         a peer exists; otherwise suspect IGMP snooping without a querier
//
// If the local agent is running, the doctor shares its multicast port and relies on its beats.
// Otherwise the doctor sends its own, to which peers reply at once as to any new node. They have a
// random ID, the name "doctor on HOST", the leaving state and no farms, so the doctor never
// receives requests. Peers list it as departed for about 20 seconds, and send it no commands.
//
// # Trust
//
// Datagrams and status pages are untrusted. The sources, nodes and bytes stored are limited, peers
// are queried only at addresses in gossip.accept, and output is stripped of terminal control
// characters. An attacker can at most make a check fail.
package doctor
