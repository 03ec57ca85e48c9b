package copies

import (
	"errors"
	"net/http"
	"time"

	"backhand/proxy/h1"
)

const (
	// Each visit pays off one unit of debt, so fetches add a tenth to the requests. maxDebt lets a
	// quiet site get its first 50 copies sooner.
	fetchCost, maxDebt = 10, 500
	// lowDebt is the limit for the fetches that can wait, so that they do not hold up the others.
	lowDebt = maxDebt / 2
	// busyFetchCost replaces fetchCost while the farm is busy, because a tenth more would then slow
	// all pages. The fetches do not stop, so that a farm that is always busy still gets copies.
	busyFetchCost = 5 * fetchCost

	// A copy is renewed from earlyRenewal, if the debt is low, and from lateRenewal in any case. For
	// a file, these are multiplied by fileFactor.
	earlyRenewal, lateRenewal, fileFactor = 10 * time.Minute, time.Hour, 6

	afterFailure, afterRefusal = time.Minute, 10 * time.Minute // delay the next fetch
)

// Observe records the application's response to the visit. wait is the time that its headers took,
// and metQueue says that some of that was in a queue.
func (v *Visit) Observe(res *h1.Response, wait time.Duration, metQueue bool, now time.Time) {
	s := v.store
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.farmOf(v.Key)
	if metQueue && wait >= minQueueWait {
		f.queuedAt = now
	}
	switch status := res.Status; {
	case status == http.StatusTooManyRequests, status >= http.StatusInternalServerError:
		return
	case status >= http.StatusMultipleChoices && status != http.StatusNotModified:
		v.raiseDoubt(res, now)
		return
	}
	e := s.entries[v.Key]
	if e != nil {
		e.confirmation.forgetFailure()
	}
	if v.Key.IsPage && !v.Purpose.HasFileName() {
		f.isFailing = false
		f.recordReadersAnswer(e, now, wait)
	}
	flaw := findFlaw(res)
	if !v.Head.Has(h1.Cookie) { // many applications send no-store only to their users
		if d, tag := s.findDemand(v.Key); d.tag == tag {
			d.flaw = flaw
		}
		if flaw == noStore {
			v.raiseDoubt(res, now)
		}
	}
	mediaType := mediaTypeOf(res.Value(h1.ContentType))
	isUsable := res.Status == http.StatusOK && v.accepts(mediaType)
	if res.Status == http.StatusNotModified { // it has no type
		isUsable = v.Key.IsPage || v.isSubresource
	}
	isWanted := v.isNominated && isUsable && flaw == noFlaw
	if isWanted && !v.IsQueued && !metQueue {
		v.considerFetch(v.Key.IsPage || isCode(mediaType), now)
	}
}

// accepts reports whether a copy of that type can replace the visit's error.
func (v *Visit) accepts(mediaType string) bool {
	if isHTML(mediaType) {
		return v.Key.IsPage
	}
	return v.isSubresource
}

// considerFetch makes or renews the visit's copy, if that is due and the budget allows it.
func (v *Visit) considerFetch(isEssential bool, now time.Time) {
	s := v.store
	isUrgent := isEssential
	if e := s.entries[v.Key]; e != nil {
		isDue, isOverdue := e.needsFetch(v.Keep, now)
		if !isDue {
			return
		}
		isUrgent = isOverdue && (isEssential || (e.copy != nil && e.copy.isCode()))
	}
	cost := fetchCost
	if v.IsBusy {
		cost = busyFetchCost
	}
	if debt := s.debt + cost; debt > maxDebt || (debt > lowDebt && !isUrgent) {
		return
	}
	e := v.ensureEntry()
	if e == nil {
		return
	}
	s.debt += cost
	s.backlog = append(s.backlog, s.newFetch(e, forOutage))
	if !s.isFetching {
		s.opt.Start(s.nextInBacklog(false))
	}
}

func (e *entry) needsFetch(keep time.Duration, now time.Time) (isDue, isOverdue bool) {
	if e.isFetching || now.Before(e.retryAt) {
		return false, false
	}
	if e.copy == nil {
		return true, e.retryAt.IsZero()
	}
	if e.isWithheld {
		return true, true
	}
	early, late := earlyRenewal, lateRenewal
	if !e.key.IsPage {
		early, late = fileFactor*early, fileFactor*late
	}
	age := now.Sub(e.copy.at)
	return age >= min(early, keep/2), age >= min(late, keep/2)
}

// nextInBacklog returns the next fetch for an outage, or nil. They run one at a time, and not while
// the farm is busy.
func (s *Store) nextInBacklog(isBusy bool) *Fetch {
	if isBusy {
		s.dropBacklog()
	}
	s.isFetching = len(s.backlog) > 0
	if !s.isFetching {
		s.backlog = nil
		return nil
	}
	f := s.backlog[0]
	s.backlog = s.backlog[1:]
	return f.begin()
}

func (s *Store) dropBacklog() {
	for _, f := range s.backlog {
		f.entry.isFetching = false
	}
	s.debt, s.backlog = max(s.debt-len(s.backlog)*fetchCost, 0), nil
}

// recordFetch stores the result of an anonymous request. A failure leaves the old copy.
func (s *Store) recordFetch(f *Fetch, c *Copy, r Result, err error, now time.Time) {
	e := f.entry
	isRefused := errors.As(err, new(refusal))
	if e.element == nil || (e.epoch != f.epoch && !isRefused) {
		return
	}
	switch {
	case err == nil:
		e.whyMissing, e.retryAt = "", time.Time{}
		e.isCheap = c.took < maxCheapWait
		s.farmOf(e.key).recordSuccess(e)
		s.endDoubt(e)
		s.setCopy(e, c)
	case isRefused:
		e.whyMissing, e.retryAt = err.Error(), now.Add(afterRefusal)
		s.recordRefusal(e, r.Status)
	default:
		e.whyMissing, e.retryAt = err.Error(), now.Add(afterFailure)
	}
	if e.crowd != nil {
		e.crowd.recordFetch(f, c, r, err, now)
	}
}

// toleratedInOutage are the headers in Vary whose variant for a stranger is better than an error.
var toleratedInOutage = []string{"accept", "accept-language", "cookie", "origin", "user-agent"}

// FindForOutage returns the copy that may replace an error, or nil. Only a browser gets a file,
// because its status is 200.
func (v *Visit) FindForOutage(now time.Time) *Copy {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	return v.findForOutage(now)
}

func (v *Visit) findForOutage(now time.Time) *Copy {
	e := v.store.entries[v.Key]
	if e == nil || e.copy == nil || e.isWithheld {
		return nil
	}
	c := e.copy
	if !v.accepts(c.mediaType) || now.Sub(c.at) > v.Keep || c.findVariant(v.Head, toleratedInOutage...) != "" {
		return nil
	}
	return c
}
