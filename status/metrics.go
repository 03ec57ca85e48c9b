package status

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Observation is the outcome of one request.
type Observation struct {
	Route    string        // the [Route.Name]; empty if no route matched
	Farm     string        // empty if none
	Member   string        // the last member chosen, if any
	Empty    string        // action if the chain selected no member, such as forward, self or 503
	Reason   string        // one-word cause of a local response or failure; else empty
	Status   int           // 0 if the client disconnected before the response
	Attempts int           // attempts to send the request to a member
	Refusals int           // attempts that a member rejected without contacting its origin
	Unproved int           // agent responses whose load or rejection had no valid signature
	Hedge    string        // "won" or "lost" if the request was hedged; else empty
	Hold     string        // result of the route's hold, such as "released"; empty if not needed
	Retry404 string        // result of the route's retry_404, such as "found"; likewise
	Cookies  []string      // one-word result for each routing cookie
	Faults   []Fault       // protocol errors in members' responses
	Path     string        // request path; needed only with Faults and failures
	Hop      bool          // forwarded by another agent, which counts it as client traffic
	Wait     time.Duration // from request headers to response headers; 0 without a response
	Took     time.Duration // from request headers to the last byte of the response

	Abandoned bool       // the client left because the farm hangs
	Client    netip.Addr // needed only with failures
}

// Totals are request counts since the agent started.
type Totals struct {
	Requests uint64
	Empty    uint64 // requests for which the chain selected no member
}

// Metrics holds the Prometheus metrics. It has its own registry, so that several agents can run in
// one process.
//
// The label "route" covers host, path and files. "member" names the target of a request, which may
// be a physical or this node, and "node" names the sender of beats. Beats that fail authentication
// have the reason unsealed, seal or forged. Node names are untrusted, so series of a node or member
// also have an id label, except for the long-lived backhand_decision_total.
type Metrics struct {
	registry       *prometheus.Registry
	requestMetrics *requestMetrics
	faults         *faultCollector
	history        *History
	clientSamples  *clientSamples
}

// NewMetrics returns metrics that read the cluster from src on each scrape. It starts no goroutine.
func NewMetrics(src Source) *Metrics { return newMetrics(src, time.Now) }

func newMetrics(src Source, now func() time.Time) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), requestMetrics: newRequestMetrics(), faults: newFaultCollector(now), clientSamples: new(clientSamples)}
	m.history = &History{src: src, requestMetrics: m.requestMetrics, speeds: map[string]*farmSpeed{}, pageCounts: pageCounts{}}
	m.history.KeepIn(func() string { return "" })
	m.registry.MustRegister(
		m.requestMetrics,
		m.faults,
		newClusterCollector(src, now),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return m
}

// Handler serves scrapes. With members=no in the query it omits per-node and per-member series,
// which in a large cluster need to be scraped from only one agent.
func (m *Metrics) Handler() http.Handler {
	// Excess concurrent scrapes get a 503.
	opts := promhttp.HandlerOpts{MaxRequestsInFlight: 3}
	all, few := promhttp.HandlerFor(m.registry, opts), promhttp.HandlerFor(prometheus.GathererFunc(m.gatherWithoutMembers), opts)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch members := r.URL.Query().Get("members"); members {
		case "", "yes":
			all.ServeHTTP(w, r)
		case "no":
			few.ServeHTTP(w, r)
		default:
			const format = "invalid value %q for members: use members=no to omit per-member series"
			http.Error(w, fmt.Sprintf(format, members), http.StatusBadRequest)
		}
	})
}

// gatherWithoutMembers gathers the series that have no node or member label.
func (m *Metrics) gatherWithoutMembers() ([]*dto.MetricFamily, error) {
	families, err := m.registry.Gather()
	named := func(metric *dto.Metric) bool {
		return slices.ContainsFunc(metric.GetLabel(), func(l *dto.LabelPair) bool { return l.GetName() == "member" || l.GetName() == "node" })
	}
	for _, f := range families {
		f.Metric = slices.DeleteFunc(f.Metric, named)
	}
	return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 }), err
}

// Observe counts a completed request. It is safe for concurrent use. Once its labels are known, it
// neither locks nor allocates unless o has faults. It copies the strings that it keeps.
func (m *Metrics) Observe(o Observation) {
	m.requestMetrics.observe(o)
	if len(o.Faults) > 0 {
		m.faults.observe(o.Path, o.Faults)
	}
}

// History returns the history for the status page, which has the same lifetime as m.
func (m *Metrics) History() *History { return m.history }

// Faults returns the counts of malformed responses per member, for [Info].
func (m *Metrics) Faults() []FaultCount { return m.faults.list() }

// Route returns the totals of one route, for [Route].
func (m *Metrics) Route(name string) Totals {
	return sumTotals(slices.Values(m.requestMetrics.routesNamed(name)))
}

// Total returns the totals of all requests, for [Info].
func (m *Metrics) Total() Totals { return sumTotals(maps.Values(*m.requestMetrics.routes.Load())) }
