// Package sharedip keeps shared (virtual) IP addresses on hosts whose agents are ready, like
// Wackamole.
//
// Each host runs two processes. The privileged [Manager] changes addresses and sends ARP, but has
// no keys and opens no port. The unprivileged agent's [ClaimTable] broadcasts the manager's [Claim]
// in gossip notes and collects those of peers. Ten times per second the manager sends a [Report],
// receives a [ClusterView], and decides on its own (election.go):
//
//   - A free address goes to the host that holds the fewest. Each further host waits half a second
//     longer than the previous one, so hosts need not agree.
//   - No host takes an address that still answers ARP or neighbor discovery, so lost notes cause no
//     failover.
//   - The kernel expires an address that is not renewed, so a killed or frozen manager leaves
//     nothing behind.
//   - Of two holders, the one that recently saw more peers keeps the address and announces it
//     again.
//   - Moving an address breaks connections, so a holder releases it only if its agent is draining,
//     leaving or gone, or if it holds two more than another host. It first lets the open requests
//     finish, for as long as the move can wait (handover.go).
//   - A holder that cannot serve, because it reaches no member or is cut off from the clients
//     (link_monitor.go), yields only to a host that can. It learns of one from its claim or, if it
//     hears no notes, from its probes for the address.
//
// The manager reads the addresses from the configuration file itself, so a compromised agent cannot
// make it take, say, the router's address.
package sharedip
