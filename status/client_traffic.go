package status

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// lately is the time that rates and percentiles are of.
const lately = 10 * time.Second

// What package proxy says of a request whose client left before there was an answer, and of one whose answer broke off.
const (
	statusClientGone = 499
	reasonBrokenOff  = "broken"
)

// clients counts how this agent's own clients fare on one route. A request that goes well costs one atomic addition.
type clients struct {
	waits    [node.WaitBuckets]atomic.Uint64
	headless atomic.Uint64 // requests that are in none of them
	errors   atomic.Uint64
	last     atomic.Pointer[blame] // of the last error
}

type blame struct {
	member, reason string
	status         int
}

func (c *clients) observe(o *Observation) {
	switch {
	case o.Wait > 0:
		c.waits[node.WaitBucket(o.Wait)].Add(1)
	case o.Attempts > 0, o.Status == statusClientGone:
		c.waits[node.WaitBucket(o.Took)].Add(1) // waited in vain: a farm that hangs must not look fast
	default:
		c.headless.Add(1)
	}
	if o.Status < 500 && o.Reason != reasonBrokenOff {
		return
	}
	if last := c.last.Load(); last == nil || *last != (blame{o.Member, o.Reason, o.Status}) {
		c.last.Store(&blame{strings.Clone(o.Member), strings.Clone(o.Reason), o.Status})
	}
	c.errors.Add(1)
}

// clientTotals are what clients had counted at some time.
type clientTotals struct {
	waits            [node.WaitBuckets]uint64
	requests, errors uint64
}

func (c *clients) totals() clientTotals {
	t := clientTotals{errors: c.errors.Load(), requests: c.headless.Load()}
	for i := range c.waits {
		t.waits[i] = c.waits[i].Load()
		t.requests += t.waits[i]
	}
	return t
}

// clientMarks are the totals of each of the last seconds, the oldest first.
type clientMarks struct {
	mu   sync.Mutex
	list []clientMark
}

type clientMark struct {
	at     time.Time
	routes map[*routeSeries]clientTotals
}

// since notes a mark, and returns the newest one that is at least as old as lately, or else the first.
func (m *clientMarks) since(mark clientMark) clientMark {
	if n := len(m.list); n == 0 || mark.at.Sub(m.list[n-1].at) >= time.Second/2 {
		m.list = append(m.list, mark)
	}
	for len(m.list) > 1 && mark.at.Sub(m.list[1].at) >= lately {
		m.list = slices.Delete(m.list, 0, 1)
	}
	return m.list[0]
}

// Traffic returns how this agent's own clients have fared in the last ten seconds, or since the call before if that is longer ago: for
// its beat. Farms without requests are left out. Those with the most errors, and then with the most requests, come first.
func (m *Metrics) Traffic(now time.Time) []node.Traffic {
	m.marks.mu.Lock()
	defer m.marks.mu.Unlock()
	routes := *m.series.routes.Load()
	mark := clientMark{at: now, routes: make(map[*routeSeries]clientTotals, len(routes))}
	for _, r := range routes {
		mark.routes[r] = r.clients.totals()
	}
	old := m.marks.since(mark)
	var all []node.Traffic
	place := map[string]int{}
	for key, r := range routes {
		is, was := mark.routes[r], old.routes[r]
		if is.requests == was.requests {
			continue
		}
		if _, ok := place[key.farm]; !ok {
			place[key.farm] = len(all)
			all = append(all, node.Traffic{Farm: key.farm, Over: max(now.Sub(old.at), time.Millisecond)})
		}
		addTraffic(&all[place[key.farm]], &is, &was, r.clients.last.Load())
	}
	slices.SortFunc(all, func(a, b node.Traffic) int {
		return cmp.Or(cmp.Compare(b.Errors, a.Errors), cmp.Compare(b.Requests, a.Requests), strings.Compare(a.Farm, b.Farm))
	})
	return all
}

// addTraffic adds to that of a farm what one of its routes has counted between two marks.
func addTraffic(t *node.Traffic, is, was *clientTotals, last *blame) {
	add := func(to *uint32, n uint64) { *to = uint32(min(uint64(*to)+n, math.MaxUint32)) }
	errors := min(is.errors-was.errors, is.requests-was.requests)
	if errors > uint64(t.Errors) {
		t.Blamed, t.Reason = last.member, cmp.Or(last.reason, strconv.Itoa(last.status))
	}
	add(&t.Requests, is.requests-was.requests)
	add(&t.Errors, errors)
	for i := range t.Waits {
		add(&t.Waits[i], is.waits[i]-was.waits[i])
	}
}

// inWords says what the Reason of a [node.Traffic] means.
func inWords(reason string) string {
	if _, err := strconv.Atoi(reason); err == nil {
		return "returns " + reason
	}
	switch reason {
	case "connect", "connect_timeout":
		return "does not accept connections"
	case "timeout", "total", "silent":
		return "times out"
	case "closed", reasonBrokenOff:
		return "aborts responses"
	case "malformed":
		return "sends invalid HTTP"
	case "refused", "late", "origin", "busy", "disbelieved":
		return "rejects requests"
	case "queue":
		return "has no free connection"
	case "empty":
		return "a chain selects no member"
	case "resources":
		return "a load balancer is out of file descriptors, ports or memory"
	}
	return "fails: " + clean(reason)
}
