package copies

import (
	"container/list"
	"net/http"
	"time"
)

// The fetches that no client waits for run one at a time, and take a fixed share of the time.
const (
	// A fetch is paid for after idleFactor times its duration, or busyFactor times while its farm is
	// busy. They never stop, so that a farm that is always busy still gets copies.
	idleFactor, busyFactor = 20, 200
	// minCost is the least that a fetch counts, and maxPause the longest that it delays the next.
	minCost, maxPause = 10 * time.Millisecond, 10 * time.Minute
	// advance may be unpaid when a fetch begins, so that a page's styles follow it at once.
	advance = idleFactor * time.Second
	// maxWanted limits each queue that visits fill. The latest visit goes first.
	maxWanted = 256
	// A farm whose fetches keep failing gets a pause, which doubles up to afterFailure.
	firstBackoff = 250 * time.Millisecond
)

// priority is the index of a queue. The first that is not empty goes next.
type priority uint8

const (
	unlistedPage priority = iota // it has left its sitemap
	visitedPage                  // or a style or script, without a recent copy
	changedPage                  // by its lastmod
	agingPage                    // it is listed, and its copy is due
	visitedFile
	newPage // it is listed, and has no copy
	spareWork
	priorities
)

// schedule holds the entries that wait for a fetch.
type schedule struct {
	queues     [priorities]list.List // of *entry
	isFetching bool
	wasSitemap bool // the last fetch
	paidUntil  time.Time
	timer      *time.Timer // ends a pause; may be nil
}

// want queues a fetch of e, or raises its priority.
func (s *Store) want(e *entry, p priority) {
	if e.isFetching || (e.queued != nil && e.priority <= p) {
		return
	}
	s.unqueue(e)
	e.priority, e.queued = p, s.queues[p].PushBack(e)
}

// wantFirst is want for a visit.
func (s *Store) wantFirst(e *entry, p priority) {
	s.want(e, p)
	if e.queued == nil {
		return
	}
	q := &s.queues[e.priority]
	q.MoveToFront(e.queued)
	if q.Len() > maxWanted {
		s.abandon(q.Back().Value.(*entry))
	}
	s.fetchNext()
}

func (s *Store) unqueue(e *entry) {
	if e.queued != nil {
		s.queues[e.priority].Remove(e.queued)
		e.queued = nil
	}
}

// abandon gives a fetch up until the next visit or sweep, with its entry if that holds nothing else.
func (s *Store) abandon(e *entry) {
	s.unqueue(e)
	hasResult := e.copy != nil || e.whyMissing != ""
	isInUse := e.source != nil || e.crowd != nil || e.waiting != nil
	if !hasResult && !isInUse {
		s.remove(e)
	}
}

// fetchNext starts the next fetch, now or after the pause.
func (s *Store) fetchNext() {
	if s.isFetching || s.timer != nil {
		return
	}
	now := s.opt.Now()
	if pause := s.paidUntil.Sub(now.Add(advance)); pause > 0 {
		s.timer = time.AfterFunc(pause, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.timer = nil
			s.fetchNext()
		})
		return
	}
	// Sitemaps and pages take turns, so that neither can starve the other.
	first, second := s.nextSitemap, s.nextPage
	if s.wasSitemap {
		first, second = second, first
	}
	f := first(now)
	if f == nil {
		f = second(now)
	}
	if f != nil {
		s.isFetching, s.wasSitemap = true, f.purpose == forSitemap
		s.opt.Start(f.begin())
	}
}

// nextPage returns the fetch with the highest priority, or nil.
func (s *Store) nextPage(now time.Time) *Fetch {
	for p := range priorities {
		for q := &s.queues[p]; q.Len() > 0; {
			e := q.Front().Value.(*entry)
			f := s.farmOf(e.key)
			isVisited := p == visitedPage || p == visitedFile // the visitor has got an answer
			needsNoVisit := f.acceptsFetches(now) && s.hasRoomFor(e)
			isFit := (isVisited && f.hasTime(now)) || needsNoVisit
			if isFit && !e.isFetching {
				s.unqueue(e)
				return s.newFetch(e, forOutage)
			}
			s.abandon(e)
		}
	}
	return nil
}

// payFor ends a scheduled fetch, and starts the next.
func (s *Store) payFor(fetch *Fetch, r Result, now time.Time) {
	f, factor := s.farmOf(fetch.Key), time.Duration(idleFactor)
	if f.isBusy() || r.MetQueue {
		factor = busyFactor
	}
	if took := now.Sub(fetch.began); took < fetchTimeout {
		s.paidUntil = now.Add(max(s.paidUntil.Sub(now), 0) + min(factor*max(took, minCost), maxPause))
	} else {
		f.timedOutAt = now // a site that hangs must not stop the others
	}
	if r.isAnswer() && r.Status != http.StatusTooManyRequests && !isLock(r.Status) {
		f.backoff = 0
	} else {
		f.resumeAt = now.Add(f.backoff)
		f.backoff = min(max(2*f.backoff, firstBackoff), afterFailure)
	}
	s.isFetching = false
	s.fetchNext()
}

// clearSchedule forgets the fetches that wait.
func (s *Store) clearSchedule() {
	for _, e := range s.entries {
		s.unqueue(e)
	}
	for _, src := range s.sources {
		src.reading = nil
	}
	if s.timer != nil && s.timer.Stop() {
		s.timer = nil
	}
}
