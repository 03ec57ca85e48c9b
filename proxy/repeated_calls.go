package proxy

import (
	"hash/maphash"
	"sync"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/classify"
)

// A client that repeats a call as soon as it has ended is a program: a chat that polls, or a batch
// job. Nobody waits for such a call, so its time says nothing about the site's speed. A client with
// several open calls may be a server that makes them for its visitors, and does not count. While most
// calls of an endpoint are repeats, so are the others, such as each client's first.

const (
	// maxRepeatPause allows for a round trip, and for a script that handles the response first.
	maxRepeatPause = 500 * time.Millisecond
	// The calls of a quicker endpoint are not followed, because they would make no page slow.
	minFollowedWait = 250 * time.Millisecond
	// From minRepeats on, endpoint.repeats shows that. A few other calls end it, even from maxRepeats.
	minRepeats, maxRepeats = 4, 16
)

// caller is what one client has lately asked of one endpoint.
type caller struct {
	key     uint64
	open    int
	endedAt time.Time
}

// callers is a lossy table of them. The zero value is ready to use.
type callers struct {
	mu    sync.Mutex
	slots [1024]caller
}

// begin counts a call, and reports whether it repeats the last one. If it returns a caller, that
// must be passed to end.
func (t *callers) begin(key uint64, now time.Time) (_ *caller, isRepeat bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.slots[key%uint64(len(t.slots))]
	if c.key != key && c.open > 0 {
		return nil, false
	} else if c.key != key {
		*c = caller{key: key}
	}
	c.open++
	return c, c.open == 1 && now.Sub(c.endedAt) < maxRepeatPause
}

func (t *callers) end(c *caller, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.open--
	c.endedAt = now
}

// followCall sets Outcome.IsRepeat for a client's request.
func (x *exchange) followCall() {
	e := x.endpoint()
	if mean := e.meanDuration.Load(); mean == 0 || max(e.worstWait(), time.Duration(mean-1)*meanUnit) >= minFollowedWait {
		x.followSlowCall(e)
	}
}

//go:noinline
func (x *exchange) followSlowCall(e *endpoint) {
	if x.caller != nil || x.isHedgeCopy || x.copier != nil || x.purpose().Kind != classify.Other {
		return
	}
	client := node.ClientKey(x.outcome.Client) ^ maphash.String(hangSeed, x.outcome.UserAgent)
	x.caller, x.outcome.IsRepeat = x.h.callers.begin(node.Mix(client)^x.endpointKey(), x.now)
	n := e.repeats.Load()
	if x.outcome.IsRepeat {
		storeIfChanged(&e.repeats, min(n+1, maxRepeats))
	} else {
		storeIfChanged(&e.repeats, max(n-1, 0))
		x.outcome.IsRepeat = n >= minRepeats
	}
}
