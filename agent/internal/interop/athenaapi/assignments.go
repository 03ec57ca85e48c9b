package athenaapi

import (
	"sync"
	"time"

	"backhand/gossip/node"
)

// Unless the caller reports it done, an assignment lasts for the member's service time within these
// bounds, or for the default if that is unknown.
const (
	minAssignmentTTL     = 100 * time.Millisecond
	defaultAssignmentTTL = time.Second
	maxAssignmentTTL     = 10 * time.Second
)

const (
	bucketWidth = 100 * time.Millisecond
	numBuckets  = 128 // a power of two that spans more than maxAssignmentTTL
)

// assignments counts members returned by API queries as in-flight requests. Beats and pushed
// statistics lag, so without this all queries between two updates would get the same member. A
// timer per assignment would be too costly at tens of thousands per second, so expiry uses a timing
// wheel.
type assignments struct {
	start time.Time // monotonic origin of the bucket numbers

	mu          sync.Mutex
	lastExpired int64 // bucket number
	byMember    map[*node.Live]*memberAssignments
}

// memberAssignments holds the active assignments of one member.
type memberAssignments struct {
	open     int
	expiring [numBuckets]uint32 // count per bucket
}

func newAssignments(start time.Time) *assignments {
	return &assignments{start: start, byMember: map[*node.Live]*memberAssignments{}}
}

// add records an assignment with the given lifetime.
func (a *assignments) add(l *node.Live, ttl time.Duration, now time.Time) {
	ttl = min(max(ttl, minAssignmentTTL), maxAssignmentTTL)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked(now)
	v := a.byMember[l]
	if v == nil {
		v = &memberAssignments{}
		a.byMember[l] = v
	}
	v.open++
	ends := int64((now.Sub(a.start)+ttl)/bucketWidth) + 1
	v.expiring[max(ends, a.lastExpired+1)%numBuckets]++ // callers' times may differ slightly
	l.Start()
}

// finishOldest ends the member's earliest-expiring assignment and reports whether there was one.
func (a *assignments) finishOldest(l *node.Live, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked(now)
	v := a.byMember[l]
	if v == nil {
		return false
	}
	for i := range int64(numBuckets) {
		if n := &v.expiring[(a.lastExpired+1+i)%numBuckets]; *n > 0 {
			*n--
			break
		}
	}
	a.release(l, v, 1)
	return true
}

// expire ends the assignments that have timed out.
func (a *assignments) expire(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked(now)
}

// expireLocked is expire with a.mu held.
func (a *assignments) expireLocked(now time.Time) {
	step := int64(now.Sub(a.start) / bucketWidth)
	if step <= a.lastExpired {
		return
	}
	for l, v := range a.byMember {
		var expired uint32
		for i := a.lastExpired + 1; i <= min(step, a.lastExpired+numBuckets); i++ {
			n := &v.expiring[i%numBuckets]
			expired += *n
			*n = 0
		}
		a.release(l, v, int(expired))
	}
	a.lastExpired = step
}

// release ends n of a member's assignments.
func (a *assignments) release(l *node.Live, v *memberAssignments, n int) {
	for range n {
		l.End()
	}
	v.open -= n
	if v.open == 0 {
		delete(a.byMember, l) // the member may have left
	}
}

// expectedServiceTime estimates how long a request takes on m.
func expectedServiceTime(m *node.Member) time.Duration {
	if mu := m.Mu(); mu > 0 {
		return time.Duration(min(1/mu, maxAssignmentTTL.Seconds()) * float64(time.Second))
	}
	if took := m.Live.Latency(); took > 0 {
		return took
	}
	return defaultAssignmentTTL
}
