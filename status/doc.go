// Package status presents the cluster as this agent sees it: as the status page at /backhand/, as
// JSON, as terminal tables and as Prometheus metrics. No other package imports Prometheus.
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
//	host_load.go       records each host's load, and recognizes other work and joins
//	view*.go           builds the View; metrics*.go exports the same data to Prometheus
//	page*.go           renders the View as HTML, the map in page_flow.go; terminal.go as text
//
// All HTML is rendered by the agent. The script polls for the whole page and patches the DOM. If
// updates stop, the style sheet alone shows "No data".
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
