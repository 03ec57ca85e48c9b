package proxy

import (
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/hedging"
)

// requestClass is the history of requests that probably behave alike, see classKey. Concurrent
// updates may be lost, which does no harm. Fast requests rarely write to it.
type requestClass struct {
	key       atomic.Uint32
	worst     atomic.Int32 // recent longest wait for response headers, in ms; 0: unknown
	mean      atomic.Int32 // duration of the whole request, in units of meanUnit; 0: unknown
	lingering atomic.Int32 // open requests that have been silent for lingerAfter

	// In seconds since the handler was created:
	workUntil   atomic.Int32 // until then the class is known to be work
	streamUntil atomic.Int32 // until then it is known to be long polls or idle streams
}

// requestClasses is a lossy cache of classes.
type requestClasses [4096]requestClass

// classKey identifies requests with the same farm, method and path. Path segments that contain a
// digit are taken for IDs and all count as equal.
func (x *exchange) classKey() uint64 {
	if x.key != 0 {
		return x.key
	}
	const prime = 1099511628211 // FNV-1a
	key, farm := uint64(x.req.MethodID), x.out.Farm
	if x.route != nil {
		farm = x.route.Farm
	}
	for _, c := range []byte(farm) {
		key = (key ^ uint64(c)) * prime
	}
	segment, isID := uint64(0), false
	for _, c := range []byte(x.path.Normal) {
		switch {
		case c == '/':
			key, segment, isID = (key^segment)*prime, 0, false
		case isID || '0' <= c && c <= '9':
			segment, isID = 1, true
		default:
			segment = (segment ^ uint64(c)) * prime
		}
	}
	x.key = node.Mix(key ^ segment)
	return x.key
}

// class returns the request's class. It replaces another class in the cache, unless that one has
// lingering requests: then the request gets a class without history.
func (x *exchange) class() *requestClass {
	key := x.classKey()
	c := &x.h.classes[key%uint64(len(x.h.classes))]
	if c.key.Load() == uint32(key>>32) {
		return c
	}
	if c.lingering.Load() > 0 {
		c = &x.spareClass
	}
	c.key.Store(uint32(key >> 32))
	for _, field := range [...]*atomic.Int32{&c.worst, &c.mean, &c.workUntil, &c.streamUntil} {
		field.Store(0)
	}
	return c
}

// uptime returns the clock of workUntil and streamUntil.
func (x *exchange) uptime() int32 { return int32(x.now.Sub(x.h.hedging.since) / time.Second) }

// update stores v only if it differs, so that the cache line stays shared between processors.
func update(field *atomic.Int32, v int32) {
	if field.Load() != v {
		field.Store(v)
	}
}

func (c *requestClass) worstWait() time.Duration {
	return time.Duration(c.worst.Load()) * time.Millisecond
}

// recordWait adds a wait for response headers. worstWait rises at once and falls slowly, so that a
// long poll that sometimes returns immediately is still known to be slow.
func (c *requestClass) recordWait(took time.Duration) {
	update(&c.worst, int32(max(min(took, time.Hour), c.worstWait()/32*31, hedging.MinLatency).Milliseconds()))
}

const (
	meanUnit = 100 * time.Millisecond
	// maxWorkMean is the mean duration up to which a class counts as work, however many requests
	// of it are open. That keeps the pages on a hung or overloaded member from passing as polls.
	maxWorkMean = 5 * time.Second
	classMemory = 30 // seconds for which a classification holds
)

// recordEnd adds a successful request. A response that flowed until its end was work.
func (c *requestClass) recordEnd(now int32, took time.Duration, flowed bool) {
	mean := int32(min(took, time.Hour)/meanUnit) + 1
	old := c.mean.Load()
	if old == 0 && c.isStream(now) { // the first of a crowd to end are not typical of it
		old = int32(4 * maxWorkMean / meanUnit)
	}
	if old != 0 {
		mean = (15*old + mean) / 16
	}
	update(&c.mean, mean)
	if flowed || mean <= int32(maxWorkMean/meanUnit) {
		update(&c.workUntil, now+classMemory)
	}
}

func (c *requestClass) isStream(now int32) bool {
	return now < c.streamUntil.Load() && now >= c.workUntil.Load()
}
