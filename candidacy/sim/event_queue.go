package sim

import "math"

// never is a time later than any event.
const never = math.MaxInt64

// Simulation times are in ns since the start. There are four event sources: arrivals, completions,
// messages in transit, and a heap for all else. The first three are separate because they occur
// millions of times and need no heap.

// event is an action scheduled for a given time.
type event struct {
	at           int64
	seq          uint64 // breaks ties in scheduling order
	kind         eventKind
	index        int32 // node or member index; for beatArrives, the slot in beatsInTransit
	failureIndex int   // in Scenario.Failures
	req          *request
}

type eventKind uint8

const (
	beatDue eventKind = iota
	beatArrives
	antagonistDue
	failureBegins
	failureEnds
	loadAverageDue
	sampleDue
	admissionDue
	fastErrorDue
	attemptTimesOut
)

// eventHeap is a min-heap of events, ordered by time.
type eventHeap struct {
	heap    []event
	lastSeq uint64
}

func (q *eventHeap) nextTime() int64 {
	if len(q.heap) == 0 {
		return never
	}
	return q.heap[0].at
}

func (q *eventHeap) schedule(a event) {
	q.lastSeq++
	a.seq = q.lastSeq
	h := append(q.heap, a)
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 2
		if !a.before(&h[up]) {
			break
		}
		h[i] = h[up]
		i = up
	}
	h[i] = a
	q.heap = h
}

func (q *eventHeap) pop() event {
	h := q.heap
	first, last := h[0], h[len(h)-1]
	h[len(h)-1] = event{}
	h = h[:len(h)-1]
	q.heap = h
	for i := 0; len(h) > 0; {
		down := 2*i + 1
		if down+1 < len(h) && h[down+1].before(&h[down]) {
			down++
		}
		if down >= len(h) || !h[down].before(&last) {
			h[i] = last
			break
		}
		h[i] = h[down]
		i = down
	}
	return first
}

func (a *event) before(b *event) bool { return a.at < b.at || (a.at == b.at && a.seq < b.seq) }

// message is in transit between two nodes. All have the same delay, so they arrive in order.
type message struct {
	at   int64
	kind messageKind
	req  *request
	// Set only for probes.
	front, member int32
	load          float64
	latency       float64
}

type messageKind uint8

const (
	requestToMember messageKind = iota
	responseToFront
	probeToMember
	probeToFront
)

// messageQueue is a FIFO queue in a ring buffer.
type messageQueue struct {
	ring  []message // its length is a power of two
	head  int
	count int
}

func (q *messageQueue) nextTime() int64 {
	if q.count == 0 {
		return never
	}
	return q.ring[q.head].at
}

func (q *messageQueue) push(m message) {
	if q.count == len(q.ring) {
		bigger := make([]message, max(64, 2*len(q.ring)))
		n := copy(bigger, q.ring[q.head:])
		copy(bigger[n:], q.ring[:q.head])
		q.ring, q.head = bigger, 0
	}
	q.ring[(q.head+q.count)&(len(q.ring)-1)] = m
	q.count++
}

func (q *messageQueue) pop() message {
	m := q.ring[q.head]
	q.head = (q.head + 1) & (len(q.ring) - 1)
	q.count--
	return m
}

// completionTree is a tournament tree that finds the member with the earliest completion. Each node
// holds the winner of its two children, so an update costs one comparison per level.
type completionTree struct {
	at     []int64 // by member
	winner []int32 // binary tree in an array, with the root at index 1
	leaves int
}

func newCompletionTree(members int) completionTree {
	e := completionTree{leaves: 1}
	for e.leaves < members {
		e.leaves *= 2
	}
	e.at = make([]int64, e.leaves)
	for i := range e.at {
		e.at[i] = never
	}
	e.winner = make([]int32, 2*e.leaves)
	for i := range e.leaves {
		e.winner[e.leaves+i] = int32(i)
	}
	for i := e.leaves - 1; i > 0; i-- {
		e.winner[i] = e.winner[2*i]
	}
	return e
}

// earliest returns the member with the earliest completion, and its time.
func (e *completionTree) earliest() (member int32, at int64) {
	member = e.winner[1]
	return member, e.at[member]
}

func (e *completionTree) set(member int32, at int64) {
	e.at[member] = at
	for i := (e.leaves + int(member)) / 2; i > 0; i /= 2 {
		a, b := e.winner[2*i], e.winner[2*i+1]
		if e.at[b] < e.at[a] {
			a = b
		}
		e.winner[i] = a
	}
}
