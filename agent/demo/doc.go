// Package demo runs a whole cluster on one machine over loopback. Three identical hosts listen on
// 127.0.0.1 to 127.0.0.3 and use real configuration files and real multicast on lo (with TTL 0, so
// nothing leaves the machine). The demo needs no root privileges or configuration.
//
// While simulated visitors browse the site, a host joins, one directory breaks on another host, a
// crawler overloads the farm, and the database stops. The agents have no tuning, only keep_copies.
// The demo prints the results that its clients measured.
//
// Agents that share a kernel would all announce the same load average, so each simulated origin
// supplies its node's host metrics. The status page says so.
package demo
