package copies

import (
	"container/list"
	"hash/maphash"
	"net/http"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// A client's refusal may mean that a page has been withdrawn, or only that this client is not
// welcome. So it raises a doubt: the copy is withheld until an anonymous request renews or discards
// it.
const (
	// These requests run one at a time for each farm. A pause of pauseFactor times its duration
	// follows each, within these limits, so that they take a fifth of one worker.
	pauseFactor                  = 4
	minDoubtPause, maxDoubtPause = 50 * time.Millisecond, 10 * time.Second
	// refusalMemory is how long the same refusal raises no further doubt. Otherwise a page that
	// redirects its users would be withheld most of the time.
	refusalMemory = time.Minute
	// maxBlocked is the number of blocked clients that a farm remembers.
	maxBlocked = 16
)

// doubt is the part of an entry that says whether its copy is still public.
type doubt struct {
	isWithheld  bool
	isInherited bool          // it was doubted with another page, so its own refusal is no news
	isLocked    bool          // the agent's last answer was 401 or 403
	waiting     *list.Element // in farm.doubted; may be nil
	forbiddenTo uint64        // set if it is withheld only for one client's 403; see identifyRefusal

	lastRefusal uint64 // see identifyRefusal
	refusedAt   time.Time
}

// doubts holds the entries of a farm that wait for an anonymous request.
type doubts struct {
	doubted    list.List // of *entry
	isSettling bool      // a request or its pause is in progress
	isFailing  bool      // the agent's request has failed, and no page has been answered since
	blocked    []uint64  // the latest clients that have got 403 for a public page
}

// site identifies the copies that one home page speaks for.
type site struct{ farm, host string }

func (k Key) site() site { return site{k.Farm, k.Host} }

const homeTarget = "/"

func (k Key) isHome() bool { return k.IsPage && k.Target == homeTarget }

func isLock(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// raiseDoubt doubts the copies of the visit's URL, for which the client has got res.
func (v *Visit) raiseDoubt(res *h1.Response, now time.Time) {
	s := v.store
	f := s.farmOf(v.Key)
	id := v.identifyRefusal(res)
	isOutage := v.IsDown || f.isFailing
	k := v.Key
	for _, k.IsPage = range []bool{false, true} {
		e := s.entries[k]
		mayLockSite := k.isHome() && isLock(res.Status)
		if mayLockSite && s.held[k.site()] > 0 {
			e = s.ensureEntry(Destination{Key: k, Local: v.Local, Keep: v.Keep}, true, now)
		}
		if e == nil || (e.lastRefusal == id && now.Sub(e.refusedAt) < refusalMemory) {
			continue
		}
		e.epoch++
		if e.copy == nil && (!mayLockSite || e.isLocked) {
			continue
		}
		e.lastRefusal = id
		e.refusedAt = now
		if !isOutage && !slices.Contains(f.blocked, id) {
			e.forbiddenTo = 0
			if !e.isWithheld && res.Status == http.StatusForbidden {
				e.forbiddenTo = id
			}
			e.isWithheld = true
		}
		s.settleFirst(e)
	}
}

// identifyRefusal returns a hash of a redirect's destination, or else of the refused client.
func (v *Visit) identifyRefusal(res *h1.Response) uint64 {
	type identity struct {
		status    int
		hasCookie bool
		location  string
		client    uint64
	}
	location, isRedirect := res.Lookup("Location")
	id := identity{status: res.Status, hasCookie: v.Head.Has(h1.Cookie), location: headers.UnsafeString(location)}
	if !isRedirect {
		id.client = node.ClientKey(v.Client)
	}
	return maphash.Comparable(seed, id)
}

// recordSuccess records that the agent has got the page of e. A client that got 403 for it is
// blocked, and says nothing about other pages. It could doubt them faster than the agent may ask.
func (d *doubts) recordSuccess(e *entry) {
	if e.forbiddenTo == 0 {
		return
	}
	d.blocked = append(d.blocked[max(len(d.blocked)-maxBlocked+1, 0):], e.forbiddenTo)
	for w := d.doubted.Front(); w != nil; w = w.Next() { // they still get their requests
		if other := w.Value.(*entry); other.forbiddenTo == e.forbiddenTo {
			other.isWithheld, other.forbiddenTo = false, 0
		}
	}
}

// recordRefusal discards the copy of e, for which the agent has got a response that it cannot
// store. If a public page has gone, or the home page has been locked, any other URL of the site may
// have been withdrawn with it, or show its text.
func (s *Store) recordRefusal(e *entry, status int) {
	isWithdrawn := e.copy != nil && e.key.IsPage && !e.isInherited
	locksSite := e.key.Target == homeTarget && isLock(status) && !e.isLocked // some home pages are always forbidden
	s.discard(e, e.whyMissing)
	e.isLocked = isLock(status)
	if isWithdrawn || locksSite {
		s.doubtAll(func(k Key) bool { return k.site() == e.key.site() })
	}
}

// discard removes the copy of e with its doubt, and voids the requests that are running for it.
func (s *Store) discard(e *entry, why string) {
	if e.copy != nil {
		e.whyMissing = why
	}
	e.epoch++
	s.endDoubt(e)
	e.lastRefusal = 0
	s.setCopy(e, nil)
	s.resize(e)
}

// doubtAll doubts the selected copies. The latest pages in use are settled first.
func (s *Store) doubtAll(selects func(Key) bool) {
	for e := range s.byUse {
		if !selects(e.key) {
			continue
		}
		e.epoch++
		if e.copy == nil {
			continue
		}
		e.isWithheld, e.isInherited, e.forbiddenTo = true, true, 0
		s.settle(e)
	}
}

// settle queues an anonymous request for e.
func (s *Store) settle(e *entry) {
	f := s.farmOf(e.key)
	if e.waiting == nil {
		e.waiting = f.doubted.PushBack(e)
	}
	if !f.isSettling {
		s.settleNext(f)
	}
}

// settleFirst is settle, before the others that are waiting.
func (s *Store) settleFirst(e *entry) {
	s.settle(e)
	if e.waiting != nil {
		s.farmOf(e.key).doubted.MoveToFront(e.waiting)
	}
}

func (s *Store) settleNext(f *farm) {
	f.isSettling = f.doubted.Len() > 0
	if f.isSettling {
		e := f.doubted.Front().Value.(*entry)
		s.stopWaiting(e)
		s.opt.Start(s.newFetch(e, forDoubt).begin())
	}
}

// pauseSettling calls settleNext after the pause for a request of the given duration.
func (s *Store) pauseSettling(f *farm, took time.Duration) {
	time.AfterFunc(min(max(pauseFactor*took, minDoubtPause), maxDoubtPause), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.settleNext(f)
	})
}

func (s *Store) stopWaiting(e *entry) {
	if e.waiting != nil {
		s.farmOf(e.key).doubted.Remove(e.waiting)
		e.waiting = nil
	}
}

func (s *Store) endDoubt(e *entry) {
	s.stopWaiting(e)
	e.doubt = doubt{lastRefusal: e.lastRefusal, refusedAt: e.refusedAt}
}
