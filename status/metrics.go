package status

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Observation is what became of one request, for the counters.
type Observation struct {
	Route    string        // its [Route.Name]; "" if there was none for it
	Farm     string        // "" if there was none
	Member   string        // name of the member that was chosen last; "" if none was
	Empty    string        // what was done since the chain left nobody: forward, self, any or 503; "" if it left somebody
	Reason   string        // why this agent answered itself, or why it went badly, in a word; "" if a member answered
	Status   int           // of the response; 0 if the client was gone before there was one
	Attempts int           // at members
	Refusals int           // by members, before they had asked their origin
	Unproved int           // responses of agents whose load or refusal was not believed, since it was not proved
	Hedge    string        // "won" or "lost" if a second member was asked beside one that was overdue; else ""
	Cookies  []string      // what became of each cookie that says where the request goes, in a word; nil: there was none
	Faults   []Fault       // what was wrong with how members have written their answers; nil: nothing was
	Path     string        // of the request; wanted only with Faults
	Hop      bool          // it came from another agent, whose client it counts for
	Wait     time.Duration // from the request's head to that of the response; 0 if none came
	Took     time.Duration // from the request's head to the last byte of the response
}

// Totals are what has been observed since the start.
type Totals struct {
	Requests uint64
	Empty    uint64 // of them, those for which the chain left nobody
}

// Metrics are the figures for Prometheus. They live in a registry of their own, so that several agents can run in one
// process.
//
// The names are those that peers.md, section 1, suggests; the labels follow the glossary of package node instead:
//
//	path        route, since a host and files are part of it too
//	peer        member where one is chosen, since physicals and we ourselves are no peers; node where beats are told of
//	reason=mac  reason=unsealed, seal or forged, by what is wrong with it
//
// A node's name is not trusted, so what is told of one node, or of it as a member, has its id as well; only the long-lived
// backhand_decision_total has not.
type Metrics struct {
	registry       *prometheus.Registry
	requestMetrics *requestMetrics
	faults         *faultCollector
	history        *History
	clientSamples  *clientSamples
}

// NewMetrics returns figures of which those about the cluster are taken from src at each scrape. It starts nothing.
func NewMetrics(src Source) *Metrics { return newMetrics(src, time.Now) }

func newMetrics(src Source, now func() time.Time) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), requestMetrics: newRequestMetrics(), faults: newFaultCollector(now), clientSamples: new(clientSamples)}
	m.history = &History{src: src, requestMetrics: m.requestMetrics}
	m.registry.MustRegister(
		m.requestMetrics,
		m.faults,
		newClusterCollector(src, now),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return m
}

// Handler answers scrapes. With members=no in the query it leaves out the series of each node and each member: every agent of a large
// cluster has them, and one that tells them is enough.
func (m *Metrics) Handler() http.Handler {
	// A scrape beside which two others are under way is one too many; it is told to come back.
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

// gatherWithoutMembers gathers what has no label that names a node or a member.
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

// Observe counts a request that has ended. It may be called by any number of goroutines at once, and in the long run
// neither takes a lock nor allocates, but for answers with faults. It keeps none of the texts: what is new to it, it copies.
func (m *Metrics) Observe(o Observation) {
	m.requestMetrics.observe(o)
	if len(o.Faults) > 0 {
		m.faults.observe(o.Path, o.Faults)
	}
}

// History returns what is remembered for the map. It lives as long as the figures do.
func (m *Metrics) History() *History { return m.history }

// Faults returns what was wrong with the answers of which member, for [Info].
func (m *Metrics) Faults() []FaultCount { return m.faults.list() }

// Route returns the totals of one route, for [Route].
func (m *Metrics) Route(name string) Totals {
	return sumTotals(slices.Values(m.requestMetrics.routesNamed(name)))
}

// Total returns the totals of all requests, for [Info].
func (m *Metrics) Total() Totals { return sumTotals(maps.Values(*m.requestMetrics.routes.Load())) }
