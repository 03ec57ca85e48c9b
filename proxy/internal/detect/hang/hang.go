// Package hang decides whether a client left because a farm hangs. Clients also leave healthy
// farms: they end long polls, cancel searches, or have short timeouts.
//
// A departure counts if the client has waited unusually long for that class of request, and if
// other clients of the farm have recently done the same. No result affects balancing, so clients
// cannot move traffic away from a member.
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

// PagePatience is the wait after which a page load counts as a departure even if its client stays.
const PagePatience = 10 * time.Second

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

	// minPageDepartures applies to a page that most clients still get, as when one member hangs.
	minPageDepartures = 10
	maxRareDepartures = 2

	minClients    = 3
	maxDepartures = 8 // remembered for each farm
)

// Class is the history of similar requests. Concurrent updates may be lost, which does no harm.
// Quick responses do not write to it once its score is at the minimum.
type Class struct {
	score, scoreUntil           atomic.Int32
	slowestMillis, slowestUntil atomic.Int32
	departures                  atomic.Int32 // expires with the score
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
	if wait >= MinWait && now >= c.hangsUntil.Load() && wait >= c.slowest(now)*9/10 {
		c.slowestMillis.Store(int32(min(max(wait, c.slowest(now)), time.Hour).Milliseconds()))
		c.slowestUntil.Store(now + slowResponseMemory)
	}
}

// Patience returns the wait from which a request counts as hanging at its member, given the usual
// wait of its class.
func (c *Class) Patience(now int32, usual time.Duration) time.Duration {
	return max(MinWait, pageWaitFactor*max(usual, c.slowest(now)))
}

func (c *Class) slowest(now int32) time.Duration {
	if now >= c.slowestUntil.Load() {
		return 0
	}
	return time.Duration(c.slowestMillis.Load()) * time.Millisecond
}

// Departure describes a client that left after waiting for at least MinWait.
type Departure struct {
	Farm      string
	Directory uint32 // see Detector.RecordInDirectory
	Client    Client
	Wait      time.Duration
	IsPage    bool // a browser's navigation, which is never a long poll

	// The usual durations of the request's class and route; 0 before the first response.
	ClassUsual, RouteUsual time.Duration
	// FarmStalled means that no member sent a timely response during the wait.
	FarmStalled bool
	// MemberHangs means that such requests hang at this member, while others serve them.
	MemberHangs bool
	// ChecksFail means that no member passed its health check.
	ChecksFail bool
}

// Client tells clients apart, to some degree also behind one proxy.
type Client struct {
	Addr      netip.Addr
	UserAgent uint32 // a hash
}

// addDeparture returns the new score and the number of recent departures.
func (c *Class) addDeparture(now int32) (score, departures int32) {
	if c.scoreUntil.Swap(now+departureMemory) <= now {
		c.score.Store(0)
		c.departures.Store(0)
	}
	score = min(c.score.Load()+departureScore, maxScore)
	c.score.Store(score)
	return score, c.departures.Add(1)
}

// isUnusual adds d, and reports whether its wait was unusually long for the class.
func (c *Class) isUnusual(now int32, d Departure) bool {
	score, departures := c.addDeparture(now)
	slowest := c.slowest(now)
	switch {
	case d.ClassUsual == 0 && d.IsPage:
		return d.Wait > pageWaitFactor*d.RouteUsual && (departures == 1 || d.FarmStalled || score >= hangScore)
	case d.ClassUsual == 0: // a rarely requested path, or a long poll that has never returned
		return departures == 1 && d.FarmStalled && d.RouteUsual > 0 && d.Wait > pageWaitFactor*d.RouteUsual
	case d.IsPage && d.Wait > pageWaitFactor*d.ClassUsual:
		noneServed := score == departures*departureScore
		return score >= hangScore || (d.Wait > slowest && (noneServed || departures >= minPageDepartures))
	}
	return (score >= hangScore && d.Wait > slowest) || (score > 0 && slowest == 0 && d.FarmStalled)
}

// Detector judges departures. It is safe for concurrent use.
type Detector struct {
	directories [256]directory // a lossy cache

	mu    sync.Mutex
	farms map[string]*farm
}

// directory is the shared history of paths that are too rare to have their own, such as /user/NAME.
type directory struct {
	key atomic.Uint32
	Class
}

type farm struct {
	departures []pastDeparture // the last unusual ones, oldest first
	waiting    atomic.Int32
}

type pastDeparture struct {
	at     int32
	client Client
}

// RecordInDirectory adds the first response of a class. key is a hash of the class
// without the last segment of its path.
func (h *Detector) RecordInDirectory(now int32, key uint32, wait time.Duration) {
	dir := &h.directories[uint8(key)]
	if dir.key.Load() != key {
		dir.key.Store(key)
		dir.Reset()
	}
	dir.RecordResponse()
	dir.RecordSlowResponse(now, wait)
}

// Record adds a departure of the given class, and reports whether it is due to a hang.
func (h *Detector) Record(now int32, c *Class, d Departure) bool {
	isUnusual := c.isUnusual(now, d)
	// A path whose clients keep leaving, such as a long poll, must not speak for its directory.
	if dir := &h.directories[uint8(d.Directory)]; dir.key.Load() == d.Directory && c.departures.Load() <= maxRareDepartures {
		score, _ := dir.addDeparture(now)
		if isLongest := d.Wait > max(dir.slowest(now), c.slowest(now)); score >= hangScore && isLongest {
			isUnusual = true
			dir.hangsUntil.Store(now + hangMemory)
		} else if d.ClassUsual == 0 && score < hangScore {
			isUnusual = isUnusual && isLongest
		}
	}
	if (!isUnusual && !d.MemberHangs) || !h.confirm(now, d) {
		return false
	}
	if c.score.Load() > 0 {
		c.hangsUntil.Store(now + hangMemory)
	}
	return true
}

// confirm adds an unusual departure, and reports whether enough others have preceded it.
func (h *Detector) confirm(now int32, d Departure) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.farmNamed(d.Farm)
	recent := slices.DeleteFunc(f.departures, func(p pastDeparture) bool { return now-p.at > departureMemory })
	f.departures = append(recent[max(len(recent)+1-maxDepartures, 0):], pastDeparture{now, d.Client})
	clients := map[Client]bool{}
	for _, p := range f.departures {
		clients[p.client] = true
	}
	if d.IsPage && d.FarmStalled && d.Wait >= PagePatience { // on a quiet site, no other visitor may come
		return true
	}
	// A service may have only one caller, and its web server may still send files.
	return len(clients) >= minClients || (len(f.departures) == maxDepartures && (d.FarmStalled || d.ChecksFail))
}

func (h *Detector) farmNamed(name string) *farm {
	if h.farms == nil {
		h.farms = map[string]*farm{}
	}
	if h.farms[name] == nil {
		h.farms[name] = new(farm)
	}
	return h.farms[name]
}

// WaitingCounter returns the counter of a farm's clients that keep waiting during a hang.
func (h *Detector) WaitingCounter(name string) *atomic.Int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &h.farmNamed(name).waiting
}

// Waiting returns those counters by farm, unless they are zero.
func (h *Detector) Waiting() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	counts := map[string]int{}
	for name, f := range h.farms {
		if n := f.waiting.Load(); n > 0 {
			counts[name] = int(n)
		}
	}
	return counts
}
