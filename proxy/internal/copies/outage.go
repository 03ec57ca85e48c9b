package copies

import (
	"cmp"
	"errors"
	"net/http"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
)

const (
	// A visit renews a copy from earlyRenewal, if nothing else waits, and first from lateRenewal. For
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
		isForward := v.Key.isHome() && status < http.StatusBadRequest && !s.entries[v.Key].hasCopy()
		if isForward && v.isNominated {
			v.considerFetch(true, 0, now)
		}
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
			d.flaw, d.isPublic = flaw, isPublic(res.Fields)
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
	isWanted := v.isNominated && isUsable && flaw == noFlaw && (s.isPublished(v.Key, e) || isPublic(res.Fields))
	mayBeEmpty := !v.Key.IsPage && (v.IsDown || f.isFailing) // as MediaWiki sends its styles without a database
	isBadTime := v.IsQueued || metQueue || mayBeEmpty
	if isWanted && !isBadTime {
		v.considerFetch(v.Key.IsPage || v.Purpose.Kind == classify.Script || isCode(mediaType), res.Length, now)
	}
}

// accepts reports whether a copy of that type can replace the visit's error.
func (v *Visit) accepts(mediaType string) bool {
	if isHTML(mediaType) {
		return v.Key.IsPage
	}
	return v.isSubresource
}

func (e *entry) hasCopy() bool { return e != nil && e.copy != nil }

// considerFetch has the visit's copy made or renewed, if that is due. size may be unknown.
func (v *Visit) considerFetch(isEssential bool, size int64, now time.Time) {
	s, share := v.store, &v.store.opt.Memory.Copies
	if size <= 0 {
		size = MaxBody
	}
	if !isEssential && s.entries[v.Key] == nil && share.Used()+size > share.Limit() {
		return // it would only evict another file
	}
	e := v.ensureEntry(isEssential)
	if e == nil {
		return
	}
	switch isDue, isOverdue := e.needsFetch(v.Keep, now); {
	case isOverdue && e.isEssential:
		s.wantFirst(e, visitedPage)
	case isOverdue:
		s.wantFirst(e, visitedFile)
	case isDue:
		s.wantFirst(e, spareWork)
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

// recordFetch stores the result of an anonymous request. A failure leaves the old copy.
func (s *Store) recordFetch(f *Fetch, c *Copy, r Result, err error, now time.Time) {
	e := f.entry
	isRefused := errors.As(err, new(refusal))
	if e.element == nil || (e.epoch != f.epoch && !isRefused) {
		return
	}
	s.unqueue(e)
	e.recordListedFetch(err == nil || isRefused, err == nil, now)
	switch {
	case err == nil:
		e.usedAt = now
		e.whyMissing, e.retryAt = "", time.Time{}
		e.isCheap = c.took < maxCheapWait
		s.farmOf(e.key).recordSuccess(e)
		s.endDoubt(e)
		s.setCopy(e, c)
	case isRefused:
		e.whyMissing, e.retryAt = err.Error(), now.Add(afterRefusal)
		s.recordRefusal(e, r.Status)
		if r.IsRoutedAlike {
			e.forward = f.forward
			s.updateEmbedded(e)
		}
	default:
		e.whyMissing, e.retryAt = err.Error(), now.Add(afterFailure)
	}
	if e.crowd != nil {
		e.crowd.recordFetch(f, c, r, err, now)
	}
}

// isToleratedInOutage reports whether the anonymous variant for a header in Vary is better than an
// error.
func isToleratedInOutage(name string) bool {
	return name == "cookie" || name == "origin" || isAnonymousHeader([]byte(name))
}

// FindForOutage returns the copy that may replace an error, or nil. Only a browser gets a file,
// because its status is 200.
func (v *Visit) FindForOutage(now time.Time) *Copy {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	return v.findForOutage(now)
}

func (v *Visit) findForOutage(now time.Time) *Copy {
	e := v.store.entries[v.Key]
	if e == nil || e.isWithheld || !v.store.isPublished(v.Key, e) {
		return nil
	}
	c := cmp.Or(e.copy, v.store.findForward(e, now))
	if c == nil {
		return nil
	}
	if !v.accepts(c.mediaType) || now.Sub(c.at) > v.Keep || c.findVariant(v.Head, isToleratedInOutage) != "" {
		return nil
	}
	return c
}
