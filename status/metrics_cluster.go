package status

import (
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// maxMemberSeries limits how many nodes, and how many members, get their own series. They are
// selected like the rows of the page, and the rest are counted.
const maxMemberSeries = 1024

// clusterCollector exports the cluster's metrics from the current snapshot. It keeps no state
// between scrapes, so the series of removed members disappear.
type clusterCollector struct {
	src Source
	now func() time.Time

	peerAge, beatLateness, nodes                                                                        *prometheus.Desc
	memberUp, candidate, outstanding, inFlight, memberRequests, memberFailures, memberRefusals, latency *prometheus.Desc
	seriesOmitted, loadHighWater, beatsSent, beatsReceived, beatsRejected, ready                        *prometheus.Desc
	warnings, unauthenticated, snapshotAge, buildInfo, chainDropped, logLinesLost, spansLost, held      *prometheus.Desc
	connsOpen, connsAccepted, connsRefused, handshakeErrors, http2Faults, requestsPerBeat, herdingRisk  *prometheus.Desc
	http3Open, http3Faults                                                                              *prometheus.Desc
	nodeKey, nodesUnencrypted, nodesWithOtherKey, nodesLackingKey, finding                              *prometheus.Desc
	active, streams, queued, capacity, demoted                                                          *prometheus.Desc

	hosts     *hostMetrics
	physicals *physicalMetrics
	mirrors   *mirrorMetrics
	splits    *splitMetrics
	bans      *prometheus.Desc

	copies, copyBytes, copiesServed, copyFetches *prometheus.Desc
	alerting                                     *alertingMetrics
}

func newClusterCollector(src Source, now func() time.Time) *clusterCollector {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	ofMember := func(name, help string) *prometheus.Desc { return d(name, help, "farm", "member", "id") }
	return &clusterCollector{
		src: src, now: now, physicals: newPhysicalMetrics(), mirrors: newMirrorMetrics(), alerting: newAlertingMetrics(),
		splits: newSplitMetrics(), hosts: newHostMetrics(),
		peerAge: d("backhand_peer_age_seconds",
			"Age of the data from a peer, in seconds: the time since its last beat plus the age "+
				"of the measurements in that beat.", "node", "id"),
		beatLateness: d("backhand_beat_lateness_seconds",
			"How late the node sent the beat before its latest one, in seconds, as the node "+
				"reports it.", "node", "id"),
		nodes: d("backhand_nodes",
			"Known nodes and static servers, by state. One that serves several farms counts "+
				"once, in its worst state.", "state"),
		memberUp: ofMember("backhand_member_up",
			"1 if the member's state is up, else 0. A node is up if its beats arrive, its origin "+
				"is up and it is not draining or leaving. A static server is up if it is on, up "+
				"and in. For both, the last connection attempt must not have failed."),
		candidate: ofMember("backhand_member_candidate",
			"1 if the member is a candidate for the chains of the farm's routes, else 0."),
		outstanding: ofMember("backhand_member_outstanding",
			"Requests in flight from this agent to the member."),
		latency: ofMember("backhand_member_latency_seconds",
			"Average time to the response headers over the member's recent responses, in "+
				"seconds. 0 before the first response."),
		inFlight: ofMember("backhand_member_in_flight",
			"Requests in flight at the member, including waiting and queued ones, as its beats "+
				"report. Nodes only."),
		active: ofMember("backhand_member_active_requests",
			"Requests that the member is working on: from all fronts if its agent "+
				"reports them, otherwise from this agent."),
		streams: ofMember("backhand_member_streams",
			"Waiting requests (such as long polls) and upgraded connections at the member."),
		queued: ofMember("backhand_member_queued_requests",
			"Requests that overload protection has queued at the member. Nodes only."),
		capacity: ofMember("backhand_member_capacity",
			"Learned or configured capacity of the member, in concurrent requests. Nodes only."),
		demoted: ofMember("backhand_member_demoted",
			"1 if the member is demoted because of its response status codes, else 0."),
		memberRequests: ofMember("backhand_member_requests_total",
			"Requests that this agent sent to the member."),
		memberFailures: ofMember("backhand_member_failures_total",
			"Requests from this agent that failed at the member."),
		memberRefusals: ofMember("backhand_member_refusals_total",
			"Requests from this agent that the member rejected without contacting its origin."),
		seriesOmitted: d("backhand_series_omitted",
			"Nodes and members that have no series of their own because there are too many."),
		loadHighWater: d("backhand_load_high_water",
			"Load average that counts as full load in the cluster. Always a power of two."),
		beatsSent: d("backhand_beats_sent_total", "Beats and notes that this agent sent."),
		beatsReceived: d("backhand_beats_received_total",
			"Beat datagrams received, including this agent's own and rejected ones."),
		beatsRejected: d("backhand_beats_rejected_total",
			"Beats that this agent rejected, by reason.", "reason"),
		ready: d("backhand_ready",
			"1 if this agent accepts requests, 0 if it is draining or shutting down."),
		warnings: d("backhand_config_warnings",
			"Number of configuration warnings. The status page lists them."),
		unauthenticated: d("backhand_unauthenticated",
			"1 if this agent accepts unauthenticated beats on a network other than loopback, "+
				"else 0."),
		nodeKey: d("backhand_node_key",
			"Number of the key that encrypted the node's last beat. 0 if the beat was "+
				"unencrypted.", "node", "id"),
		nodesUnencrypted: d("backhand_nodes_unsealed",
			"Live nodes, including this one, that send unencrypted beats."),
		nodesWithOtherKey: d("backhand_nodes_other_key",
			"Live nodes, including this one, that encrypt with a key other than the newest key "+
				"in use."),
		nodesLackingKey: d("backhand_nodes_lacking_key",
			"Live nodes that lack at least one of this agent's keys."),
		finding: d("backhand_finding",
			"1 if this agent has a finding of this kind, else 0. The status page shows the "+
				"details.", "kind"),
		snapshotAge: d("backhand_snapshot_age_seconds",
			"Age of the cluster snapshot that is used for load balancing, in seconds."),
		chainDropped: d("backhand_chain_dropped_total",
			"Candidates dropped by a step of the route's chain since the configuration was "+
				"loaded. The step label has the step's number and text.", "route", "step"),
		requestsPerBeat: d("backhand_route_k",
			"Average number of requests that a node in the route's farm receives between two of "+
				"its beats, from all fronts. Absent if the farm has no live nodes.", "route"),
		herdingRisk: d("backhand_route_herds",
			"1 if the route risks sending bursts to the same few members, else 0: its chain "+
				"sorts by load metrics that all nodes share, backhand_route_k is above 5 and there "+
				"are several candidates.", "route"),
		logLinesLost: d("backhand_access_log_lost_total",
			"Access log lines that could not be written."),
		spansLost: d("backhand_trace_spans_lost_total",
			"Trace spans that were dropped, or that the collector did not accept."),
		bans:         d("backhand_bans", "Banned addresses and networks that this agent enforces."),
		copies:       d("backhand_copies", "Pages and files that this agent holds for keep_copies."),
		copyBytes:    d("backhand_copies_bytes", "Memory that the copies occupy."),
		copiesServed: d("backhand_copies_served_total", "Responses from a copy, by use: outage or crowd.", "use"),
		copyFetches:  d("backhand_copy_fetches_total", "Requests that the agent has sent to make or check copies."),
		held: d("backhand_held_requests",
			"Requests that are waiting for a usable member on a route with hold."),
		connsOpen: d("backhand_connections",
			"Open connections from clients and other agents, by listener.", "listener"),
		connsAccepted: d("backhand_connections_accepted_total",
			"Connections received since the listener was opened, including rejected ones.",
			"listener"),
		connsRefused: d("backhand_connections_refused_total",
			"Connections closed immediately since the listener was opened, by reason: total "+
				"(listen.connections), address (listen.connections_per_address), proxy (invalid "+
				"PROXY header), accept (accepting failed) or panic (a bug in backhand).",
			"listener", "reason"),
		http2Faults: d("backhand_http2_faults_total",
			"HTTP/2 streams and connections closed because of a client error or a limit, since "+
				"the listener was opened.", "listener", "reason"),
		http3Open: d("backhand_http3_connections",
			"The part of backhand_connections that uses HTTP/3.", "listener"),
		http3Faults: d("backhand_http3_faults_total",
			"HTTP/3 streams and connections closed because of a client error or a limit, since "+
				"the listener was opened.", "listener"),
		handshakeErrors: d("backhand_tls_handshake_errors_total",
			"Failed TLS handshakes since the listener was opened.", "listener"),
		buildInfo: d("backhand_build_info",
			"Always 1. The labels identify the running build.", "version", "build", "goversion"),
	}
}

func (c *clusterCollector) descs() []*prometheus.Desc {
	return append([]*prometheus.Desc{
		c.peerAge, c.beatLateness, c.nodes, c.memberUp, c.candidate, c.outstanding, c.inFlight, c.memberRequests, c.memberFailures, c.memberRefusals, c.latency, c.seriesOmitted,
		c.loadHighWater, c.beatsSent, c.beatsReceived, c.beatsRejected, c.ready, c.warnings, c.unauthenticated, c.snapshotAge, c.buildInfo,
		c.chainDropped, c.logLinesLost, c.spansLost, c.held, c.bans, c.copies, c.copyBytes, c.copiesServed, c.copyFetches,
		c.connsOpen, c.connsAccepted, c.connsRefused, c.handshakeErrors, c.http2Faults, c.requestsPerBeat, c.herdingRisk,
		c.http3Open, c.http3Faults,
		c.nodeKey, c.nodesUnencrypted, c.nodesWithOtherKey, c.nodesLackingKey, c.finding,
		c.active, c.streams, c.queued, c.capacity, c.demoted,
	}, slices.Concat(c.physicals.descs(), c.mirrors.descs(), c.splits.descs(), c.alerting.descs, c.hosts.descs)...)
}

// Describe implements [prometheus.Collector].
func (c *clusterCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.descs() {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (c *clusterCollector) Collect(ch chan<- prometheus.Metric) {
	s, info := c.src()
	now := c.now()
	e := &metricEmitter{ch: ch, seen: map[seriesKey]bool{}}
	var all memberList
	withClusterStatus(s, &info, now, func(cs *clusterStatus) {
		all = cs.allMembers
		c.alerting.collect(e, cs)
		c.hosts.collect(e, cs)
	})
	for _, n := range countStates(all, s.Others) {
		e.gauge(c.nodes, float64(n.N), n.Name)
	}
	for _, s := range allStates() {
		e.gauge(c.nodes, 0, string(s)) // export unused states as 0, for alerts
	}
	omitted := c.collectNodes(e, all.onePerNode(), info.Keys, now) + c.collectMembers(e, all.farmMembers(), now)
	if s.Others != nil {
		omitted += s.Others.Nodes
	}
	e.gauge(c.seriesOmitted, float64(omitted))
	c.physicals.collectFarms(e, s, now)
	c.mirrors.collect(e, info.Mirrors, now)
	c.collectKeys(e, newKeyUsage(s, info.Keys, now))
	c.collectAgent(e, info, now)
	c.splits.collect(e, info.Routes)
	c.collectChains(e, info.Routes)
	c.collectHerding(e, s, info.Routes, now)
	c.collectListeners(e, info.Listeners)
	e.gauge(c.loadHighWater, s.HighWater)
	e.gauge(c.snapshotAge, max(0, now.Sub(s.Taken)).Seconds())
}

// collectNodes returns the number of nodes omitted.
func (c *clusterCollector) collectNodes(e *metricEmitter, nodes memberList, localKeys *Keys, now time.Time) int {
	shown := nodes.limitByPriority(maxMemberSeries)
	for _, n := range shown {
		m := n.member
		name, id := human.Printable(m.Name), m.Node.ID.String()
		if !m.Self {
			e.gauge(c.peerAge, m.Age(now).Seconds(), name, id)
		}
		e.gauge(c.beatLateness, m.Node.Stats.SendLate.Seconds(), name, id)
		if !m.Node.Untrusted {
			e.gauge(c.nodeKey, float64(newSeal(m.Node, m.Self, localKeys).Key), name, id)
		}
	}
	return len(nodes) - len(shown)
}

// collectMembers returns the number of members omitted.
func (c *clusterCollector) collectMembers(e *metricEmitter, members memberList, now time.Time) int {
	shown := members.limitByPriority(maxMemberSeries)
	for _, m := range shown {
		r := m.newRow(now)
		c.collectMember(e, &r)
		c.physicals.collectMember(e, &r)
	}
	c.physicals.collectStats(e, shown, now)
	return len(members) - len(shown)
}

func (c *clusterCollector) collectMember(e *metricEmitter, r *Row) {
	e.gauge(c.memberUp, BoolToFloat(r.State == Up), r.Farm, r.Name, r.ID)
	e.gauge(c.candidate, BoolToFloat(r.Candidate), r.Farm, r.Name, r.ID)
	e.gauge(c.outstanding, float64(r.Outstanding), r.Farm, r.Name, r.ID)
	e.gauge(c.latency, r.Latency, r.Farm, r.Name, r.ID)
	e.gauge(c.active, float64(r.Active), r.Farm, r.Name, r.ID)
	e.gauge(c.streams, float64(r.Streams), r.Farm, r.Name, r.ID)
	e.gauge(c.demoted, BoolToFloat(r.Demoted), r.Farm, r.Name, r.ID)
	if r.Service != nil {
		e.gauge(c.queued, float64(r.Queued), r.Farm, r.Name, r.ID)
		e.gauge(c.capacity, r.Service.Slots, r.Farm, r.Name, r.ID)
		e.gauge(c.inFlight, float64(r.Service.InFlight), r.Farm, r.Name, r.ID)
	}
	e.counter(c.memberRequests, r.Chosen, r.Farm, r.Name, r.ID)
	e.counter(c.memberFailures, r.Failed, r.Farm, r.Name, r.ID)
	e.counter(c.memberRefusals, r.Refused, r.Farm, r.Name, r.ID)
}

func (c *clusterCollector) collectKeys(e *metricEmitter, usage *keyUsage) {
	e.gauge(c.nodesUnencrypted, float64(usage.countUnencrypted()))
	e.gauge(c.nodesWithOtherKey, float64(usage.countOtherKey()))
	e.gauge(c.nodesLackingKey, float64(usage.nodesLackingKeys))
}

func (c *clusterCollector) collectAgent(e *metricEmitter, info Info, now time.Time) {
	for _, f := range newFindings(info, now) {
		e.gauge(c.finding, 1, f.Kind)
	}
	// Kinds without a current finding are exported as 0.
	for kind := range finding.All() {
		if !kind.IsOutlook {
			e.gauge(c.finding, 0, kind.Name)
		}
	}
	e.counter(c.beatsSent, info.Beats.Sent)
	e.counter(c.beatsReceived, info.Beats.Received)
	for _, r := range info.Beats.Rejected {
		e.counter(c.beatsRejected, r.N, human.Printable(r.Name))
	}
	e.gauge(c.ready, BoolToFloat(agentState(info.State) == Up))
	e.gauge(c.warnings, float64(len(info.Warnings)))
	e.gauge(c.unauthenticated, BoolToFloat(info.Unauthenticated))
	e.counter(c.logLinesLost, info.LogLost)
	e.counter(c.spansLost, info.SpansLost)
	e.gauge(c.held, float64(info.Held))
	e.gauge(c.bans, float64(info.Bans))
	if copies := info.Copies; copies != nil {
		e.gauge(c.copies, float64(copies.Held))
		e.gauge(c.copyBytes, float64(copies.Bytes))
		e.counter(c.copiesServed, copies.InOutage, "outage")
		e.counter(c.copiesServed, copies.InCrowd, "crowd")
		e.counter(c.copyFetches, copies.Fetches)
	}
	e.gauge(c.buildInfo, 1, human.Printable(info.Version), human.Printable(info.Build), runtime.Version())
}

func (c *clusterCollector) collectChains(e *metricEmitter, routes []Route) {
	for _, r := range routes {
		for i, step := range r.Chain[:min(len(r.Chain), len(r.Dropped))] {
			// Include the step's number, since a chain may have the same step twice.
			e.counter(c.chainDropped, r.Dropped[i], routeLabel(r.Name), strconv.Itoa(i+1)+" "+human.Printable(step))
		}
	}
}

func (c *clusterCollector) collectHerding(e *metricEmitter, s *node.Snapshot, routes []Route, now time.Time) {
	for _, r := range routes {
		rv := newRouteView(r, s.Farm(r.Farm), now)
		if rv.K != nil {
			e.gauge(c.requestsPerBeat, *rv.K, routeLabel(r.Name))
		}
		e.gauge(c.herdingRisk, BoolToFloat(rv.Herds), routeLabel(r.Name))
	}
}

func (c *clusterCollector) collectListeners(e *metricEmitter, listeners []Listener) {
	for _, l := range listeners {
		name := human.Printable(l.Name)
		e.gauge(c.connsOpen, float64(l.Open), name)
		e.counter(c.connsAccepted, l.Accepted, name)
		for _, r := range l.Refused {
			e.counter(c.connsRefused, r.N, name, human.Printable(r.Name))
		}
		e.counter(c.handshakeErrors, l.Handshake, name)
		e.gauge(c.http3Open, float64(l.HTTP3Open), name)
		e.counter(c.http3Faults, l.HTTP3Faults, name)
		for _, r := range l.HTTP2 {
			e.counter(c.http2Faults, r.N, name, human.Printable(r.Name))
		}
	}
}

// metricEmitter sends metrics and drops duplicate series. A duplicate, caused by a node that poses
// as another, would make Prometheus reject the whole scrape.
type metricEmitter struct {
	ch   chan<- prometheus.Metric
	seen map[seriesKey]bool
}

type seriesKey struct {
	desc   *prometheus.Desc
	labels [4]string // no metric has more labels
}

func (e *metricEmitter) gauge(d *prometheus.Desc, v float64, labels ...string) {
	e.emit(d, prometheus.GaugeValue, v, labels)
}

func (e *metricEmitter) counter(d *prometheus.Desc, v uint64, labels ...string) {
	e.emit(d, prometheus.CounterValue, float64(v), labels)
}

func (e *metricEmitter) emit(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels []string) {
	key := seriesKey{desc: d}
	copy(key.labels[:], labels)
	if e.seen[key] {
		return
	}
	e.seen[key] = true
	m, err := prometheus.NewConstMetric(d, kind, v, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d, err)
	}
	e.ch <- m
}

func BoolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
