// Package sharedip keeps shared addresses on hosts whose agents are ready, as Wackamole did.
//
// Two processes on each host take part. The [Manager] may change addresses and speak ARP; it has no keys and opens no port. The agent
// has no such rights; its [ClaimTable] tells the keeper's [Claim] to the other agents in notes, and collects theirs. Ten times a second
// the keeper hands in a [Report], gets [ClusterView], and decides alone (decide.go):
//
//   - A free address is for the host that holds the fewest. Each other host waits half a second longer than the one before it, so
//     that hosts need not agree.
//   - The wire has the last word. Nobody takes an address for which somebody answers ARP or neighbour discovery: lost notes move
//     nothing.
//   - The kernel forgets an address that is not renewed: a keeper that is killed or frozen leaves nothing behind.
//   - Of two holders, the one stays that heard more nodes a moment ago, and announces it again.
//   - A move cuts connections, so a holder lets go only for a reason: its agent drains, leaves or is gone, or it has two more than
//     another host.
//
// The keeper reads the addresses from the file itself: an agent that was broken into cannot have it take the router's.
package sharedip
