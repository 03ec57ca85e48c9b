// Package heartbeat implements Apache's heartbeat protocol, so that hosts with an agent and hosts
// that run only Apache can share a farm. It turns senders of mod_heartbeat datagrams into nodes,
// and announces this host to mod_heartmonitor, whose data mod_lbmethod_heartbeat balances by.
//
// A datagram is a query string such as "v=1&ready=75&busy=0", sent once per second to an IPv4
// multicast group. It has no name and no authentication: a host is identified by its source
// address, and anyone who can send from that address can forge its metrics. Its node is therefore
// marked [node.Node.Untrusted], is dialed directly, may not forward requests to us, and yields to a
// node that sends beats. (Sources: modules/cluster/mod_heartbeat.c,
// modules/cluster/mod_heartmonitor.c and modules/proxy/balancers/mod_lbmethod_heartbeat.c in httpd
// 2.4.)
package heartbeat
