// Package demo runs a whole cluster on one machine, without root privileges or configuration. The
// agents are real: they listen on 127.0.0.1 and the following addresses, read configuration files,
// and find each other by multicast on lo, with TTL 0 so that nothing leaves the machine. Where that
// is not possible, they use unicast. The web servers and the visitors are simulated, and the demo
// prints the results that the visitors measured.
//
// The default story has a front, four web servers and a database host. One server joins, a batch
// job starts on another, a third crashes, multicast stops, and a backup slows the database.
//
// The other story has three identical hosts, each of which is front and web server. A host joins,
// one directory breaks on another host, a crawler overloads the farm, and the database stops. The
// agents have no tuning, only keep_copies.
//
// Agents that share a kernel would all announce the same load average, so each simulated origin
// supplies its node's host metrics. The cluster map says so.
package demo
