package admit

import (
	"cmp"
	"slices"
	"time"

	"backhand/gossip/node"
)

// FairQueue orders the requests that wait for an overloaded server. The groups that have recently
// used the server most go last. Among equal requests the oldest goes first, except for navigations
// in a standing queue. The zero value is an empty queue. It is not safe for concurrent use.
type FairQueue[T any] struct {
	entries []*QueueEntry[T] // in order of arrival
	added   uint64
	shares  *admissionShares // nil until a request has waited

	comparesPaths bool // see QueueEntry.path

	// Recent means over the requests that have waited:
	gaveUp   float64       // the share whose clients gave up
	timeout  time.Duration // how long those clients waited
	atServer time.Duration // how long they needed once they were admitted; 0 if unknown
}

// QueueEntry is a request in a FairQueue.
type QueueEntry[T any] struct {
	Value  T
	groups QueueGroups
	path   uint32 // a hash; of requests in equally heavy groups, a heavy path goes last
	number uint64
	since  int64 // see node.Nanos

	isCostlySearch bool // see rankPath
}

// QueueGroups identifies the requests with which a queued request shares its turns.
type QueueGroups struct {
	Network, Kind uint32 // hashes
	File          bool   // a static file, which counts as a small part of a page
	Navigation    bool   // a browser loads a page, so a person is probably waiting
	// Standing is the client's reputation. From 1 to 3, it is a further group for clients that are
	// not known as visitors. 0 is no group: in a crowd, the visits that have begun would otherwise
	// go last. 1 is for a stranger, and 2 for one that repeats its request, as after a reload page.
	Standing uint8
}

// Len returns the number of waiting requests. q may be nil.
func (q *FairQueue[T]) Len() int {
	if q == nil {
		return 0
	}
	return len(q.entries)
}

// All iterates over the waiting requests, oldest first.
func (q *FairQueue[T]) All(yield func(T) bool) {
	for _, e := range q.entries {
		if !yield(e.Value) {
			return
		}
	}
}

// Add appends a request, which must later be passed to Admit, Abandon or Remove.
func (q *FairQueue[T]) Add(now time.Time, value T, groups QueueGroups) *QueueEntry[T] {
	e := &QueueEntry[T]{Value: value, groups: groups, since: node.Nanos(now)}
	q.push(e)
	return e
}

func (q *FairQueue[T]) push(e *QueueEntry[T]) {
	if q.shares == nil {
		q.shares = new(admissionShares)
	}
	q.added++
	e.number = q.added
	q.entries = append(q.entries, e)
}

// Admit removes a request that goes to the server.
func (q *FairQueue[T]) Admit(e *QueueEntry[T]) {
	q.Remove(e)
	if e.groups.File {
		q.shares.add(e.groups, e.path, 1.0/32)
	} else {
		q.shares.add(e.groups, e.path, 1)
	}
	q.gaveUp -= q.gaveUp / queueMemory
}

// Finish replaces the charge for an admitted page by its time at the server. Otherwise many cheap
// pages of visitors would count for more than a crawler's few costly ones.
func (q *FairQueue[T]) Finish(e *QueueEntry[T], took time.Duration) {
	const maxPages = 32 // for one request, such as a download
	if s, seconds := q.shares, took.Seconds(); !e.groups.File && seconds > 0 {
		mean := cmp.Or(s.pageSeconds, seconds)
		seconds = min(seconds, maxPages*mean)
		s.pageSeconds = mean + (seconds-mean)/(2*queueMemory)
		s.add(e.groups, e.path, float32(seconds/mean-1))
	}
}

const (
	// queueMemory is the number of requests over which a FairQueue averages.
	queueMemory = 32
	// scannedEntries bounds the work in a long queue.
	scannedEntries = 256
	// minClientTimeout is the wait from which a client that leaves has probably timed out.
	minClientTimeout = time.Second
	// maxNavigationWait is the wait from which the newest of equal navigations goes first. As many
	// succeed as before, but those are quick.
	maxNavigationWait = 2 * time.Second
	// minOverduePages is how many navigations must have waited that long. If there are fewer, the
	// server can catch up, so none is left to time out.
	minOverduePages = 4
)

// Abandon removes a request, if it is still waiting, and records that its client gave up.
func (q *FairQueue[T]) Abandon(now time.Time, e *QueueEntry[T]) {
	q.Remove(e)
	wait := time.Duration(node.Nanos(now) - e.since)
	if wait < minClientTimeout || (e.groups.Navigation && wait < maxNavigationWait) {
		return // it was canceled or asked to reload, and did not time out
	}
	q.gaveUp += (1 - q.gaveUp) / queueMemory
	q.timeout += time.Duration(float64(wait-q.timeout) / (q.gaveUp * queueMemory))
}

// Remove removes a request, if it is still waiting.
func (q *FairQueue[T]) Remove(e *QueueEntry[T]) {
	i, found := slices.BinarySearchFunc(q.entries, e.number, func(e *QueueEntry[T], n uint64) int {
		return cmp.Compare(e.number, n)
	})
	if !found {
		return
	}
	q.shares.countReputation(e.groups.Standing)
	switch {
	case len(q.entries) == 1:
		q.entries = nil
	case i == 0:
		q.entries[0], q.entries = nil, q.entries[1:]
	default:
		q.entries = slices.Delete(q.entries, i, i+1)
	}
}

// Next returns the request to admit, or nil if there is none. If rank is not nil, a lower rank
// takes precedence over the queue's own order.
func (q *FairQueue[T]) Next(now time.Time, rank func(T) int) (best *QueueEntry[T]) {
	// Of a long queue, examine the newest requests and an equally large sample of the others.
	nanos := node.Nanos(now)
	older := len(q.entries) - scannedEntries
	var bestRank, bestPathRank int
	var bestExcess float32
	var oldest time.Duration // of the requests that tie with best
	overdue := 0             // of those, the navigations that have waited too long
	for i := 0; i < len(q.entries); i++ {
		e, r := q.entries[i], 0
		if rank != nil {
			r = rank(e.Value)
		}
		excess, pathRank := q.shares.excess(e.groups), 0
		if q.comparesPaths {
			pathRank = q.shares.rankPath(e.path, e.isCostlySearch)
		}
		order := cmp.Or(r-bestRank, cmp.Compare(excess, bestExcess), pathRank-bestPathRank)
		if best == nil || order < 0 {
			best = e
			bestRank = r
			bestExcess = excess
			bestPathRank = pathRank
			oldest = time.Duration(nanos - e.since)
			overdue = 0
			order = 0
		}
		if order == 0 {
			if e.groups.Navigation && time.Duration(nanos-e.since) > maxNavigationWait {
				overdue++
			}
			isNewerPage := overdue >= minOverduePages && best.groups.Navigation && e.groups.Navigation
			if isNewerPage || q.shouldPassOver(time.Duration(nanos-best.since), oldest) {
				best = e
			}
		}
		if i < older {
			i = min(i+older/scannedEntries, older-1)
		}
	}
	return best
}

// shouldPassOver reports whether a request of that age yields to a newer one. While clients are
// giving up, it does so if it would time out at the server, which would otherwise work only for
// clients that leave. If only crawlers would wait as long as the oldest, the newest goes first.
func (q *FairQueue[T]) shouldPassOver(age, oldest time.Duration) bool {
	const minShare, visitorPatience = 0.05, 15 * time.Second
	margin := max(3*q.atServer, q.timeout/4) // some pages take far longer than the mean
	return q.gaveUp >= minShare && (oldest > visitorPatience || (age >= q.timeout-margin && age <= q.timeout*6/5))
}

// admissionShares holds each group's recent use of the server, in average pages. Counting its
// waiting requests instead would starve a page with many API calls behind a small crawler.
type admissionShares struct {
	networks, kinds groupUse
	paths           [groupCounters]float32 // they only order the requests of equally heavy groups
	reputations     [numReputations]float32
	total           float32
	returning       float32 // the recent share of strangers that return
	pageSeconds     float64 // recent mean time at the server
}

const numReputations = 4

// The values of QueueGroups.Standing that have a meaning here.
const reputationStranger, reputationReturning = 1, 2

// add charges the groups and the path for so many pages. A negative number corrects an earlier
// charge.
func (s *admissionShares) add(g QueueGroups, path uint32, pages float32) {
	const halfLife = 64 // pages
	s.networks.add(g.Network, pages)
	s.kinds.add(g.Kind, pages)
	for _, share := range [...]*float32{&s.reputations[g.Standing%numReputations], &s.paths[path%groupCounters], &s.total} {
		*share = max(*share+pages, 0)
	}
	if s.total >= 2*halfLife {
		s.total /= 2
		s.networks.halve()
		s.kinds.halve()
		for i := range s.paths {
			s.paths[i] /= 2
		}
		for i := range s.reputations {
			s.reputations[i] /= 2
		}
	}
}

// rankPath sorts paths into light (0), medium and heavy ones. A finer order would keep changing the
// mix of requests, which spoils the limiter's experiments. A costly search goes last unless it is
// light. It would otherwise precede the posts, which count as one heavy path, and displace several.
func (s *admissionShares) rankPath(path uint32, isCostlySearch bool) int {
	const mediumShare, heavyShare = 1.0 / 16, 1.0 / 4
	switch pages := s.paths[path%groupCounters]; {
	case pages <= mediumShare*s.total:
		return 0
	case isCostlySearch:
		return 3
	case pages > heavyShare*s.total:
		return 2
	}
	return 1
}

// excess returns how far a request's groups are above an eighth of the total. Without that
// allowance, a visitor would come after a crawler that uses each address only once. The network
// weighs more, because all visitors may be of one kind.
func (s *admissionShares) excess(g QueueGroups) float32 {
	const networkWeight = 4
	free := s.total / 8
	excess := networkWeight*max(s.networks.of(g.Network)-free, 0) + max(s.kinds.of(g.Kind)-free, 0)
	if g.Standing != 0 {
		excess += max(s.useOfReputation(g.Standing)-free, 0)
	}
	return excess
}

// useOfReputation returns the pages that count against a reputation. If hardly any strangers
// return, they are a crawler, which would otherwise get as much of the server as the visitors who
// do.
func (s *admissionShares) useOfReputation(reputation uint8) float32 {
	const minReturning = 1.0 / 6
	use := s.reputations[reputation%numReputations]
	if reputation == reputationStranger && s.returning < minReturning {
		use += s.reputations[reputationReturning]
	}
	return use
}

// countReputation adds a request that has left the queue to s.returning.
func (s *admissionShares) countReputation(reputation uint8) {
	const memory = 64 // requests
	switch reputation {
	case reputationStranger:
		s.returning -= s.returning / memory
	case reputationReturning:
		s.returning += (1 - s.returning) / memory
	}
}
