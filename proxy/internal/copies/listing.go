package copies

import (
	"net/url"
	"time"

	"backhand/proxy/internal/copies/sitemap"
	"backhand/proxy/internal/message/memory"
)

const (
	// Listed pages are fetched while pages and styles take less than listedShare of the memory, so
	// that they evict none of those.
	listedShare = 0.75
	// bytesPerListed limits the number of listed pages. It is about a compressed page with its entry.
	bytesPerListed = 8 << 10
	// A listed page is due at renewalShare of keep_copies, which leaves time to renew it within half.
	renewalShare = 0.45
)

// listing is the part of an entry that a sitemap maintains.
type listing struct {
	source   *source   // nil unless it is listed
	listedAt time.Time // when the last reading that had it began
	modified string    // its lastmod
	// isChanged is set from a change in the sitemap until a fetch is answered.
	isChanged bool
	// After a fetch without a copy, the next one without a visit waits until relistAt.
	relistAt    time.Time
	relistDelay time.Duration
}

func (e *entry) setSource(src *source) {
	if e.source != nil {
		e.source.listed--
	}
	if src != nil {
		src.listed++
	}
	e.source = src
}

// MaxListed returns how many pages of each of several sitemaps a Store lists with that budget.
func MaxListed(budget *memory.Budget, sitemaps int) int {
	return int(budget.Copies.Limit()/bytesPerListed) / sitemaps
}

func (s *Store) hasListedRoom() bool {
	return float64(s.essentialBytes) < listedShare*float64(s.opt.Memory.Copies.Limit())
}

// hasRoomFor reports whether a fetch without a visit would evict no other page.
func (s *Store) hasRoomFor(e *entry) bool {
	return e.copy != nil || e.forward != nil || s.hasListedRoom()
}

// listPage records a page of the current reading, from a file that was requested at the given time.
func (s *Store) listPage(src *source, to Destination, modified string, requestedAt time.Time) {
	e := s.entries[to.Key]
	if e == nil && src.listed < MaxListed(s.opt.Memory, len(s.sources)) && s.hasListedRoom() {
		e = s.ensureEntry(to, true, requestedAt)
		if e != nil {
			s.listOf(e).MoveToBack(e.element)
		}
	}
	src.reading.isTooLarge = src.reading.isTooLarge || e == nil || !s.hasRoomFor(e)
	if e == nil || (e.source == src && e.listedAt.Equal(src.reading.began)) {
		return
	}
	// Some applications give every page the current time. A real edit shows in the next reading.
	at, _ := time.Parse(time.RFC3339, modified) // other forms have no seconds
	if lead := at.Sub(requestedAt); -time.Second < lead && lead < fetchTimeout {
		modified = e.modified
	}
	if e.source == nil || modified != e.modified {
		e.isChanged = e.isChanged || (e.source != nil && e.copy != nil)
		e.relistAt, e.relistDelay = time.Time{}, 0
	}
	e.setSource(src)
	e.listedAt, e.modified, e.spelling = src.reading.began, modified, to.Spelling
}

// listHomePages adds the home page of each host, which a sitemap omits if it redirects.
func (s *Store) listHomePages(src *source, now time.Time) {
	for _, host := range src.Hosts[:min(len(src.Hosts), sitemap.MaxHosts)] {
		if to := s.opt.Locate(&url.URL{Host: host, Path: homeTarget}, true); to.Keep > 0 {
			s.listPage(src, to, "", now)
		}
	}
}

// unlistMissing has the pages checked that a complete reading has not found.
func (s *Store) unlistMissing(src *source, began time.Time) {
	for _, e := range s.entries {
		if e.source == src && !e.listedAt.Equal(began) {
			e.setSource(nil)
			e.listing = listing{isChanged: e.copy != nil}
			s.abandon(e)
		}
	}
}

// planListed queues the pages that are due without a visit.
func (s *Store) planListed(now time.Time) {
	s.plannedAt = now
	for used := s.essentials.Front(); used != nil; used = used.Next() {
		e := used.Value.(*entry)
		p, isDue := e.findListedPriority(now)
		if isDue && s.hasRoomFor(e) && s.farmOf(e.key).acceptsFetches(now) {
			s.want(e, p)
		}
	}
}

func (e *entry) renewalAge() time.Duration { return time.Duration(renewalShare * float64(e.keep)) }

func (e *entry) findListedPriority(now time.Time) (_ priority, isDue bool) {
	switch {
	case now.Before(e.relistAt), e.waiting != nil:
		return 0, false
	case e.source == nil:
		return unlistedPage, e.isChanged
	case e.isChanged, e.isWithheld:
		return changedPage, true
	case e.copy != nil:
		return agingPage, now.Sub(e.copy.at) >= e.renewalAge()
	case e.relistDelay > 0 && e.forward == nil:
		return spareWork, true
	}
	return newPage, true
}

// recordListedFetch makes a page that gets no copy wait longer after each try.
func (e *entry) recordListedFetch(isAnswered, isStored bool, now time.Time) {
	const growth = 6
	e.isChanged = e.isChanged && !isAnswered
	e.relistDelay = min(max(growth*e.relistDelay, afterRefusal), e.renewalAge())
	if isStored {
		e.relistDelay = 0
	}
	e.relistAt = now.Add(e.relistDelay)
}
