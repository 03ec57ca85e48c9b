package copies

import (
	"cmp"
	"time"
)

// One long wait does not tell a hang from a slow page. So once the farm has answered no page for a
// while, the agent requests another page, and waits as long again. Unlike a reader, this probe does
// not give up for a copy. If the whole site has only become slow, its answer raises the patience.
//
// A web server's page cache goes on answering in a hang. So a reader's cheap answer is no evidence,
// and the probe prefers a page that the cache has not sent.
const (
	minPatience, maxPatience = 2 * time.Second, 15 * time.Second
	// In a known hang, the application would work through every abandoned request before it serves
	// anybody again. So only one page per retryInterval gets its chance, for minWait. So do files,
	// and pages that last took less than maxCheapWait, which the web server may send by itself.
	retryInterval, minWait = 5 * time.Second, time.Second
	maxCheapWait           = 30 * time.Millisecond
	// usualFactor times an earlier wait is no sign of a hang.
	usualFactor = 2
	// probeMemory is how long a probe that has failed counts as one that is still waiting.
	probeMemory = 10 * time.Second
	// userPatience is how long a user's page may keep the only worker; see mayCauseHang. gunicorn and
	// PHP allow a request as long.
	userPatience = 30 * time.Second
)

// hangEvidence says whether a farm answers requests for pages.
type hangEvidence struct {
	answeredAt time.Time
	lastWait   time.Duration
	answered   latestPages

	isProbing    bool
	probingSince time.Time // of the probes since the last answer; zero without one
	probedAt     time.Time // when the last one began
	probeEndedAt time.Time
	probeWait    time.Duration // what its page usually takes
	triedAt      time.Time     // see retryInterval
}

func (h *hangEvidence) recordAnswer(now time.Time, wait time.Duration) {
	h.answeredAt = now
	h.lastWait = wait
	h.probingSince = time.Time{}
	if h.isProbing {
		h.probingSince = now
	}
}

// recordReadersAnswer records the answer to a visit for a page. e may be nil.
func (h *hangEvidence) recordReadersAnswer(e *entry, now time.Time, wait time.Duration) {
	h.lastWait = wait
	if wait >= maxCheapWait {
		h.recordAnswer(now, wait)
	}
	if e != nil && e.copy != nil {
		e.isCheap = wait < maxCheapWait
		h.answered.add(e)
	}
}

// latestPages holds two different pages, the latest first. Either may be nil.
type latestPages [2]*entry

func (p *latestPages) add(e *entry) {
	if e != p[0] {
		p[0], p[1] = e, p[0]
	}
}

// findOther returns the latest page other than own that has a copy, or nil.
func (p *latestPages) findOther(own *entry) *entry {
	for _, e := range p {
		if e != nil && e != own && e.copy != nil {
			return e
		}
	}
	return nil
}

// endProbe ends the suspicion if the probe was answered. So does the application's own quick error,
// which the operator should see instead of timeouts.
func (h *hangEvidence) endProbe(now time.Time, isQuickError bool) {
	h.isProbing, h.probeEndedAt = false, now
	if h.answeredAt.Equal(now) || isQuickError {
		h.probingSince = time.Time{}
	}
}

// checkHang returns the copy if the visit should stop waiting, or nil.
func (v *Visit) checkHang(now time.Time) *Copy {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	c := v.findForOutage(now)
	if c == nil {
		return nil
	}
	if since := v.store.farmOf(v.Key).downSince; v.hold > 0 && !since.IsZero() && now.Sub(since) >= v.hold {
		return c
	}
	isUnusual := now.Sub(v.Start) >= min(usualFactor*c.took, maxPatience)
	if !v.probeFarm(now) || !isUnusual || v.mayCauseHang(now) {
		return nil
	}
	return c
}

// mayCauseHang reports whether the probe may only be waiting behind the visit. The copy does not
// show how long a user's own page takes.
func (v *Visit) mayCauseHang(now time.Time) bool {
	wasFirst := !v.IsDown && v.Start.Before(v.store.farmOf(v.Key).probingSince)
	return wasFirst && now.Sub(v.Start) < userPatience && MayHaveSession(v.Head)
}

// SkipsFarm reports whether the visit gets its Replacement at once, because the farm is known to
// hang.
func (v *Visit) SkipsFarm() bool {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	h, now := &v.store.farmOf(v.Key).hangEvidence, v.Start
	if h.probingSince.IsZero() || !v.Key.IsPage {
		return false
	}
	c := v.findForOutage(now)
	if c == nil || v.store.entries[v.Key].isCheap || !v.probeFarm(now) {
		return false
	}
	if now.Sub(h.triedAt) >= retryInterval || v.hasProbed { // the hang may have ended since the last probe
		h.triedAt = now
		return false
	}
	v.replacement.Store(&replacement{c, InOutage})
	return true
}

// probeFarm reports whether the farm is known to hang. It starts a probe if one is due.
func (v *Visit) probeFarm(now time.Time) (hangs bool) {
	h := &v.store.farmOf(v.Key).hangEvidence
	if !h.isProbing && now.Sub(h.probeEndedAt) > probeMemory {
		h.probingSince = time.Time{}
	}
	patience := min(max(minPatience, usualFactor*h.lastWait), maxPatience)
	isSuspect := !h.probingSince.IsZero()
	isSilent := min(now.Sub(v.Start), now.Sub(h.answeredAt)) >= patience
	if !h.isProbing && now.Sub(h.probedAt) >= minPatience && (isSuspect || (isSilent && !v.hasProbed)) {
		v.startProbe(h, now)
	}
	patience = min(max(patience, usualFactor*h.probeWait), maxPatience)
	return isSuspect && now.Sub(h.probingSince) >= patience+v.hold
}

func (v *Visit) startProbe(h *hangEvidence, now time.Time) {
	s := v.store
	own := s.entries[v.Key]
	page := cmp.Or(s.findCostlyPage(own), h.answered.findOther(own), own)
	h.probeWait = 0
	if page.copy != nil {
		h.probeWait = page.copy.took
	}
	v.hasProbed = true
	h.isProbing = true
	h.probedAt = now
	if h.probingSince.IsZero() {
		h.probingSince = now
	}
	s.opt.Start(s.newFetch(page, asProbe).begin())
}

// findCostlyPage returns another page of the farm that has last needed the application, or nil. It
// takes the one that has gone unread for longest, which a page cache is least likely to hold.
func (s *Store) findCostlyPage(own *entry) *entry {
	for used := s.essentials.Back(); used != nil; used = used.Prev() {
		e := used.Value.(*entry)
		isOtherPage := e != own && e.key.Farm == own.key.Farm && e.key.IsPage
		isCostly := e.copy != nil && !e.isCheap
		if isOtherPage && isCostly && e.copy.took < minWait { // a slow page would feign a hang
			return e
		}
	}
	return nil
}

// maxHold is how long a reader whose page has a copy waits for a restart.
const maxHold = 5 * time.Second

// Hold says that the request is being held for up to d, while its farm restarts. It gets a copy
// once the outage has lasted that long, or maxHold.
func (v *Visit) Hold(d time.Duration) {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	v.hold = min(d, maxHold)
}
