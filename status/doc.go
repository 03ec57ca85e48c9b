// Package status judges the cluster as this agent sees it. Its result is a [View], which is also
// the JSON. Packages page and term draw a View, and notifications and deployments act on its
// verdict. The package also exports the metrics, and no other imports Prometheus's client.
//
// [NewView] builds a [View] from the same [node.Snapshot] that requests are balanced by, so the
// page cannot disagree with the balancer about which members are candidates. Traffic totals are
// summed from beats: each front counts its own clients ([Metrics.Traffic]), and every agent shows
// the same numbers. The data flows through these files:
//
//	cluster_status.go  combines a snapshot with the history (for members: member_status.go)
//	verdict.go         derives the overall health and its causes
//	headline.go        says what those mean for visitors
//	history*.go        samples once per second and records rates, routing and events (events.go)
//	slow_*.go          judges slow spells from the pages in beats (page_counts.go, page_speed.go)
//	spare.go           says whether a farm could lose a member
//	timeline*.go       tells a period of the stored history, which history_steps.go fills
//	host_load.go       records each host's load, and recognizes other work and joins
//	view*.go           builds the View; metrics*.go exports the same data to Prometheus
//
// Physicals and farms have mod_athena's three independent flags: on/off, up/down and in/out. Their
// [State] is the first of off, down and out that applies. The page and the terminal show a member's
// first few pushed statistics, and the JSON has all. The number of their Prometheus series is
// limited, because clients choose the names.
//
// Strings from beats and updates (names, farms, zones, labels, reasons) are untrusted. Control and
// invisible characters are cleaned out when they enter a View. They are escaped on output, and the
// amount shown is limited.
package status
