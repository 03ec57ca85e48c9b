package recent

import (
	"cmp"
	"hash/maphash"
	"math/bits"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy"
)

// The first exactRequests requests of each minute are all counted. After that, requests are divided
// into strata by result and latency, and each stratum is sampled according to its own volume: one
// request in n is counted n times. Rare slow or failing requests are therefore still all counted.
const (
	exactRequests     = 2000
	requestsPerStep   = 80 // a stratum's sampling interval grows by one per so many requests
	maxSampleInterval = 64

	numFastStrata = 4 // below 4, 16, 64 and 256 ms
	// Slower requests (below 1 s, below 4 s, and above) and failures are also divided by path, so
	// that one busy path does not hide the others.
	numPathStrata = 32
	// Fast 4xx responses have their own stratum, so that a scanner does not dilute the others.
	clientErrorStratum = numFastStrata + 4*numPathStrata
	numStrata          = clientErrorStratum + 1
)

// traffic counts requests by path, by client and by user agent.
type traffic struct {
	// Requests that are not sampled only read these fields.
	sampleUntil atomic.Int64 // a time.Duration; intervals applies before it
	intervals   [numStrata]atomic.Uint32

	mu                         sync.Mutex
	minute                     int64 // the current one, since the recorder's start
	byStratum                  [numStrata]uint32
	totals                     [numMinutes]counts
	isSampled                  [numMinutes]bool
	paths, clients, userAgents table
}

func (t *traffic) init() {
	t.paths.seed, t.clients.seed, t.userAgents.seed = maphash.MakeSeed(), maphash.MakeSeed(), maphash.MakeSeed()
}

// add counts a request that ended at now, unless sampling skips it.
func (t *traffic) add(o *proxy.Outcome, c class, now time.Duration) {
	wait, isTimed := latencyOf(o)
	stratum := min(max(bits.Len64(uint64(wait)>>20)-1, 0)/2, numFastStrata+2)
	if c == serverError || c == abandoned {
		stratum = numFastStrata + 3
	}
	if stratum >= numFastStrata {
		stratum = numFastStrata + (stratum-numFastStrata)*numPathStrata + pathStratum(o.Target, now)
	} else if c == rejected || c == application {
		stratum = clientErrorStratum
	}
	weight := uint32(1)
	if int64(now) < t.sampleUntil.Load() {
		weight = max(t.intervals[stratum].Load(), 1)
		if !isSampled(now, weight) {
			return
		}
	}
	sample := counts{requests: weight}
	switch c {
	case serverError:
		sample.errors = weight
	case abandoned:
		sample.abandoned = weight
	case rejected, application:
		sample.clientErrors = weight
	}
	if isTimed {
		sample.timed = weight
		sample.maxWait = float32(wait.Seconds())
		sample.waitSum = wait.Seconds() * float64(weight)
	}
	t.addSample(o, sample, stratum, now)
}

// isSampled is true for one in n times. Hashing the nanoseconds is much cheaper than package rand.
func isSampled(now time.Duration, n uint32) bool {
	h := uint64(now) * 0x9e3779b97f4a7c15
	h = (h ^ h>>32) * 0xd6e8feb86659fd93
	return (h>>32)*uint64(n)>>32 == 0
}

// latencyOf returns the time until the response headers, or until the failure if there were none.
// Streams have no latency, and neither have requests that only waited for their client.
func latencyOf(o *proxy.Outcome) (wait time.Duration, ok bool) {
	switch {
	case o.Stream:
		return 0, false
	case o.Wait > 0:
		return o.Wait, true
	case o.Reason == "slow", o.Attempts == 0 && o.Held == 0 && o.Status < http.StatusInternalServerError:
		return 0, false
	}
	return max(o.Took, 0), true
}

// pathStratum hashes the beginning of a target, up to a likely identifier or the query. The hash
// changes about once per minute, so that two paths do not collide for long.
func pathStratum(target string, now time.Duration) int {
	h := uint32(now >> 36)
	for i := range min(len(target), 20) {
		c := target[i]
		if '0' <= c && c <= '?' && i > 0 && target[i-1] != 'v' { // as in /v2/
			break
		}
		h = (h ^ uint32(c)) * 0x9e3779b1
	}
	return int(h >> 27 % numPathStrata)
}

func (t *traffic) addSample(o *proxy.Outcome, sample counts, stratum int, now time.Duration) {
	var pathBuf, clientBuf, userAgentBuf [maxKeyBytes]byte
	host, path := splitTarget(o.Host, o.Target)
	pathKey, clientKey := appendPathGroup(pathBuf[:0], host, path), clientBuf[:0]
	if client := node.ClientOf(o.Client); client.IsValid() && !client.IsSingleIP() {
		clientKey = client.Masked().AppendTo(clientKey)
	} else {
		clientKey = client.Addr().AppendTo(clientKey)
	}
	userAgentKey := appendEscaped(userAgentBuf[:0], shortenUserAgent(o.UserAgent))

	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(now)
	m := int(t.minute % numMinutes)
	t.paths.add(pathKey, m, sample)
	t.clients.add(clientKey, m, sample)
	t.userAgents.add(userAgentKey, m, sample)
	t.totals[m].add(sample)
	t.byStratum[stratum] += sample.requests
	interval := min(t.byStratum[stratum]/requestsPerStep, maxSampleInterval)
	if t.intervals[stratum].Load() != interval {
		t.intervals[stratum].Store(interval)
	}
	if !t.isSampled[m] && t.totals[m].requests > exactRequests {
		t.isSampled[m] = true
		t.sampleUntil.Store((t.minute + 1) * int64(time.Minute))
	}
}

// shortenUserAgent leaves out the browser that a robot imitates before it gives its own name.
func shortenUserAgent(text string) string {
	if _, robot, ok := strings.Cut(text, "compatible; "); ok {
		name, _, _ := strings.Cut(robot, ")")
		return name
	}
	return cmp.Or(strings.TrimPrefix(text, "Mozilla/5.0 "), "(none)")
}

// advance makes the minute of now the current one, and forgets the minutes that have expired.
func (t *traffic) advance(now time.Duration) {
	minute := int64(now / time.Minute)
	if minute <= t.minute {
		return
	}
	for i := max(t.minute+1, minute-numMinutes+1); i <= minute; i++ {
		m := int(i % numMinutes)
		t.totals[m], t.isSampled[m] = counts{}, false
		t.paths.clearMinute(m)
		t.clients.clearMinute(m)
		t.userAgents.clearMinute(m)
	}
	t.minute, t.byStratum = minute, [numStrata]uint32{}
	for i := range t.intervals {
		t.intervals[i].Store(0)
	}
}
