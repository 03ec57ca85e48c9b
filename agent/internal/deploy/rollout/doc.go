// Package rollout decides when a host may leave its farms for a deployment. It has no sockets,
// clock or disk: the agent passes in a [View], saves the [Record] and announces the [Beat].
//
// # Acknowledgments
//
// A deployment is a series of steps. For each, the host announces a new random token, and every
// agent repeats the tokens that it sees in its own beats. A beat that repeats the token was built
// after its sender learned of the step, however long the network delayed it. The host advances only
// on such beats, so lost beats and partitions delay a deployment but cannot make it unsafe. No time
// is compared between hosts.
//
// # Turns
//
// Hosts take turns by Lamport's bakery algorithm, with an acknowledgment in place of each read of
// shared memory. A host announces [Choosing], and once all members of its farms have acknowledged
// that, draws a ticket above theirs. It announces the ticket, and once that is acknowledged too,
// counts the members that are out or have a lower ticket. It takes its turn if they
// leave room in every farm.
//
// Of any set of hosts that have a turn, the one with the highest ticket has counted all the others:
// a host that drew its ticket after its acknowledgment would have drawn a higher one. A waiting
// host that restarts draws again, so only a turn that was taken needs to be on disk.
//
// The members come from a [Roster], which outlasts restarts and the gossip table. An agent saves a
// member there before it acknowledges that member's token.
//
// # Objections
//
// Beats do not show which members a front can reach, or whose requests fail. So an agent
// adds a [Report] to its acknowledgment, and keeps it current until the program starts. A host with
// an [Objection] takes no turn. If it has one already, it returns to service and queues again. It
// does the same if it cannot finish draining because a front is silent.
//
// A host needs every acknowledgment to leave its farms, but none to return to them.
//
// # Verdicts
//
// A release that fails the host's own requests is [Bad] before the host returns. After that,
// package trial judges it by those of visitors. The host announces the [Verdict], and all agents
// turn it into objections, which older hosts understand too. While it is [Pending], the next host
// may drain, but neither stops serving its sessions nor runs its program. After the verdict [Bad], the host
// is [Failed] for as long as the other members serve more.
//
// # Farms
//
// A [Host] deploys either all farms or one. An agent runs one for each, and gives it a [View] of
// only its farms. A beat lists their announcements; see [NewBeat].
package rollout
