package status

import (
	"cmp"
	"net/netip"
	"strconv"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Row is the status of a node or physical in one farm. A node that serves no farm has a row too.
type Row struct {
	Entry     int    `json:"entry"` // index among all rows; this node is 0 if it sends beats
	Name      string `json:"name"`
	ID        string `json:"id,omitempty"`      // node ID, or the number of a replica
	Version   string `json:"version,omitempty"` // agent version, if announced
	Zone      string `json:"zone,omitempty"`
	Farm      string `json:"farm"` // empty for a node that serves no farm
	Address   string `json:"address"`
	Self      bool   `json:"self"`
	Physical  bool   `json:"physical"`
	Direct    bool   `json:"direct"`               // the agent only sends beats; Address is the origin's
	WatchOnly bool   `json:"watch_only,omitempty"` // see node.Node.IsWatchOnly
	Untrusted bool   `json:"untrusted"`            // unauthenticated; see node.Node.Untrusted
	State     State  `json:"state"`
	Why       string `json:"why,omitempty"`
	Candidate bool   `json:"candidate"` // in the initial candidate list of the farm's chains
	PutLast   bool   `json:"put_last"`  // ordered last because a connection attempt just failed

	Labels map[string]string `json:"labels,omitempty"`

	Seal    *Seal    `json:"seal,omitempty"`    // nil for physicals and untrusted nodes
	Host    *Host    `json:"host,omitempty"`    // nil for physicals
	Service *Service `json:"service,omitempty"` // nil for physicals and nodes without a farm

	// Configuration and flags of a physical. A node announces its own state.
	Standing  *Standing `json:"standing,omitempty"`           // nil for a node
	Forwards  *Forwards `json:"forwards,omitempty"`           // nil if none
	Capacity  float64   `json:"capacity,omitempty"`           // concurrent requests; 0 if unknown
	Weight    float64   `json:"weight,omitempty"`             // capacity factor; 0 if unset
	UpdateAge *float64  `json:"update_age_seconds,omitempty"` // since the last push; nil if none

	Stats []Stat `json:"stats,omitempty"` // pushed statistics, sorted by name

	// This agent's own traffic to the member, since it started or first saw the member.
	Outstanding int64   `json:"outstanding"` // requests in flight
	Chosen      uint64  `json:"chosen"`      // requests sent
	Share       float64 `json:"share"`       // fraction of the requests sent to the farm
	Failed      uint64  `json:"failed"`
	Refused     uint64  `json:"refused"`
	Latency     float64 `json:"latency_seconds"` // recent mean time to headers; 0 if no response

	// The time to the response headers in the last minute, as this agent measured it: for requests
	// that it sent to the member and, in its own row, for those from other agents. Streams and
	// large uploads are not timed.
	Timed uint64  `json:"timed_requests,omitempty"`
	P50   float64 `json:"p50_seconds,omitempty"` // 0 if Timed is below 10
	P99   float64 `json:"p99_seconds,omitempty"` // 0 if Timed is below 100

	// The member's load: from all fronts if its agent reports it, otherwise from this one.
	Active  int  `json:"active"`            // requests being processed
	Streams int  `json:"streams"`           // waiting requests and upgraded connections
	Queued  int  `json:"queued"`            // requests that its agent holds back
	Demoted bool `json:"demoted,omitempty"` // because of its response status codes
	Avoided bool `json:"avoided,omitempty"` // because other work would slow its pages

	// The last ten seconds: from all fronts if the member's agent reports it, else from this one.
	Rate   float64  `json:"requests_per_second"`
	Errors float64  `json:"errors_per_second"`
	Busy   *float64 `json:"busy"` // utilization from 0 to 1; nil if unknown

	Condition Condition `json:"condition"`
	Since     time.Time `json:"since,omitzero"` // start of Condition; Full counts as Well
	// Beats is a timeline of the last minute with one character per second: 0 to 9 for utilization
	// in tenths, - for a missed beat, ! for otherwise unavailable, ~ for maintenance.
	Beats    string    `json:"beats"`
	Failures []Failure `json:"failures,omitempty"` // the last five, newest first
}

// Host holds the host metrics that a node announced.
type Host struct {
	Age          float64 `json:"age_seconds"` // age of the node's data
	Interval     float64 `json:"interval_seconds"`
	ConfigHash   string  `json:"config_hash"`
	CPUs         int     `json:"cpus"`
	Speed        float64 `json:"speed"`
	Load         float64 `json:"load1"`
	CPUIdle      float64 `json:"cpu_idle"`
	Pressure     float64 `json:"cpu_pressure"`
	MemTotal     uint64  `json:"mem_total_bytes"`
	MemAvailable uint64  `json:"mem_available_bytes"`
	SendLate     float64 `json:"send_late_seconds"`
	Dispatched   float64 `json:"dispatched_per_second"`
	DiskFull     bool    `json:"disk_full,omitempty"` // see node.Node.DiskFull
	DiskUsed     float64 `json:"disk_used,omitempty"` // of the fullest disk; see node.Disk
	DiskPath     string  `json:"disk_path,omitempty"`

	Pool *Pool `json:"pool,omitempty"` // nil unless the kernel shows requests that wait for a worker

	// Sent has the recent requests of the node's own clients.
	Sent []FarmRate `json:"sent,omitempty"`

	// CPUUsed is the share of the CPUs in use over the last ten seconds. It is nil if the node is
	// silent or has not been sampled yet.
	CPUUsed *float64 `json:"cpu_used,omitempty"`
	// OtherWork is set while the host is busy, and its requests are not the cause.
	OtherWork bool `json:"other_work"`
	// These are the fields of [node.OtherWork].
	OtherWorkShare float64 `json:"other_work_share,omitempty"`
	OtherWorkKind  string  `json:"other_work_kind,omitempty"`
	OtherWorkUnit  string  `json:"other_work_unit,omitempty"`
}

// FarmRate is the rate of one front's requests to a farm.
type FarmRate struct {
	Farm string  `json:"farm"`
	Rate float64 `json:"requests_per_second"`
}

// Service holds the metrics that a node announced for one of its farms.
type Service struct {
	Ready       bool    `json:"ready"`
	Slots       float64 `json:"slots"`
	Learned     bool    `json:"slots_learned,omitempty"`
	Mu          float64 `json:"slot_rate_per_second"`
	Workers     int     `json:"workers"` // 0 if unknown
	Idle        int     `json:"idle_workers"`
	InFlight    int     `json:"in_flight"`
	Average     float64 `json:"in_flight_average"`
	Arrivals    float64 `json:"arrivals_per_second"`
	Completions float64 `json:"completions_per_second"`
	Errors      float64 `json:"errors_per_second"`
	Refusals    float64 `json:"refusals_per_second"`
	Served      uint64  `json:"served"` // requests served for other nodes
	ServeTime   float64 `json:"serve_time_seconds"`
}

func (e memberEntry) newRow(now time.Time) Row {
	m := e.member
	r := Row{
		Entry: e.index, Name: human.Printable(m.Name), Farm: human.Printable(m.Farm), Self: m.Self, Physical: m.Node == nil,
		State: e.faults.state(), Why: e.describeFaults(now), Candidate: e.farm.candidates[m], PutLast: e.faults&faultUnreachable != 0,
		Outstanding: m.Live.Outstanding(), Chosen: e.timesChosen, Share: e.requestShare(), Failed: m.Live.Failed(), Refused: m.Live.Refused(),
		Latency: m.Live.Latency().Seconds(), Stats: newStats(m, now),
	}
	r.Active, r.Streams, r.Queued = m.Counts()
	if e.hasOutdatedLoad() {
		r.Active = int(m.Live.Active())
		r.Streams = int(m.Live.Streams())
		r.Queued = 0
	}
	r.Demoted, r.Avoided = !m.Demoted.IsZero(), m.Other.Avoided
	if m.Node == nil {
		r.ID, r.Address = memberID(m), human.Printable(cmp.Or(m.Replica().Addr, m.HostPort()))
		if m.URL.Scheme == "https" {
			r.Address = "https://" + r.Address
		}
		r.fillPhysical(m.Physical, now)
		return r
	}
	age := m.Age(now)
	if m.Node.Kept { // which hides its age from chains
		age = now.Sub(m.Node.Heard)
	}
	r.fillNode(m.Node, age)
	if m.Farm != "" {
		r.Service, r.Weight = newService(m.Service), FiniteOrZero(m.Service.Weight)
	}
	return r
}

// memberID returns the value that tells members with the same name apart, or "" if none is needed.
func memberID(m *node.Member) string {
	switch {
	case m.Node != nil:
		return m.Node.ID.String()
	case m.Replica().Number > 0:
		return strconv.Itoa(m.Replica().Number)
	}
	return ""
}

func (r *Row) fillNode(n *node.Node, age time.Duration) {
	r.ID = n.ID.String()
	r.Zone = human.Printable(n.Zone)
	r.Address = formatNodeAddress(n.Addr, n.TLS)
	r.Direct = n.AnnounceOnly
	r.Untrusted = n.Untrusted
	r.WatchOnly = n.IsWatchOnly()
	r.Labels = newLabels(n.Labels)
	r.Version = human.Printable(n.Release)
	r.Host = newHost(n, age)
}

func newHost(n *node.Node, age time.Duration) *Host {
	return &Host{
		Age: age.Seconds(), Interval: n.Interval.Seconds(), ConfigHash: hexHash(n.ConfigHash),
		CPUs: n.Stats.CPUs, Speed: FiniteOrZero(n.Stats.Speed), Load: FiniteOrZero(n.Stats.Load1),
		CPUIdle: FiniteOrZero(n.Stats.CPUIdle), Pressure: FiniteOrZero(n.Stats.Pressure),
		MemTotal: n.Stats.MemTotal, MemAvailable: n.Stats.MemAvailable,
		SendLate: n.Stats.SendLate.Seconds(), Dispatched: FiniteOrZero(n.Stats.Dispatched), DiskFull: n.DiskFull,
		DiskUsed: FiniteOrZero(n.Stats.Disk.Used), DiskPath: human.Printable(n.Stats.Disk.Path),
	}
}

// newLabels returns nil for an empty list.
func newLabels(list []node.Label) map[string]string {
	if len(list) == 0 {
		return nil
	}
	labels := make(map[string]string, len(list))
	for _, l := range list {
		labels[human.Printable(l.Key)] = human.Printable(l.Value)
	}
	return labels
}

func newService(s *node.Service) *Service {
	return &Service{
		Ready: s.Ready, Learned: s.Learned, Slots: FiniteOrZero(s.Slots), Mu: FiniteOrZero(s.Mu),
		Workers: s.Workers, Idle: max(0, s.Workers-s.Busy), InFlight: s.InFlight, Average: FiniteOrZero(s.Average),
		Arrivals: FiniteOrZero(s.Arrivals), Completions: FiniteOrZero(s.Completions),
		Errors: FiniteOrZero(s.Errors), Refusals: FiniteOrZero(s.Refusals),
		Served: s.Served, ServeTime: s.ServeTime.Seconds(),
	}
}

// formatNodeAddress returns "" for an invalid address, which a pure front may announce. The
// result is sanitized because an IPv6 zone can contain anything.
func formatNodeAddress(a netip.AddrPort, tls bool) string {
	switch {
	case !a.IsValid():
		return ""
	case tls:
		return "https://" + human.Printable(a.String())
	}
	return human.Printable(a.String())
}
