package status

import (
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/node"
)

// maxSeries is of how many nodes, and of how many members, figures are given. They are picked as the rows of the
// page are; who is left out is counted.
const maxSeries = 1024

// clusterCollector gives the figures of the cluster as the snapshot has them at the time of a scrape. Nothing is kept
// from one scrape to the next, so that what has gone is gone.
type clusterCollector struct {
	src Source
	now func() time.Time

	age, lateness, nodes                                                   *prometheus.Desc
	up, candidate, outstanding, inFlight, handed, failed, refused, latency *prometheus.Desc
	omitted, highWater, sent, received, rejected, ready                    *prometheus.Desc
	warnings, unauthenticated, snapshotAge, build, dropped, lost           *prometheus.Desc
	open, accepted, closed, handshakes, http2, k, herds                    *prometheus.Desc
	key, unsealed, otherKey, lackingKey, finding                           *prometheus.Desc
	active, streams, queued, capacity, demoted                             *prometheus.Desc

	said    *saidSeries
	mirrors *mirrorSeries
	users   *userSeries
}

func newClusterCollector(src Source, now func() time.Time) *clusterCollector {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	ofMember := func(name, help string) *prometheus.Desc { return d(name, help, "farm", "member", "id") }
	return &clusterCollector{
		src: src, now: now, said: newSaidSeries(), mirrors: newMirrorSeries(), users: newUserSeries(),
		age: d("backhand_peer_age_seconds",
			"Age of the data from a peer, in seconds: the time since its last beat plus the age "+
				"of the measurements in that beat.", "node", "id"),
		lateness: d("backhand_beat_lateness_seconds",
			"How late the node sent the beat before its latest one, in seconds, as the node "+
				"reports it.", "node", "id"),
		nodes: d("backhand_nodes",
			"Known nodes and physicals, by state. One that serves several farms counts once, in "+
				"its worst state.", "state"),
		up: ofMember("backhand_member_up",
			"1 if the member's state is up, else 0. A node is up if its beats arrive, its "+
				"origin is up and it is not draining or leaving. A physical is up if it is on, up "+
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
			"Requests that the member is working on: from all load balancers if its agent "+
				"reports them, otherwise from this agent."),
		streams: ofMember("backhand_member_streams",
			"Waiting requests (such as long polls) and upgraded connections at the member."),
		queued: ofMember("backhand_member_queued_requests",
			"Requests that overload protection has queued at the member. Nodes only."),
		capacity: ofMember("backhand_member_capacity",
			"Learned or configured capacity of the member, in concurrent requests. Nodes only."),
		demoted: ofMember("backhand_member_demoted",
			"1 if the member is demoted because of its response status codes, else 0."),
		handed: ofMember("backhand_member_requests_total",
			"Requests that this agent sent to the member."),
		failed: ofMember("backhand_member_failures_total",
			"Requests from this agent that failed at the member."),
		refused: ofMember("backhand_member_refusals_total",
			"Requests from this agent that the member rejected without contacting its origin."),
		omitted: d("backhand_series_omitted",
			"Nodes and members that have no series of their own because there are too many."),
		highWater: d("backhand_load_high_water",
			"Load average that counts as full load in the cluster. Always a power of two."),
		sent: d("backhand_beats_sent_total", "Beats that this agent sent."),
		received: d("backhand_beats_received_total",
			"Beat datagrams received, including this agent's own and rejected ones."),
		rejected: d("backhand_beats_rejected_total",
			"Beats that this agent rejected, by reason.", "reason"),
		ready: d("backhand_ready",
			"1 if this agent accepts requests, 0 if it is draining or shutting down."),
		warnings: d("backhand_config_warnings",
			"Number of configuration warnings. The status page lists them."),
		unauthenticated: d("backhand_unauthenticated",
			"1 if this agent accepts unauthenticated beats on a network other than loopback, "+
				"else 0."),
		key: d("backhand_node_key",
			"Number of the key that encrypted the node's last beat. 0 if the beat was "+
				"unencrypted.", "node", "id"),
		unsealed: d("backhand_nodes_unsealed",
			"Live nodes, including this one, that send unencrypted beats."),
		otherKey: d("backhand_nodes_other_key",
			"Live nodes, including this one, that encrypt with a key other than the newest key "+
				"in use."),
		lackingKey: d("backhand_nodes_lacking_key",
			"Live nodes that lack at least one of this agent's keys."),
		finding: d("backhand_finding",
			"1 if this agent has a finding of this kind, else 0. The status page shows the "+
				"details.", "kind"),
		snapshotAge: d("backhand_snapshot_age_seconds",
			"Age of the cluster snapshot that is used for load balancing, in seconds."),
		dropped: d("backhand_chain_dropped_total",
			"Candidates dropped by a step of the route's chain since the configuration was "+
				"loaded. The step label has the step's number and text.", "route", "step"),
		k: d("backhand_route_k",
			"Average number of requests that a node in the route's farm receives between two of "+
				"its beats, from all load balancers. Absent if the farm has no live nodes.", "route"),
		herds: d("backhand_route_herds",
			"1 if the route risks sending bursts to the same few members, else 0: its chain "+
				"sorts by load metrics that all nodes share, backhand_route_k is above 5 and there "+
				"are several candidates.", "route"),
		lost: d("backhand_access_log_lost_total",
			"Access log lines that could not be written."),
		open: d("backhand_connections",
			"Open connections from clients and other agents, by listener.", "listener"),
		accepted: d("backhand_connections_accepted_total",
			"Connections received since the listener was opened, including rejected ones.",
			"listener"),
		closed: d("backhand_connections_refused_total",
			"Connections closed immediately since the listener was opened, by reason: total "+
				"(listen.connections), address (listen.connections_per_address), proxy (invalid "+
				"PROXY header), accept (accepting failed) or panic (a bug in backhand).",
			"listener", "reason"),
		http2: d("backhand_http2_faults_total",
			"HTTP/2 streams and connections closed because of a client error or a limit, since "+
				"the listener was opened.", "listener", "reason"),
		handshakes: d("backhand_tls_handshake_errors_total",
			"Failed TLS handshakes since the listener was opened.", "listener"),
		build: d("backhand_build_info",
			"Always 1. The labels identify the running build.", "version", "build", "goversion"),
	}
}

func (c *clusterCollector) descs() []*prometheus.Desc {
	return append([]*prometheus.Desc{
		c.age, c.lateness, c.nodes, c.up, c.candidate, c.outstanding, c.inFlight, c.handed, c.failed, c.refused, c.latency, c.omitted,
		c.highWater, c.sent, c.received, c.rejected, c.ready, c.warnings, c.unauthenticated, c.snapshotAge, c.build,
		c.dropped, c.lost, c.open, c.accepted, c.closed, c.handshakes, c.http2, c.k, c.herds,
		c.key, c.unsealed, c.otherKey, c.lackingKey, c.finding,
		c.active, c.streams, c.queued, c.capacity, c.demoted,
	}, slices.Concat(c.said.descs(), c.mirrors.descs(), c.users.all)...)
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
	e := &emitter{ch: ch, seen: map[seriesKey]bool{}}
	var all roster
	surveyed(s, &info, now, func(y *survey) {
		all = y.all
		c.users.collect(e, y)
	})
	for _, n := range countStates(all, s.Others) {
		e.gauge(c.nodes, float64(n.N), n.Name)
	}
	for _, s := range states() {
		e.gauge(c.nodes, 0, string(s)) // unless it was given: an alert can only compare what is there
	}
	omitted := c.collectNodes(e, all.nodes(), info.Keys, now) + c.collectMembers(e, all.members(), now)
	if s.Others != nil {
		omitted += s.Others.Nodes
	}
	e.gauge(c.omitted, float64(omitted))
	c.said.collectFarms(e, s, now)
	c.mirrors.collect(e, info.Mirrors, now)
	c.collectKeys(e, takeKeyCensus(s, info.Keys, now))
	c.collectAgent(e, info, now)
	c.collectChains(e, info.Routes)
	c.collectK(e, s, info.Routes, now)
	c.collectListeners(e, info.Listeners)
	e.gauge(c.highWater, s.HighWater)
	e.gauge(c.snapshotAge, max(0, now.Sub(s.Taken)).Seconds())
}

// collectNodes returns how many were left out.
func (c *clusterCollector) collectNodes(e *emitter, nodes roster, ours *Keys, now time.Time) int {
	kept := nodes.keep(maxSeries)
	for _, n := range kept {
		m := n.member
		name, id := clean(m.Name), m.Node.ID.String()
		if !m.Self {
			e.gauge(c.age, m.Age(now).Seconds(), name, id)
		}
		e.gauge(c.lateness, m.Node.Stats.SendLate.Seconds(), name, id)
		if !m.Node.Untrusted {
			e.gauge(c.key, float64(newSeal(m.Node, m.Self, ours).Key), name, id)
		}
	}
	return len(nodes) - len(kept)
}

// collectMembers returns how many were left out.
func (c *clusterCollector) collectMembers(e *emitter, members roster, now time.Time) int {
	kept := members.keep(maxSeries)
	for _, m := range kept {
		r := m.row(now)
		c.collectMember(e, &r)
		c.said.collectMember(e, &r)
	}
	c.said.collectStats(e, kept, now)
	return len(members) - len(kept)
}

func (c *clusterCollector) collectMember(e *emitter, r *Row) {
	e.gauge(c.up, truth(r.State == Up), r.Farm, r.Name, r.ID)
	e.gauge(c.candidate, truth(r.Candidate), r.Farm, r.Name, r.ID)
	e.gauge(c.outstanding, float64(r.Outstanding), r.Farm, r.Name, r.ID)
	e.gauge(c.latency, r.Latency, r.Farm, r.Name, r.ID)
	e.gauge(c.active, float64(r.Active), r.Farm, r.Name, r.ID)
	e.gauge(c.streams, float64(r.Streams), r.Farm, r.Name, r.ID)
	e.gauge(c.demoted, truth(r.Demoted), r.Farm, r.Name, r.ID)
	if r.Service != nil {
		e.gauge(c.queued, float64(r.Queued), r.Farm, r.Name, r.ID)
		e.gauge(c.capacity, r.Service.Slots, r.Farm, r.Name, r.ID)
		e.gauge(c.inFlight, float64(r.Service.InFlight), r.Farm, r.Name, r.ID)
	}
	e.counter(c.handed, r.Chosen, r.Farm, r.Name, r.ID)
	e.counter(c.failed, r.Failed, r.Farm, r.Name, r.ID)
	e.counter(c.refused, r.Refused, r.Farm, r.Name, r.ID)
}

func (c *clusterCollector) collectKeys(e *emitter, census *keyCensus) {
	e.gauge(c.unsealed, float64(census.unsealed()))
	e.gauge(c.otherKey, float64(census.other()))
	e.gauge(c.lackingKey, float64(census.lacking))
}

func (c *clusterCollector) collectAgent(e *emitter, info Info, now time.Time) {
	for _, f := range newFindings(info, now) {
		e.gauge(c.finding, 1, f.Kind)
	}
	// Kinds without a current finding are exported as 0.
	for _, kind := range findingKinds {
		if !kind.outlook {
			e.gauge(c.finding, 0, kind.name)
		}
	}
	for _, kind := range info.FindingKinds {
		e.gauge(c.finding, 0, clean(kind))
	}
	e.counter(c.sent, info.Beats.Sent)
	e.counter(c.received, info.Beats.Received)
	for _, r := range info.Beats.Rejected {
		e.counter(c.rejected, r.N, clean(r.Name))
	}
	e.gauge(c.ready, truth(ownState(info.State) == Up))
	e.gauge(c.warnings, float64(len(info.Warnings)))
	e.gauge(c.unauthenticated, truth(info.Unauthenticated))
	e.counter(c.lost, info.LogLost)
	e.gauge(c.build, 1, clean(info.Version), clean(info.Build), runtime.Version())
}

func (c *clusterCollector) collectChains(e *emitter, routes []Route) {
	for _, r := range routes {
		for i, step := range r.Chain[:min(len(r.Chain), len(r.Dropped))] {
			// With its number, since a chain may have the same step twice.
			e.counter(c.dropped, r.Dropped[i], routeLabel(r.Name), strconv.Itoa(i+1)+" "+clean(step))
		}
	}
}

func (c *clusterCollector) collectK(e *emitter, s *node.Snapshot, routes []Route, now time.Time) {
	for _, r := range routes {
		rv := newRoute(r, s.Farm(r.Farm), now)
		if rv.K != nil {
			e.gauge(c.k, *rv.K, routeLabel(r.Name))
		}
		e.gauge(c.herds, truth(rv.Herds), routeLabel(r.Name))
	}
}

func (c *clusterCollector) collectListeners(e *emitter, listeners []Listener) {
	for _, l := range listeners {
		name := clean(l.Name)
		e.gauge(c.open, float64(l.Open), name)
		e.counter(c.accepted, l.Accepted, name)
		for _, r := range l.Refused {
			e.counter(c.closed, r.N, name, clean(r.Name))
		}
		e.counter(c.handshakes, l.Handshake, name)
		for _, r := range l.HTTP2 {
			e.counter(c.http2, r.N, name, clean(r.Name))
		}
	}
}

// emitter sends figures, each name and labels only once: a second one, made by a node that poses as another, would
// make Prometheus refuse the whole scrape.
type emitter struct {
	ch   chan<- prometheus.Metric
	seen map[seriesKey]bool
}

type seriesKey struct {
	desc   *prometheus.Desc
	labels [4]string // no desc has more
}

func (e *emitter) gauge(d *prometheus.Desc, v float64, labels ...string) {
	e.emit(d, prometheus.GaugeValue, v, labels)
}

func (e *emitter) counter(d *prometheus.Desc, v uint64, labels ...string) {
	e.emit(d, prometheus.CounterValue, float64(v), labels)
}

func (e *emitter) emit(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels []string) {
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

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
