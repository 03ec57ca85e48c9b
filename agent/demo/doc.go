// Package demo runs a whole cluster on one machine over loopback. Five agents listen on 127.0.0.1
// to 127.0.0.5 and use real configuration files and real multicast on lo (with TTL 0, so nothing
// leaves the machine). Their simulated origins differ in speed, and one periodically crashes and
// restarts. The demo needs no root privileges or configuration.
//
// Two more servers, on 127.0.0.6 and 127.0.0.7, run no agent and form a mod_athena-style farm. Each
// pushes its job count over HTTP to a different agent. The load balancer routes by that count plus
// the requests it has sent since, so while one server runs a background job the other gets the
// traffic. Every agent also answers Athena API queries.
//
// Agents that share a kernel would all announce the same load average, so each simulated origin
// supplies its node's host metrics. The status page says so.
package demo
