package proxy

import (
	"cmp"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/upstream/hedging"
)

// endpoint is the recent history of a page; see endpointKey. Concurrent updates may be lost, which
// does no harm. Fast requests rarely write to it.
type endpoint struct {
	key             atomic.Uint32
	worstWaitMillis atomic.Int32 // recent longest wait for response headers; 0: unknown
	meanDuration    atomic.Int32 // of the whole request, in units of meanUnit; 0: unknown
	lingering       atomic.Int32 // open requests that have been silent for lingerThreshold
	ended           atomic.Int32 // successful requests, up to maxEnded
	rejections      atomic.Int32 // recent redirects and 4xx, less the successes since
	repeats         atomic.Int32 // recent calls that repeated their client's last one, less the others

	// In seconds since the handler was created:
	workUntil    atomic.Int32 // until then the endpoint is known to be work
	streamUntil  atomic.Int32 // until then it is known to be long polls or idle streams
	failingSince atomic.Int32 // no request has succeeded since; 0 if the last one has
	failedAt     atomic.Int32 // of the last failure; 0 if there was none

	hang hang.Class
}

// endpointCache is a lossy cache of endpoints.
type endpointCache [4096]endpoint

// pageFarm returns the farm of the request's page. That of a route stays when a forward applies.
func (x *exchange) pageFarm() string {
	if x.route != nil {
		return x.route.Farm
	}
	return x.outcome.Farm
}

// page returns the key of the request's page.
func (x *exchange) page() pagekey.Key {
	if o := &x.outcome; o.Page.OnSite == 0 {
		o.Page = pagekey.Of(x.pageFarm(), o.Method, o.Host, o.Target)
	}
	return x.outcome.Page
}

// setFinalPage sets Outcome.Page when the request ends.
func (x *exchange) setFinalPage() {
	if o := &x.outcome; o.Farm != "" && (o.Page.OnSite == 0 || o.Farm != x.pageFarm()) {
		o.Page = pagekey.Of(o.Farm, o.Method, o.Host, o.Target)
	}
}

// endpointKey identifies the page on any site. Known polls are apart from their handshakes.
func (x *exchange) endpointKey() uint64 {
	if x.isDeclaredPoll() {
		return ^x.page().AnySite
	}
	return x.page().AnySite
}

// endpoint returns the request's endpoint. It replaces another endpoint in the cache, unless that
// one has lingering requests: then the request gets an endpoint without history.
func (x *exchange) endpoint() *endpoint {
	key := x.endpointKey()
	e := &x.h.endpoints[key%uint64(len(x.h.endpoints))]
	if e.key.Load() == uint32(key>>32) {
		return e
	}
	if e.lingering.Load() > 0 {
		e = &x.spareEndpoint
	}
	e.key.Store(uint32(key >> 32))
	for _, field := range [...]*atomic.Int32{
		&e.worstWaitMillis, &e.meanDuration, &e.ended, &e.rejections, &e.repeats, &e.workUntil, &e.streamUntil,
		&e.failingSince, &e.failedAt,
	} {
		field.Store(0)
	}
	e.hang.Reset()
	return e
}

// uptime returns the clock of an endpoint's times.
func (x *exchange) uptime() int32 { return int32(x.now.Sub(x.h.hedging.epoch) / time.Second) }

// timeOfMark converts the value of failingSince or failedAt, which is rounded up.
func (x *exchange) timeOfMark(mark int32) time.Time {
	if mark == 0 {
		return time.Time{}
	}
	return x.h.hedging.epoch.Add(time.Duration(mark-1) * time.Second)
}

// storeIfChanged avoids needless writes, so that the cache line stays shared between processors.
func storeIfChanged(field *atomic.Int32, v int32) {
	if field.Load() != v {
		field.Store(v)
	}
}

func (e *endpoint) worstWait() time.Duration {
	return time.Duration(e.worstWaitMillis.Load()) * time.Millisecond
}

// recordWait adds a wait for response headers. worstWait rises at once and falls slowly, so that a
// long poll that sometimes returns immediately is still known to be slow.
func (e *endpoint) recordWait(took time.Duration) {
	storeIfChanged(&e.worstWaitMillis, int32(max(min(took, time.Hour), e.worstWait()/32*31,
		hedging.MinLatency).Milliseconds()))
}

const (
	meanUnit = 100 * time.Millisecond
	// maxWorkMean is the mean duration up to which an endpoint counts as work, however many
	// requests of it are open. That keeps the pages on a hung or overloaded member from passing as
	// polls.
	maxWorkMean    = 5 * time.Second
	kindTTLSeconds = 30 // how long an endpoint counts as work or as a stream
)

// recordEnd adds a successful request. A response that flowed until its end was work.
func (e *endpoint) recordEnd(now int32, took time.Duration, flowed bool) {
	old := e.meanDuration.Load()
	isInstant := took < meanUnit && !flowed // work in an overload does not end so soon
	if (old == 0 || isInstant) && e.isNewCrowd(now) {
		old = e.assumeLongPolls()
	}
	storeIfChanged(&e.ended, min(e.ended.Load()+1, maxEnded))
	mean := addToMean(old, took)
	storeIfChanged(&e.meanDuration, mean)
	storeIfChanged(&e.failingSince, 0)
	if n := e.rejections.Load(); n > 0 {
		e.rejections.Store(n - 1)
	}
	if flowed || mean <= int32(maxWorkMean/meanUnit) {
		storeIfChanged(&e.workUntil, now+kindTTLSeconds)
	}
}

// addToMean returns the next meanDuration. It moves a sixteenth of the way, but at least one unit.
// Otherwise the division would drop all differences below 1.6 s.
func addToMean(old int32, took time.Duration) int32 {
	units := int32(min(took, time.Hour)/meanUnit) + 1
	if old == 0 {
		return units
	}
	return old + cmp.Or((units-old)/16, int32(cmp.Compare(units, old)))
}

// recordLeftCall adds a call whose client gave up waiting. Some chats let their clients end idle
// polls, and the others alone would look like quick work. But if none of those has ended lately,
// the origin may have collapsed, and its calls must stay work.
func (e *endpoint) recordLeftCall(now int32, took time.Duration) {
	const lately = 3 // seconds
	old, sinceRenewal := e.meanDuration.Load(), now-(e.workUntil.Load()-kindTTLSeconds)
	isSilentWork := e.isWork(now) && old <= int32(maxWorkMean/meanUnit) && sinceRenewal > lately
	if old != 0 && took > maxWorkMean && !isSilentWork {
		storeIfChanged(&e.meanDuration, addToMean(old, took))
	}
}

// recordFrontsStream adds a request that its front takes for a stream. If a new crowd has had only
// instant calls here, the next one may be waiting for a place, so the front's word counts for it.
func (e *endpoint) recordFrontsStream(now int32) {
	storeIfChanged(&e.streamUntil, now+kindTTLSeconds)
	areInstant := e.meanDuration.Load() == 1 // below meanUnit
	if areInstant && e.isNewCrowd(now) {
		e.assumeLongPolls()
	}
}

// assumeLongPolls discards the durations so far, and returns the new meanDuration.
func (e *endpoint) assumeLongPolls() int32 {
	const mean = int32(4 * maxWorkMean / meanUnit)
	storeIfChanged(&e.meanDuration, mean)
	storeIfChanged(&e.workUntil, 0)
	return mean
}

// maxEnded is the number of requests after which an endpoint is no longer new.
const maxEnded = 4096

// isNewCrowd reports whether many requests linger, and too few have ended to show how long they
// take. The first to end are the quickest, such as the polls that find a message waiting.
func (e *endpoint) isNewCrowd(now int32) bool {
	const minTurnover = 4
	ended := e.ended.Load()
	return now < e.streamUntil.Load() && ended < maxEnded && ended <= minTurnover*e.lingering.Load()
}

// maxRejections limits endpoint.rejections, so that a few successes outweigh a scanner's visit.
const maxRejections = 8

// recordRejection adds a response with a redirect or a 4xx.
func (e *endpoint) recordRejection() {
	storeIfChanged(&e.failingSince, 0)
	storeIfChanged(&e.rejections, min(e.rejections.Load()+1, maxRejections))
}

// describeFailure adds the history of the endpoint to the sample of an error or a hang.
func (e *endpoint) describeFailure(now int32, s *node.Sample) {
	if since := e.failingSince.Load(); since != 0 {
		s.FailingFor = time.Duration(max(now-since, 0)) * time.Second
	}
	s.NeverServed = e.isNew()
}

func (e *endpoint) isNew() bool { return e.worstWait() == 0 && e.meanDuration.Load() == 0 }

func (e *endpoint) isStream(now int32) bool {
	return now < e.streamUntil.Load() && !e.isWork(now)
}

func (e *endpoint) isWork(now int32) bool { return now < e.workUntil.Load() }
