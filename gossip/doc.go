// Package gossip announces this node's load to the cluster in a periodic heartbeat, called a beat,
// and receives the beats of the other nodes.
//
// A [Gossiper] owns the sockets, one goroutine per socket, and the node table. It sends each beat
// on every [Transport] and ignores duplicates. It filters incoming beats by source address, then by
// cluster name and, if keys are configured, by authentication (see package wire). The size of the
// table is bounded regardless of the input.
//
// # Notes
//
// A note is a one-off message to all other nodes about something other than the sender's own host
// ([Gossiper.Tell], [Config.Told]). Notes use the same transports and authentication as beats. A
// note is accepted only once, and only from a node whose beats are being received, so the filters
// for beats also apply to notes. Delivery is unreliable: senders must repeat important notes.
//
// # Network failures
//
// The most common failure is silent loss of UDP traffic, so a Gossiper monitors the network and
// reports diagnostics ([Gossiper.Findings]). It reopens sockets whose interface was renamed,
// readdressed or replaced ([Watch]).
//
// A peer whose beats stop arriving by multicast or broadcast is asked for them by unicast, at the
// same port (direct.go). The agent stores the peers' addresses ([Gossiper.PeerAddresses]), so this
// also works after a restart.
package gossip
