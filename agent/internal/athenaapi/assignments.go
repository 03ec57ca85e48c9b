package athenaapi

import (
	"sync"
	"time"

	"backhand/gossip/node"
)

// How long the work is taken to last for which a member was given to a program, if that does not say when it is done: as long
// as a request takes there or, where nobody knows, a second.
const (
	minAssignmentTTL     = 100 * time.Millisecond
	defaultAssignmentTTL = time.Second
	maxAssignmentTTL     = 10 * time.Second
)

const (
	bucketWidth = 100 * time.Millisecond
	numBuckets  = 128 // more than assignLongest, and a power of two
)

// assignments counts members that were given to programs as requests under way there. What is known of a member, by its beats or
// by what is pushed, is of a moment ago: without that, all programs that ask until the next comes would be given the same one.
// A time of its own for each costs too much at tens of thousands a second, so they are counted by tenths of a second.
type assignments struct {
	start time.Time // steps are counted from there, by the monotonic clock

	mu          sync.Mutex
	lastExpired int64 // step whose assignments have ended
	byMember    map[*node.Live]*memberAssignments
}

// memberAssignments are the assignments of one member that last.
type memberAssignments struct {
	open     int
	expiring [numBuckets]uint32 // how many end in each step
}

func newAssignments(start time.Time) *assignments {
	return &assignments{start: start, byMember: map[*node.Live]*memberAssignments{}}
}

// add counts one that lasts for that long.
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
	v.expiring[max(ends, a.lastExpired+1)%numBuckets]++ // callers' clocks may be a moment apart
	l.Start()
}

// finishOldest ends the one of the member that would end first. It reports whether there was one.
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

// expire ends those that have lasted long enough.
func (a *assignments) expire(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked(now)
}

// expireLocked does so with mu held.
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

// release takes n from what is open.
func (a *assignments) release(l *node.Live, v *memberAssignments, n int) {
	for range n {
		l.End()
	}
	if v.open -= n; v.open == 0 {
		delete(a.byMember, l) // the member may be gone
	}
}

// expectedServiceTime returns how long a request takes at a member, as far as anybody knows.
func expectedServiceTime(m *node.Member) time.Duration {
	if mu := m.Mu(); mu > 0 {
		return time.Duration(min(1/mu, maxAssignmentTTL.Seconds()) * float64(time.Second))
	}
	if took := m.Live.Latency(); took > 0 {
		return took
	}
	return defaultAssignmentTTL
}
