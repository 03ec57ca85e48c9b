package node

import (
	"hash/maphash"
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"
)

// Balancing ignores the failures of pinned requests, and moving a session logs its user out. So
// sessions leave a member only on stronger evidence than a demotion needs: it fails most pages,
// another member serves pages meanwhile, and the session's own client has met a failure. The last
// condition keeps one client with a broken account, or with bad intent, from moving the others.
// Failures that a restart would explain count only once they have lasted as long as an absence may.

const (
	// A member is judged by its latest maxJudgedPages of the last pageMemory.
	maxJudgedPages = 16
	pageMemory     = 10 * time.Minute
	// brokenPeriod is how long it counts as broken after a failure.
	brokenPeriod = 30 * time.Second
	// brokenShare is the share of pages that a broken member is expected to fail.
	brokenShare = 0.9
	// minBrokenOdds is how much better that must explain its results than a fault that all share.
	minBrokenOdds = 3000
	// minBrokenPages tells a broken member from one broken page.
	minBrokenPages = 2
)

// PageResult describes a page of a route with sticky sessions to [Live.RecordPage].
type PageResult struct {
	Page   uint64 // equal for requests for the same page
	Client netip.Addr
	Failed bool // it got an error, or it hung
	IsAway bool // it has failed as pages do while the application restarts
}

// RecordPage adds a result for [Member.LosesSession].
func (l *Live) RecordPage(now time.Time, r PageResult) {
	h := l.pageHistory()
	h.own.add(now, r.Page, r.Failed)
	if r.IsAway {
		h.awaySince.CompareAndSwap(0, Nanos(now))
		h.awayAt.Store(Nanos(now))
	}
	if !r.Failed && !h.hasFailed.Load() {
		return
	}
	switch slot, client := h.findClient(r.Client); {
	case r.Failed:
		h.hasFailed.Store(true)
		slot.Store(client)
	case slot.Load() == client:
		slot.Store(0)
	}
}

// LosesSession reports whether the client's sticky session should move to another member, because
// m fails most pages while another serves them.
func (m *Member) LosesSession(client netip.Addr) bool {
	if !m.assessment.losesSessions || !m.Live.pageHistory().own.get(0).failed { // it may just have recovered
		return false
	}
	if m.ratings != nil && m.ratings[allPages].Failing { // it also fails clients without a session
		return true
	}
	slot, hash := m.Live.pageHistory().findClient(client)
	return slot.Load() == hash
}

// findBrokenMembers sets Health.losesSessions. alive are the members to which sessions can move.
func (f *Farm) findBrokenMembers(alive []*Member, now time.Time) {
	for _, m := range alive {
		m.logBeat(now)
	}
	for _, m := range f.Members {
		h := m.Live.pages.Load()
		if h == nil || h.mayBeRestarting(now) || !h.own.hasFailedSince(now.Add(-brokenPeriod), 2) {
			continue
		}
		own := h.own.recent(now)
		own = own[:min(len(own), maxJudgedPages)]
		m.assessment.losesSessions = slices.ContainsFunc(alive, func(other *Member) bool {
			return other != m && failsMostPages(own, other.Live.pageHistory().recent(now))
		})
	}
}

// mayBeRestarting reports whether a restart explains the latest failures. Four successes in a row
// end it, and so does a time without failures.
func (h *pageHistory) mayBeRestarting(now time.Time) bool {
	if !h.own.hasFailedSince(now.Add(-brokenPeriod), 4) {
		h.awaySince.Store(0)
	}
	since, last := h.awaySince.Load(), h.awayAt.Load()
	return since != 0 && last-since < int64(SessionWait) && isRecent(last, FromNanos(h.own.get(0).at))
}

// failsMostPages reports whether some run of a member's latest results shows that it is broken,
// given another member's results. Both begin with the newest.
func failsMostPages(own, others []loggedPage) bool {
	const maxSharedFailures = 0.5 // from that share on, the other member does not serve
	var failures, successes float64
	var pages []uint64
	failingPages := 0 // by their latest result
	for _, r := range own {
		isNew := !slices.Contains(pages, r.page)
		if isNew {
			pages = append(pages, r.page)
		}
		if !r.failed {
			successes++
			continue
		}
		failures++
		if isNew {
			failingPages++
		}
		if failingPages < minBrokenPages || 2*failingPages <= len(pages) {
			continue
		}
		shared := estimateSharedFailures(others, r.at)
		if shared >= maxSharedFailures {
			continue
		}
		logOdds := failures*math.Log(brokenShare/shared) + successes*math.Log((1-brokenShare)/(1-shared))
		if logOdds > math.Log(minBrokenOdds) {
			return true
		}
	}
	return false
}

// estimateSharedFailures returns a high estimate for the share of pages that fail on all members,
// from one member's results, newest first. It is the highest of all periods that begin by then.
func estimateSharedFailures(results []loggedPage, since int64) float64 {
	const failureWeight = 2 // so that a lucky run does not hide a fault
	failed, all := 1.0, 2.0 // one half without results
	highest := 0.0
	for _, r := range results {
		if r.at < since {
			highest = max(highest, failed/all)
		}
		all++
		if r.failed {
			failed += failureWeight
		}
	}
	return max(highest, failed/all)
}

// logBeat adds the member's last beat to its history, once. A front whose few clients are
// all pinned to a broken member knows the other members only by their beats.
func (m *Member) logBeat(now time.Time) {
	s := m.Service
	if s == nil || s.Completions+s.Errors == 0 || m.Live.loggedBeat == m.Node.Sequence {
		return
	}
	m.Live.loggedBeat = m.Node.Sequence
	m.Live.pageHistory().announced.add(now, 0, s.Errors > (1-brokenShare)*s.Completions)
}

// pageHistory holds a member's latest pages. Concurrent updates may be lost, which does no harm.
type pageHistory struct {
	own               pageLog
	announced         pageLog            // one entry for each beat with responses
	failedClients     [256]atomic.Uint32 // the hashes of clients whose last page has failed
	hasFailed         atomic.Bool        // failedClients has ever had one
	awaySince, awayAt atomic.Int64       // the first and the last result with IsAway; see mayBeRestarting
}

// pageHistory returns the member's history, which it allocates on first use.
func (l *Live) pageHistory() *pageHistory {
	h := l.pages.Load()
	if h == nil {
		h = new(pageHistory)
		l.pages.Store(h)
	}
	return h
}

var clientSeed = maphash.MakeSeed()

// findClient returns the client's slot in failedClients, and its hash, which is not 0.
func (h *pageHistory) findClient(client netip.Addr) (*atomic.Uint32, uint32) {
	hash := maphash.Comparable(clientSeed, ClientKey(client))
	return &h.failedClients[hash%uint64(len(h.failedClients))], uint32(hash>>32) | 1
}

// recent returns this agent's own results and, if it has none of the last seconds, the later beats.
func (h *pageHistory) recent(now time.Time) []loggedPage {
	own := h.own.recent(now)
	if len(own) > 0 && own[0].at > Nanos(now.Add(-evidenceTime)) {
		return own
	}
	beats := slices.DeleteFunc(h.announced.recent(now), func(beat loggedPage) bool {
		return len(own) > 0 && beat.at <= own[0].at
	})
	return append(beats, own...)
}

// pageLog is a ring of results.
type pageLog struct {
	added   atomic.Uint32
	entries [64]struct {
		at   atomic.Int64  // see Nanos
		page atomic.Uint64 // its lowest bit is set for a failure
	}
}

type loggedPage struct {
	at     int64
	page   uint64
	failed bool
}

func (l *pageLog) add(now time.Time, page uint64, failed bool) {
	page <<= 1
	if failed {
		page |= 1
	}
	e := &l.entries[(l.added.Add(1)-1)%uint32(len(l.entries))]
	e.page.Store(page)
	e.at.Store(Nanos(now))
}

// get returns the result that has had age later ones.
func (l *pageLog) get(age uint32) loggedPage {
	e := &l.entries[(l.added.Load()-1-age)%uint32(len(l.entries))]
	page := e.page.Load()
	return loggedPage{at: e.at.Load(), page: page >> 1, failed: page&1 != 0}
}

// recent returns the results of the last pageMemory, newest first.
func (l *pageLog) recent(now time.Time) (all []loggedPage) {
	for age := range min(l.added.Load(), uint32(len(l.entries))) {
		if r := l.get(age); r.at > Nanos(now.Add(-pageMemory)) {
			all = append(all, r)
		}
	}
	return all
}

// hasFailedSince reports whether one of the last n results is a failure after that time.
func (l *pageLog) hasFailedSince(since time.Time, n uint32) bool {
	for age := range n {
		if r := l.get(age); r.failed && r.at > Nanos(since) {
			return true
		}
	}
	return false
}
