// Package kinds measures what each kind of page costs the servers, in the whole cluster.
//
// An agent times the requests at its own origins, and those that it sends to members without an
// agent. It sends the sums to all others in gossip notes, so each agent has the cluster's costs for
// its history without asking for them.
//
//	names.go     which kind a request belongs to
//	sites.go     which host names a kind may show
//	meter.go     the sums of this agent's requests
//	times.go     the statistics of some times
//	note.go      the format of the notes
//	ledger.go    the recent times of each kind on each host
//	recording.go the times before and after a deployment, for its verdict
//	component.go the lifecycle
package kinds
