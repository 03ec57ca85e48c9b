package status

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// rateWindow is the period over which rates and percentiles are computed.
const rateWindow = 10 * time.Second

// A working server responds with 501 to a request for a feature that it lacks. So these responses
// are errors only if they are most of a route's, and at least minUnimplemented per rateWindow.
const minUnimplemented = 10

// Package proxy reports these for a client that disconnected early and for an aborted response.
const (
	statusClientGone = 499
	reasonAborted    = "broken"
)

// isMaintenance reports whether a route with answer = 503 has responded.
func (o *Observation) isMaintenance() bool {
	return o.Status == http.StatusServiceUnavailable && o.Reason == "answer"
}

// isReloadPage reports whether the agent has asked a browser to repeat the request. That is no
// error, and the repetition shows whether the visitor is served.
func (o *Observation) isReloadPage() bool { return o.Reason == "reload" }

// isDenied reports whether the request was rejected by an access rule that may depend on a file.
func (o *Observation) isDenied() bool {
	switch o.Reason {
	case "allow", "deny", "users", "users_wrong", "client_cert":
		return true
	}
	return false
}

// clientCounters counts this agent's client requests on one route. A success costs one atomic add.
type clientCounters struct {
	waitBuckets     [node.WaitBuckets]atomic.Uint64
	untimedRequests atomic.Uint64 // requests that are in no bucket
	errors          atomic.Uint64
	unimplemented   atomic.Uint64 // responses with 501, which are not in errors
	abandoned       atomic.Uint64
	lastError       atomic.Pointer[errorSource]
}

type errorSource struct {
	member, reason string
	status         int
}

func (c *clientCounters) observe(o *Observation) {
	switch {
	case o.isReloadPage():
		c.untimedRequests.Add(1)
		return
	case o.Wait > 0:
		c.waitBuckets[node.WaitBucket(o.Wait)].Add(1)
	case o.Attempts > 0, o.Status == statusClientGone:
		// Count the time waited without a response, so that a hanging farm does not look fast.
		c.waitBuckets[node.WaitBucket(o.Took)].Add(1)
	default:
		c.untimedRequests.Add(1)
	}
	if o.Status < 500 && o.Reason != reasonAborted {
		if o.Abandoned {
			c.abandoned.Add(1)
		}
		return
	}
	if o.Status == http.StatusNotImplemented && o.Reason != reasonAborted {
		c.unimplemented.Add(1)
		return
	}
	member, reason := o.Member, o.Reason
	if reason == "empty" {
		member = "" // an empty chain is not the fault of the member that was tried before
		if o.Hold == "expired" {
			reason = "hold"
		}
	}
	if o.Farm == "" {
		member = o.Route // see node.Traffic.Farm
	}
	if last := c.lastError.Load(); last == nil || *last != (errorSource{member, reason, o.Status}) {
		c.lastError.Store(&errorSource{strings.Clone(member), strings.Clone(reason), o.Status})
	}
	c.errors.Add(1)
}

// clientTotals is a snapshot of clientCounters.
type clientTotals struct {
	waitBuckets                 [node.WaitBuckets]uint64
	requests, errors, abandoned uint64
	unimplemented               uint64
}

func (c *clientCounters) totals() clientTotals {
	t := clientTotals{errors: c.errors.Load(), abandoned: c.abandoned.Load(), requests: c.untimedRequests.Load()}
	t.unimplemented = c.unimplemented.Load()
	for i := range c.waitBuckets {
		t.waitBuckets[i] = c.waitBuckets[i].Load()
		t.requests += t.waitBuckets[i]
	}
	return t
}

// clientSamples holds the totals of the last few seconds, oldest first.
type clientSamples struct {
	mu   sync.Mutex
	list []clientSample
}

type clientSample struct {
	at     time.Time
	routes map[*routeMetrics]clientTotals
}

// record stores a sample. It keeps the newest one that is at least changeWindow old, and the later
// ones.
func (m *clientSamples) record(sample clientSample) {
	if n := len(m.list); n == 0 || sample.at.Sub(m.list[n-1].at) >= time.Second/2 {
		m.list = append(m.list, sample)
	}
	for len(m.list) > 1 && sample.at.Sub(m.list[1].at) >= changeWindow {
		m.list = slices.Delete(m.list, 0, 1)
	}
}

// findWindowStart returns the index of the newest sample that is at least rateWindow old, or else
// 0.
func (m *clientSamples) findWindowStart(now time.Time) (i int) {
	for i+1 < len(m.list) && now.Sub(m.list[i+1].at) >= rateWindow {
		i++
	}
	return i
}

// slowBucket is the first bucket of the waits that visitors notice.
var slowBucket = node.WaitBucket(time.Second)

// findBaseline returns the sample from which the traffic of the routes counts: the start of
// the window, unless the share of failed or slow requests has changed since.
func (m *clientSamples) findBaseline(routes []*routeMetrics, current clientSample) clientSample {
	var failed, slow []tally
	for i, from := range m.list {
		to := current
		if i+1 < len(m.list) && current.at.Sub(m.list[i+1].at) >= time.Second/2 {
			to = m.list[i+1]
		}
		var all, bad, late uint64
		for _, r := range routes {
			a, b := from.routes[r], to.routes[r]
			all, bad = all+b.requests-a.requests, bad+b.errors+b.abandoned-a.errors-a.abandoned
			for i := slowBucket; i < node.WaitBuckets; i++ {
				late += b.waitBuckets[i] - a.waitBuckets[i]
			}
		}
		failed, slow = append(failed, tally{float64(all), float64(bad)}), append(slow, tally{float64(all), float64(late)})
		if to.at.Equal(current.at) {
			break
		}
	}
	return m.list[max(m.findWindowStart(current.at), findChange(failed), findChange(slow))]
}

// Traffic summarizes this agent's client requests per farm, for its beat. It covers the last ten
// seconds, or the time since the previous call if that is longer, but nothing before a change; see
// findChange. Idle farms are omitted. The result is sorted by errors, abandoned requests and all
// requests, highest first.
func (m *Metrics) Traffic(now time.Time) []node.Traffic { return m.RouteTraffic("", now) }

// RouteTraffic is like Traffic, but counts only the requests of the named route unless that is "".
func (m *Metrics) RouteTraffic(route string, now time.Time) []node.Traffic {
	m.clientSamples.mu.Lock()
	defer m.clientSamples.mu.Unlock()
	routes := *m.requestMetrics.routes.Load()
	sample := clientSample{at: now, routes: make(map[*routeMetrics]clientTotals, len(routes))}
	for _, r := range routes {
		sample.routes[r] = r.clients.totals()
	}
	m.clientSamples.record(sample)
	oldest, byFarm := m.clientSamples.list[m.clientSamples.findWindowStart(now)], map[string][]*routeMetrics{}
	for key, r := range routes {
		if sample.routes[r].requests != oldest.routes[r].requests && (route == "" || (key.route == route && key.farm != "")) {
			byFarm[key.farm] = append(byFarm[key.farm], r)
		}
	}
	var all []node.Traffic
	for farm, routes := range byFarm {
		baseline := m.clientSamples.findBaseline(routes, sample)
		t := node.Traffic{Farm: farm, Over: max(now.Sub(baseline.at), time.Millisecond)}
		for _, r := range routes {
			current, previous := sample.routes[r], baseline.routes[r]
			addTraffic(&t, &current, &previous, r.clients.lastError.Load())
		}
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b node.Traffic) int {
		return cmp.Or(cmp.Compare(b.Errors, a.Errors), cmp.Compare(b.Abandoned, a.Abandoned),
			cmp.Compare(b.Requests, a.Requests), strings.Compare(a.Farm, b.Farm))
	})
	return all
}

// addTraffic adds the difference between two samples of a route to its farm's traffic.
func addTraffic(t *node.Traffic, current, previous *clientTotals, last *errorSource) {
	add := func(to *uint32, n uint64) { *to = uint32(min(uint64(*to)+n, math.MaxUint32)) }
	requests, errors := current.requests-previous.requests, current.errors-previous.errors
	if n := current.unimplemented - previous.unimplemented; n >= minUnimplemented && n > requests/2 {
		errors, last = errors+n, &errorSource{status: http.StatusNotImplemented}
	}
	errors = min(errors, requests)
	if errors > uint64(t.Errors) {
		t.Blamed, t.Reason = last.member, cmp.Or(last.reason, strconv.Itoa(last.status))
	}
	add(&t.Requests, requests)
	add(&t.Errors, errors)
	add(&t.Abandoned, current.abandoned-previous.abandoned)
	for i := range t.Waits {
		add(&t.Waits[i], current.waitBuckets[i]-previous.waitBuckets[i])
	}
}

// describeErrorReason turns the Reason of a [node.Traffic] into a phrase.
func describeErrorReason(reason string) string {
	status, _, _ := strings.Cut(reason, " ") // a checked page's may go on, as in "302 to /install"
	if _, err := strconv.Atoi(status); err == nil {
		return "returns " + human.Printable(reason)
	}
	switch reason {
	case "connect", "connect_timeout":
		return "does not accept connections"
	case "timeout", "total", "silent":
		return "times out"
	case "closed", reasonAborted:
		return "aborts responses"
	case "malformed":
		return "sends invalid HTTP"
	case "refused", "late", "origin", "busy", "disbelieved":
		return "rejects requests"
	case "allow", "clients":
		return "returns 403 (" + reason + ")"
	case "queue":
		return "has no free connection"
	case "empty":
		return "a chain selects no member"
	case "hold":
		return "no member became available while requests were held"
	case "service":
		return "the authentication service (forward_auth) is unavailable"
	case "resources":
		return "a front is out of file descriptors, ports or memory"
	}
	return "fails: " + human.Printable(reason)
}
