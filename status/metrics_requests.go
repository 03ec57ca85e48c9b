package status

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/text/human"
)

// Limits on distinct label values, which come from the configuration and the network. Each value
// costs memory permanently, here and in Prometheus, so any further ones share overflowLabel.
const (
	maxMemberNames = 1024
	maxRouteNames  = 1024
	maxReasons     = 64 // per counterMap of reasons, cookie results or fallback actions
	overflowLabel  = "other"
	noneLabel      = "none" // for a request without a route or farm
)

// requestMetrics holds the per-request counters and histograms. Their children are cached in
// copy-on-write maps, so that a request with a known route and member takes no lock.
type requestMetrics struct {
	requests          *prometheus.CounterVec
	decisions         *prometheus.CounterVec
	emptyChain        *prometheus.CounterVec
	localResponses    *prometheus.CounterVec
	attempts          *prometheus.CounterVec
	refusals          *prometheus.CounterVec
	unsignedResponses *prometheus.CounterVec
	hedges            *prometheus.CounterVec
	holds             *prometheus.CounterVec
	repeats           *prometheus.CounterVec
	cookies           *prometheus.CounterVec
	duration          *prometheus.HistogramVec
	timeToHeaders     *prometheus.HistogramVec

	routes        atomic.Pointer[map[routeKey]*routeMetrics]
	routesByName  atomic.Pointer[map[string][]*routeMetrics]
	reasons       counterMap
	cookieResults counterMap

	mu          sync.Mutex // held while adding a route, member or reason
	memberNames map[string]bool
}

type routeKey struct{ route, farm string }

// routeMetrics caches the child metrics of one route and farm.
type routeMetrics struct {
	key               routeKey
	name              string // value of the route label
	total             atomic.Uint64
	emptyChain        atomic.Uint64
	denied            atomic.Uint64         // see Observation.isDenied
	byStatusClass     [6]prometheus.Counter // indexed by statusClass
	attempts          prometheus.Counter
	refusals          prometheus.Counter
	unsignedResponses prometheus.Counter
	duration          prometheus.Observer
	timeToHeaders     prometheus.Observer
	fallbackActions   counterMap
	members           counterMap
	clients           clientCounters
}

// counterMap is a copy-on-write map from a label value to its counter.
type counterMap struct {
	byLabel atomic.Pointer[map[string]prometheus.Counter]
}

// get returns the counter for value, or nil.
func (c *counterMap) get(value string) prometheus.Counter {
	if known := c.byLabel.Load(); known != nil {
		return (*known)[value]
	}
	return nil
}

// add stores a counter. The caller must hold requestMetrics.mu.
func (c *counterMap) add(value string, n prometheus.Counter) {
	var old map[string]prometheus.Counter
	if known := c.byLabel.Load(); known != nil {
		old = *known
	}
	c.byLabel.Store(copyMapWith(old, value, n))
}

func (c *counterMap) len() int {
	if known := c.byLabel.Load(); known != nil {
		return len(*known)
	}
	return 0
}

// durationBuckets spans from a cached file to a page that takes a minute.
func durationBuckets() []float64 {
	return []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60}
}

func newRequestMetrics() *requestMetrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	histogram := func(name, help string) *prometheus.HistogramVec {
		opts := prometheus.HistogramOpts{Name: name, Help: help, Buckets: durationBuckets()}
		return prometheus.NewHistogramVec(opts, []string{"route"})
	}
	s := &requestMetrics{
		requests: counter("backhand_requests_total",
			"Completed requests. The code is none if the client disconnected before the response.", "route", "farm", "code"),
		decisions: counter("backhand_decision_total",
			"Requests by the last member chosen for them.", "route", "member"),
		emptyChain: counter("backhand_chain_empty_total",
			"Requests for which the chain selected no member, by action: forward, self, any, "+
				"unfiltered, down, 503 or none.", "route", "action"),
		localResponses: counter("backhand_answered_total",
			"Requests that the agent responded to itself or that ended in an error, by reason. "+
				"Status page requests have reason=status.", "reason"),
		attempts: counter("backhand_attempts_total",
			"Attempts to send a request to a member, including retries.", "route"),
		refusals: counter("backhand_refusals_total",
			"Attempts that a member rejected without contacting its origin.", "route"),
		unsignedResponses: counter("backhand_unproved_total",
			"Responses from agents whose load report or rejection was ignored for lack of a "+
				"valid signature.", "route"),
		hedges: counter("backhand_hedges_total",
			"Slow requests that were also sent to a second member. The result is won if the "+
				"second response was used, else lost.",
			"route", "result"),
		holds: counter("backhand_holds_total",
			"Requests that found no usable member on a route with hold, by result: released, "+
				"expired, canceled, or full if too many were waiting.", "route", "result"),
		repeats: counter("backhand_retry_404_total",
			"Requests that got 404 while another version could be asked, by result: found, "+
				"missing, or limited by the rate.", "route", "result"),
		cookies: counter("backhand_cookies_total",
			"Routing cookies set by applications, by result: stick, stay or farm if followed, "+
				"moved if the named member did not take the request, or the reason for ignoring the "+
				"cookie.", "result"),
		duration: histogram("backhand_request_duration_seconds",
			"Seconds from the request headers to the end of the response."),
		timeToHeaders: histogram("backhand_request_wait_seconds",
			"Seconds from the request headers to the response headers. Excludes requests without "+
				"a response."),
		memberNames: map[string]bool{},
	}
	s.routes.Store(&map[routeKey]*routeMetrics{})
	s.routesByName.Store(&map[string][]*routeMetrics{})
	return s
}

func (s *requestMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{s.requests, s.decisions, s.emptyChain, s.localResponses, s.attempts, s.refusals, s.unsignedResponses, s.hedges, s.holds, s.repeats, s.cookies, s.duration, s.timeToHeaders}
}

// Describe implements [prometheus.Collector].
func (s *requestMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range s.collectors() {
		c.Describe(ch)
	}
}

// Collect implements [prometheus.Collector].
func (s *requestMetrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range s.collectors() {
		c.Collect(ch)
	}
}

func (s *requestMetrics) observe(o Observation) {
	r := s.metricsForRoute(o.Route, o.Farm)
	r.total.Add(1)
	r.byStatusClass[statusClass(o.Status)].Inc()
	if !o.Hop && (o.Farm != "" || o.isMaintenance()) {
		r.clients.observe(&o)
	}
	if o.Attempts > 0 {
		r.attempts.Add(float64(o.Attempts))
	}
	if o.Refusals > 0 {
		r.refusals.Add(float64(o.Refusals))
	}
	if o.Hedge == "won" || o.Hedge == "lost" {
		s.hedges.WithLabelValues(r.name, o.Hedge).Inc()
	}
	if o.Hold != "" {
		s.holds.WithLabelValues(r.name, human.Printable(o.Hold)).Inc()
	}
	if o.Retry404 != "" {
		s.repeats.WithLabelValues(r.name, human.Printable(o.Retry404)).Inc()
	}
	if o.Unproved > 0 {
		r.unsignedResponses.Add(float64(o.Unproved))
	}
	if o.Empty != "" {
		r.emptyChain.Add(1)
		s.fallbackCounter(r, o.Empty).Inc()
	}
	if o.Reason != "" {
		s.reasonCounter(o.Reason).Inc()
		if o.isDenied() {
			r.denied.Add(1)
		}
	}
	for _, word := range o.Cookies {
		s.cookieCounter(word).Inc()
	}
	r.duration.Observe(max(0, o.Took).Seconds())
	if o.Wait > 0 {
		r.timeToHeaders.Observe(o.Wait.Seconds())
	}
	if o.Member != "" {
		s.memberCounter(r, o.Member).Inc()
	}
}

// metricsForRoute returns the metrics of a route and farm, creating them on first use.
func (s *requestMetrics) metricsForRoute(route, farm string) *routeMetrics {
	key := routeKey{route, farm}
	for _, r := range (*s.routesByName.Load())[route] { // one string is cheaper to look up than two
		if r.key == key {
			return r
		}
	}
	if r := (*s.routes.Load())[key]; r != nil {
		return r
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := *s.routes.Load()
	if r := old[key]; r != nil {
		return r
	}
	if len(old) >= maxRouteNames {
		key = routeKey{overflowLabel, overflowLabel}
		if r := old[key]; r != nil {
			return r
		}
	}
	key = routeKey{strings.Clone(key.route), strings.Clone(key.farm)}
	r := s.newRoute(key)
	s.routes.Store(copyMapWith(old, key, r))
	s.routesByName.Store(copyMapWith(*s.routesByName.Load(), r.name, append(slices.Clip(s.routesNamed(r.name)), r)))
	return r
}

func (s *requestMetrics) newRoute(key routeKey) *routeMetrics {
	route, farm := routeLabel(key.route), routeLabel(key.farm)
	r := &routeMetrics{
		key: key, name: route, attempts: s.attempts.WithLabelValues(route), refusals: s.refusals.WithLabelValues(route),
		unsignedResponses: s.unsignedResponses.WithLabelValues(route), duration: s.duration.WithLabelValues(route), timeToHeaders: s.timeToHeaders.WithLabelValues(route),
	}
	for i, code := range []string{noneLabel, "1xx", "2xx", "3xx", "4xx", "5xx"} {
		r.byStatusClass[i] = s.requests.WithLabelValues(route, farm, code)
	}
	return r
}

// memberCounter returns the counter of a route's requests to a member.
func (s *requestMetrics) memberCounter(r *routeMetrics, name string) prometheus.Counter {
	if c := r.members.get(name); c != nil {
		return c
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := r.members.get(name); c != nil {
		return c
	}
	if !s.memberNames[name] && len(s.memberNames) >= maxMemberNames {
		return s.decisions.WithLabelValues(r.name, overflowLabel)
	}
	name = strings.Clone(name)
	s.memberNames[name] = true
	c := s.decisions.WithLabelValues(r.name, human.Printable(name))
	r.members.add(name, c)
	return c
}

func (s *requestMetrics) reasonCounter(word string) prometheus.Counter {
	return s.boundedCounter(&s.reasons, word, func(label string) prometheus.Counter { return s.localResponses.WithLabelValues(label) })
}

func (s *requestMetrics) cookieCounter(word string) prometheus.Counter {
	return s.boundedCounter(&s.cookieResults, word, func(label string) prometheus.Counter { return s.cookies.WithLabelValues(label) })
}

// fallbackCounter returns the counter of the action taken when a route's chain selected no member.
func (s *requestMetrics) fallbackCounter(r *routeMetrics, word string) prometheus.Counter {
	return s.boundedCounter(&r.fallbackActions, word, func(label string) prometheus.Counter { return s.emptyChain.WithLabelValues(r.name, label) })
}

// boundedCounter returns the counter for word, adding it to c unless c has reached maxReasons.
func (s *requestMetrics) boundedCounter(c *counterMap, word string, child func(label string) prometheus.Counter) prometheus.Counter {
	if n := c.get(word); n != nil {
		return n
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := c.get(word); n != nil {
		return n
	}
	if c.len() >= maxReasons {
		return child(overflowLabel)
	}
	word = strings.Clone(word)
	n := child(human.Printable(word))
	c.add(word, n)
	return n
}

// routesNamed returns a route's metrics, one for each farm in which its requests have ended.
func (s *requestMetrics) routesNamed(route string) []*routeMetrics {
	return (*s.routesByName.Load())[routeLabel(route)]
}

// deniedByFarm returns the total number of denied requests for each farm that has had any.
func (s *requestMetrics) deniedByFarm() map[string]uint64 {
	totals := map[string]uint64{}
	for key, r := range *s.routes.Load() {
		if n := r.denied.Load(); n > 0 {
			totals[key.farm] += n
		}
	}
	return totals
}

func sumTotals(routes iter.Seq[*routeMetrics]) (t Totals) {
	for r := range routes {
		t.Requests += r.total.Load()
		t.Empty += r.emptyChain.Load()
	}
	return t
}

// copyMapWith returns a copy of old with one entry added, so that readers of old need no lock.
func copyMapWith[K comparable, V any](old map[K]V, key K, v V) *map[K]V {
	m := make(map[K]V, len(old)+1)
	maps.Copy(m, old)
	m[key] = v
	return &m
}

func routeLabel(name string) string {
	if name == "" {
		return noneLabel
	}
	return human.Printable(name)
}

// statusClass returns the first digit of status, or 0 if there is no status. Codes above 599 count
// as server errors (RFC 9110, section 15).
func statusClass(status int) int {
	if status < 100 {
		return 0
	}
	return min(status/100, 5)
}
