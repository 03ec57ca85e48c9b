package status

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Names come from the file and, those of members, from the network. Beyond so many different ones, all others share the
// name "other": each costs memory here and in Prometheus for as long as they run.
const (
	maxMemberNames = 1024
	maxRouteNames  = 1024
	maxReasons     = 64 // of answers, and of what is done about an empty chain
	overflowLabel  = "other"
	noneLabel      = "none" // for a request that took no route or has no farm
)

// requestMetrics are what requests are counted by. The children that a route needs are kept in maps that are replaced whole when
// one is added, so that a request whose route and member are known only reads.
type requestMetrics struct {
	requests          *prometheus.CounterVec
	decisions         *prometheus.CounterVec
	emptyChain        *prometheus.CounterVec
	localResponses    *prometheus.CounterVec
	attempts          *prometheus.CounterVec
	refusals          *prometheus.CounterVec
	unsignedResponses *prometheus.CounterVec
	hedges            *prometheus.CounterVec
	cookies           *prometheus.CounterVec
	duration          *prometheus.HistogramVec
	timeToHeaders     *prometheus.HistogramVec

	routes        atomic.Pointer[map[routeKey]*routeMetrics]
	routesByName  atomic.Pointer[map[string][]*routeMetrics]
	reasons       counterMap
	cookieResults counterMap // of cookies

	mu          sync.Mutex // held while a route, a member or a reason is added
	memberNames map[string]bool
}

type routeKey struct{ route, farm string }

// routeMetrics are the children of one route and farm.
type routeMetrics struct {
	name              string // as the label has it
	total             atomic.Uint64
	emptyChain        atomic.Uint64
	byStatusClass     [6]prometheus.Counter // by the first digit of the status; 0 for none
	attempts          prometheus.Counter
	refusals          prometheus.Counter
	unsignedResponses prometheus.Counter
	duration          prometheus.Observer
	timeToHeaders     prometheus.Observer
	fallbackActions   counterMap
	members           counterMap
	clients           clientCounters
}

// counterMap are children by the value of one label. The map is replaced whole when one is added.
type counterMap struct {
	byLabel atomic.Pointer[map[string]prometheus.Counter]
}

// get returns nil for one that is not known.
func (c *counterMap) get(value string) prometheus.Counter {
	if known := c.byLabel.Load(); known != nil {
		return (*known)[value]
	}
	return nil
}

// add makes one known. Called with series.mu held.
func (c *counterMap) add(value string, n prometheus.Counter) {
	var old map[string]prometheus.Counter
	if known := c.byLabel.Load(); known != nil {
		old = *known
	}
	c.byLabel.Store(copyMapWith(old, value, n))
}

// len returns how many there are.
func (c *counterMap) len() int {
	if known := c.byLabel.Load(); known != nil {
		return len(*known)
	}
	return 0
}

// durationBuckets bounds the buckets from a file out of memory to a page that took a minute.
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
			"Completed requests, by route, farm and status class. The class is none if the "+
				"client disconnected before the response.", "route", "farm", "code"),
		decisions: counter("backhand_decision_total",
			"Requests by route and by the last member chosen for them.", "route", "member"),
		emptyChain: counter("backhand_chain_empty_total",
			"Requests for which the route's chain selected no member, by the action taken: "+
				"forward, self, any, down, 503 or none.", "route", "action"),
		localResponses: counter("backhand_answered_total",
			"Requests that the agent responded to itself or that ended in an error, by reason. "+
				"Examples are client errors, rejected hops and unreachable members. The reason "+
				"status counts the status page.", "reason"),
		attempts: counter("backhand_attempts_total",
			"Attempts to send a request to a member, including retries.", "route"),
		refusals: counter("backhand_refusals_total",
			"Attempts that a member rejected without contacting its origin.", "route"),
		unsignedResponses: counter("backhand_unproved_total",
			"Responses from agents whose load report or rejection was ignored because it had no "+
				"valid signature.", "route"),
		hedges: counter("backhand_hedges_total",
			"Hedged requests, which were also sent to a second member because the first was "+
				"slow. The result is won if the second response was used, else lost.",
			"route", "result"),
		cookies: counter("backhand_cookies_total",
			"Routing cookies set by applications, by result: stick, stay or farm if followed, "+
				"moved if the named member did not take the request, or the reason for ignoring the "+
				"cookie.", "result"),
		duration: histogram("backhand_request_duration_seconds",
			"Time from the request headers to the last byte of the response, in seconds."),
		timeToHeaders: histogram("backhand_request_wait_seconds",
			"Time from the request headers to the response headers, in seconds. Excludes "+
				"requests without a response."),
		memberNames: map[string]bool{},
	}
	s.routes.Store(&map[routeKey]*routeMetrics{})
	s.routesByName.Store(&map[string][]*routeMetrics{})
	return s
}

// collectors are the collectors that series consists of.
func (s *requestMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{s.requests, s.decisions, s.emptyChain, s.localResponses, s.attempts, s.refusals, s.unsignedResponses, s.hedges, s.cookies, s.duration, s.timeToHeaders}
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
	if !o.Hop && o.Farm != "" {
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
	if o.Unproved > 0 {
		r.unsignedResponses.Add(float64(o.Unproved))
	}
	if o.Empty != "" {
		r.emptyChain.Add(1)
		s.fallbackCounter(r, o.Empty).Inc()
	}
	if o.Reason != "" {
		s.reasonCounter(o.Reason).Inc()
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

// metricsForRoute returns the children of a metricsForRoute and farm, and makes them the first time.
func (s *requestMetrics) metricsForRoute(route, farm string) *routeMetrics {
	key := routeKey{route, farm}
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
		name: route, attempts: s.attempts.WithLabelValues(route), refusals: s.refusals.WithLabelValues(route),
		unsignedResponses: s.unsignedResponses.WithLabelValues(route), duration: s.duration.WithLabelValues(route), timeToHeaders: s.timeToHeaders.WithLabelValues(route),
	}
	for i, code := range []string{noneLabel, "1xx", "2xx", "3xx", "4xx", "5xx"} {
		r.byStatusClass[i] = s.requests.WithLabelValues(route, farm, code)
	}
	return r
}

// memberCounter returns the counter of a route's decisions for a memberCounter.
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
	c := s.decisions.WithLabelValues(r.name, sanitize(name))
	r.members.add(name, c)
	return c
}

// reasonCounter returns the counter of a reasonCounter.
func (s *requestMetrics) reasonCounter(word string) prometheus.Counter {
	return s.boundedCounter(&s.reasons, word, func(label string) prometheus.Counter { return s.localResponses.WithLabelValues(label) })
}

// cookieCounter returns the counter of what became of a cookie.
func (s *requestMetrics) cookieCounter(word string) prometheus.Counter {
	return s.boundedCounter(&s.cookieResults, word, func(label string) prometheus.Counter { return s.cookies.WithLabelValues(label) })
}

// fallbackCounter returns the counter of what a route did about an empty chain.
func (s *requestMetrics) fallbackCounter(r *routeMetrics, word string) prometheus.Counter {
	return s.boundedCounter(&r.fallbackActions, word, func(label string) prometheus.Counter { return s.emptyChain.WithLabelValues(r.name, label) })
}

// boundedCounter returns the counter of a word, and adds it to c the first time, unless there are too many already.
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
	n := child(sanitize(word))
	c.add(word, n)
	return n
}

// routesNamed returns the children of a route: one for each farm at which its requests have ended.
func (s *requestMetrics) routesNamed(route string) []*routeMetrics {
	return (*s.routesByName.Load())[routeLabel(route)]
}

func sumTotals(routes iter.Seq[*routeMetrics]) (t Totals) {
	for r := range routes {
		t.Requests += r.total.Load()
		t.Empty += r.emptyChain.Load()
	}
	return t
}

// copyMapWith returns a copy of the map copyMapWith one entry more: readers of the old one need no lock.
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
	return sanitize(name)
}

// statusClass returns the first digit of a status, or 0 for what is none. One above 599 has no meaning in HTTP, and counts as an error of the
// server (RFC 9110, section 15).
func statusClass(status int) int {
	if status < 100 {
		return 0
	}
	return min(status/100, 5)
}
