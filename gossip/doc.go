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
// ([Gossiper.SendNote], [Config.OnNote]). Notes use the same transports and authentication as beats. A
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
//
// # Limits of unicast
//
// A peer that does not answer is asked less and less often, and the datagrams per second are
// bounded. An answer has at most three times the bytes of the question, so the agent is no
// amplifier. Of several agents that share one address and port, only the newest gets unicast. The
// agent also rejoins the group now and then, which may be enough for a switch.
//
// With memberlist, the nodes that departed last keep getting beats, so service resumes within three
// beats after a partition heals. If one side was restarted meanwhile, it waits for the next
// retry of the seeds.
package gossip
