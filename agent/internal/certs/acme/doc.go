// Package acme obtains and renews certificates from a CA (RFC 8555) and shares them among the
// fronts of a cluster. There is no coordinator; a single front runs the same code
// without peers.
//
//	manager.go       the API for the agent: settings, certificates and reports
//	challenge.go     which http-01 challenges this node answers
//	dns_challenge.go the TXT records of dns-01 challenges, and their removal
//	cached_txt.go    TXT records that the CA's resolver may have cached
//	wildcard.go      hosts that a wildcard certificate covers
//	keys.go          the account key and the encryption key, both derived from one secret
//	record.go        the state of one name, and which of two records wins
//	store.go         records on disk, per CA
//	files.go         certificate files that stay in use until a certificate is issued
//	temporary.go     the self-signed certificate of a name that awaits its first one
//	handover.go      the state that an upgrade passes to the new process
//	order.go         which node orders and when: renewal windows and backoff
//	precheck.go      the test of a challenge at the published addresses before an order
//	absent_peers.go  the delay of a first order while the name resolves to a peer without an agent
//	rate_limit.go    Retry-After, and the names that it applies to
//	replication.go   exchange of records with peers
//	ca_client.go     the ACME protocol, through a library
//
// # Design
//
//   - The account key is derived, not stored, so all fronts have the same one without
//     communicating. Each can answer an http-01 challenge by itself. Distributing tokens instead
//     would make orders fail during a partition. A node passes challenges on to the web servers
//     only while it knows that no front is ordering.
//   - Each name has its own certificate, so a name that points elsewhere does not affect others.
//   - A wildcard is a name like any other. Nodes exchange only the names that both have, so
//     releases without wildcards ignore it. A node without DNS credentials is not in its queue.
//   - Of two certificates from the configured CA, the one with the later NotBefore wins, whichever
//     node ordered it. One from another CA or a file is only a fallback.
//   - The node with the lowest ID orders. After a failure the next node does, since the fault may
//     be local. Each further node waits 30 s longer than the previous one before ordering, so no
//     node depends on another.
//   - The time of the next attempt is saved and replicated before ordering, so that a crash loop,
//     or a node that takes over, still backs off.
//   - An accepted order and its key are saved and replicated with the attempts. Whichever node
//     makes the next attempt continues that order, because CAs limit the certificates per name.
//   - Orders that share a TXT name are validated one TTL apart. A waiting order stays open, counts
//     as no failure and holds up no other.
//   - Nodes exchange durations, never clock readings.
package acme
