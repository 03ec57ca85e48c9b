// Package hang decides whether a client left because a farm hangs. Clients also leave healthy
// farms: they end long polls, cancel searches, or have short timeouts.
//
// A departure counts if the client has waited unusually long for that class of request, and if
// other clients of the farm have recently done the same. The result is only reported. It never
// affects balancing or health, so clients cannot use it against a member.
//
// Times are in seconds since any fixed point in the past.
package hang

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// MinWait is the shortest wait that can be unusual.
const MinWait = 2 * time.Second

const (
	pageWaitFactor = 4 // times the usual duration

	slowResponseMemory = 600 // seconds
	departureMemory    = 60
	hangMemory         = 10

	// A class's score rises while more than 60% of its clients leave. Half would not do, because
	// many long polls follow a quick handshake on the same path.
	departureScore = 2
	responseScore  = -3
	minScore       = -20
	hangScore      = 20
	maxScore       = 40

	minClients    = 3
	maxDepartures = 8 // remembered for each farm
)

// Class is the history of similar requests. Concurrent updates may be lost, which does no harm.
// Quick responses do not write to it once its score is at the minimum.
type Class struct {
	score, scoreUntil           atomic.Int32
	slowestMillis, slowestUntil atomic.Int32
	hangsUntil                  atomic.Int32
}

// Reset forgets the history.
func (c *Class) Reset() {
	for _, until := range [...]*atomic.Int32{&c.scoreUntil, &c.slowestUntil, &c.hangsUntil} {
		if until.Load() != 0 {
			until.Store(0)
		}
	}
}

// RecordResponse adds a response that was not a server error.
func (c *Class) RecordResponse() {
	if score := c.score.Load(); score > minScore {
		c.score.Store(score + responseScore)
	}
}

// RecordSlowResponse makes a wait of at least MinWait usual, unless a hang has caused it.
func (c *Class) RecordSlowResponse(now int32, wait time.Duration) {
	if now >= c.hangsUntil.Load() && wait >= c.slowest(now)*9/10 {
		c.slowestMillis.Store(int32(min(max(wait, c.slowest(now)), time.Hour).Milliseconds()))
		c.slowestUntil.Store(now + slowResponseMemory)
	}
}

func (c *Class) slowest(now int32) time.Duration {
	if now >= c.slowestUntil.Load() {
		return 0
	}
	return time.Duration(c.slowestMillis.Load()) * time.Millisecond
}

// Departure describes a client that left after waiting for at least MinWait.
type Departure struct {
	Farm   string
	Client Client
	Wait   time.Duration
	IsPage bool // a browser's navigation, which is never a long poll

	// The usual durations of the request's class and route; 0 before the first response.
	ClassUsual, RouteUsual time.Duration
	// FarmStalled means that no member sent a timely response during the wait.
	FarmStalled bool
}

// Client tells clients apart, to some degree also behind one proxy.
type Client struct {
	Addr      netip.Addr
	UserAgent uint32 // a hash
}

// recordDeparture adds d, and reports whether its wait was unusually long.
func (c *Class) recordDeparture(now int32, d Departure) bool {
	isFirst := c.scoreUntil.Swap(now+departureMemory) <= now
	if isFirst {
		c.score.Store(0)
	}
	score := min(c.score.Load()+departureScore, maxScore)
	c.score.Store(score)
	switch {
	case d.ClassUsual == 0 && d.IsPage:
		return d.Wait > pageWaitFactor*d.RouteUsual
	case d.ClassUsual == 0: // a rarely requested path, or a long poll that has never returned
		return isFirst && d.FarmStalled && d.RouteUsual > 0 && d.Wait > pageWaitFactor*d.RouteUsual
	case d.IsPage && d.Wait > pageWaitFactor*d.ClassUsual:
		return true
	}
	slowest := c.slowest(now)
	return score >= hangScore && d.Wait > slowest || score > 0 && slowest == 0 && d.FarmStalled
}

// Detector remembers the last unusual departures from each farm. It is safe for concurrent use.
type Detector struct {
	mu    sync.Mutex
	farms map[string][]pastDeparture // oldest first
}

type pastDeparture struct {
	at     int32
	client Client
}

// Record adds a departure of the given class, and reports whether it is due to a hang.
func (h *Detector) Record(now int32, c *Class, d Departure) bool {
	if !c.recordDeparture(now, d) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.farms == nil {
		h.farms = map[string][]pastDeparture{}
	}
	recent := slices.DeleteFunc(h.farms[d.Farm], func(p pastDeparture) bool { return now-p.at > departureMemory })
	recent = append(recent[max(len(recent)+1-maxDepartures, 0):], pastDeparture{now, d.Client})
	h.farms[d.Farm] = recent
	clients := map[Client]bool{}
	for _, p := range recent {
		clients[p.client] = true
	}
	// A service may have only one caller.
	hangs := len(clients) >= minClients || len(recent) == maxDepartures && d.FarmStalled
	if hangs {
		c.hangsUntil.Store(now + hangMemory)
	}
	return hangs
}
