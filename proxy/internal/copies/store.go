package copies

import (
	"cmp"
	"container/list"
	"context"
	"hash/maphash"
	"iter"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/memory"
	"backhand/proxy/route"
)

// Options connects a Store to the proxy.
type Options struct {
	Memory *memory.Budget
	Now    func() time.Time
	// Start runs a fetch in the background. None of these functions may block or use the Store.
	Start func(*Fetch)
	Farm  func(name string) FarmState
	// Locate routes an anonymous request for a URL, whose scheme may be empty.
	Locate func(u *url.URL, isPage bool) Destination
	// IsNamed reports whether the configuration of this agent or of a member names a page. That is
	// unknown while no member has an agent, as after a start or the loss of all.
	IsNamed func(Key) (isNamed, isKnown bool)
	// Keep returns the keep_copies that now applies to an entry, or 0 if it could not be fetched.
	Keep func(k Key, before time.Duration) time.Duration
}

// Destination says how the agent requests a URL.
type Destination struct {
	Key   Key
	Local netip.AddrPort // of the connection
	Keep  time.Duration  // the route's setting
	// Spelling is the target with its escapes as a link has them, or "" if that is Key.Target. Some
	// applications redirect the other spelling.
	Spelling string
}

// Store holds the copies of one agent. It is safe for concurrent use.
type Store struct {
	opt Options

	mu      sync.Mutex
	entries map[Key]*entry
	demand  []demand // nil until the first visit
	farms   map[string]*farm
	held    map[site]int // the number of copies
	usable  map[site]int // of those, the ones that were not withheld at the last call of Stats
	stats   route.CopyStats

	embedded map[urlHash]int32 // by how many entries; see updateEmbedded

	// These have the entries, the latest in use first. Pages, styles and scripts are essential.
	essentials, others list.List
	essentialBytes     int64

	schedule
	sources            []*source
	sweptAt, plannedAt time.Time
	ctx                context.Context // of the fetches; see CancelFetches
	cancel             context.CancelFunc
}

// NewStore returns an empty Store.
func NewStore(opt Options) *Store {
	s := &Store{opt: opt, entries: map[Key]*entry{}, farms: map[string]*farm{}, held: map[site]int{}, embedded: map[urlHash]int32{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// entry is a URL that has been fetched, with or without success, or is waiting for that.
type entry struct {
	key         Key
	spelling    string         // see Destination
	local       netip.AddrPort // of a client's connection
	element     *list.Element  // nil once it is removed
	size        int            // as reserved
	keep        time.Duration
	usedAt      time.Time // of the last visit or copy
	isEssential bool
	wasNamed    bool // the last known result of Options.IsNamed

	queued   *list.Element // in the queue of its priority; may be nil
	priority priority
	listing

	copy       *Copy     // may be nil
	forward    *forward  // may be set without a copy
	embeds     []urlHash // as counted in Store.embedded
	whyMissing string    // without a copy
	epoch      int       // advances with each doubt or refusal, which voids the running fetches
	isFetching bool
	retryAt    time.Time // after a fetch without a copy
	crowd      *crowd    // may be nil

	doubt
	confirmation *confirmation // the latest; may be nil

	isCheap bool // its last answer took less than maxCheapWait
}

// demand tracks the requests for one URL. A table of fixed size holds it, so that a flood of URLs
// evicts no copy.
type demand struct {
	tag          uint32 // of the key
	firstNetwork uint32 // a hash
	period       uint32 // see countRequest
	requests     uint16
	isNominated  bool // a second network has asked
	isPublic     bool // the last response was
	flaw         flaw // of the last response to a client without cookies
}

const demandSlots = 1 << 15

// findDemand returns the slot of a key. It may belong to another key, if the tags differ.
func (s *Store) findDemand(k Key) (_ *demand, tag uint32) {
	if s.demand == nil {
		s.demand = make([]demand, demandSlots)
	}
	hash := maphash.Comparable(seed, k)
	return &s.demand[hash%demandSlots], uint32(hash >> 32)
}

// Request describes a client's request, which its access rules have admitted. Its memory must stay
// valid until the response begins.
type Request struct {
	Key       Key
	Spelling  string // see Destination
	Head      *h1.Request
	Client    netip.Addr
	Network   netip.Prefix   // of Client
	Local     netip.AddrPort // of the connection
	Keep      time.Duration  // the route's setting
	Start     time.Time
	Purpose   classify.Request
	IsGuarded bool // a rule has admitted the client for who it is
	FarmState
}

// Visit is a request that may nominate a URL, or get its copy.
type Visit struct {
	Request
	store         *Store
	isSubresource bool
	isNominated   bool
	// Guarded by store.mu:
	hold      time.Duration
	hasProbed bool

	replacement atomic.Pointer[replacement] // set once the visit has given up waiting
}

// Begin records a request. If the copy is not nil, the client gets it instead of joining a queue.
func (s *Store) Begin(r Request) (*Visit, *Copy) {
	v := &Visit{Request: r, store: s, isSubresource: !r.Key.IsPage && isSubresource(r.Head, r.Purpose)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observe(r.Key.Farm, s.farmOf(r.Key), r.FarmState, r.Start)
	network := uint32(maphash.Comparable(seed, r.Network))
	d, tag := s.findDemand(r.Key)
	if d.tag != tag {
		*d = demand{tag: tag, firstNetwork: network}
	}
	e := s.entries[r.Key]
	if e != nil {
		s.listOf(e).MoveToFront(e.element)
		e.usedAt = r.Start
	}
	d.isNominated = d.isNominated || d.firstNetwork != network || e != nil
	v.isNominated = d.isNominated
	return v, v.findForCrowd(d, e)
}

// Respond makes res the response with a copy, and returns its body.
func (v *Visit) Respond(res *h1.Response, c *Copy, use Use, now time.Time) iter.Seq[[]byte] {
	s := v.store
	s.mu.Lock()
	if use == InOutage {
		s.stats.InOutage++
	} else {
		s.stats.InCrowd++
	}
	s.mu.Unlock()
	return c.build(res, v.Head, use, now)
}

// ensureEntry returns the visit's entry, or nil if there is no memory for it.
func (v *Visit) ensureEntry(isEssential bool) *entry {
	return v.store.ensureEntry(Destination{Key: v.Key, Local: v.Local, Keep: v.Keep, Spelling: v.Spelling}, isEssential, v.Start)
}

func (s *Store) ensureEntry(to Destination, isEssential bool, usedAt time.Time) *entry {
	if e := s.entries[to.Key]; e != nil {
		return e
	}
	e := &entry{key: to.Key.Clone(), spelling: strings.Clone(to.Spelling), local: to.Local, keep: to.Keep, usedAt: usedAt, isEssential: isEssential}
	e.element, s.entries[e.key] = s.listOf(e).PushFront(e), e
	s.resize(e)
	return s.entries[to.Key]
}

func (s *Store) listOf(e *entry) *list.List {
	if e.isEssential {
		return &s.essentials
	}
	return &s.others
}

// byUse yields the entries in the reverse order of their eviction.
func (s *Store) byUse(yield func(*entry) bool) {
	for _, l := range []*list.List{&s.essentials, &s.others} {
		for used := l.Front(); used != nil; used = used.Next() {
			if !yield(used.Value.(*entry)) {
				return
			}
		}
	}
}

func (s *Store) setCopy(e *entry, c *Copy) {
	site := e.key.site()
	if e.copy != nil {
		s.held[site]--
	}
	if c != nil {
		s.held[site]++
	}
	if s.held[site] == 0 {
		delete(s.held, site)
	}
	e.copy, e.forward = c, nil
	s.updateEmbedded(e)
	if c == nil && e.crowd != nil {
		e.crowd.shared = nil
	}
}

// resize reserves the memory that e needs now. It removes the entries that have not been used for
// longest, the essential ones last, and e itself if that is not enough.
func (s *Store) resize(e *entry) {
	const entrySize, crowdSize = 1024, 1024
	size := entrySize + len(e.key.Host) + len(e.key.Target) + len(e.spelling) + len(e.key.Upstream) + e.copy.size()
	if e.crowd != nil {
		size += crowdSize
	}
	if e.crowd != nil && e.crowd.shared != e.copy {
		size += e.crowd.shared.size()
	}
	if e.forward != nil {
		size += e.forward.page.size()
	}
	s.release(e)
	for e.element != nil && !s.opt.Memory.Copies.Reserve(int64(size)) {
		s.remove(cmp.Or(s.others.Back(), s.essentials.Back()).Value.(*entry))
	}
	if e.element == nil {
		return
	}
	e.size = size
	if e.isEssential {
		s.essentialBytes += int64(size)
	}
}

func (s *Store) release(e *entry) {
	s.opt.Memory.Copies.Release(int64(e.size))
	if e.isEssential {
		s.essentialBytes -= int64(e.size)
	}
	e.size = 0
}

func (s *Store) remove(e *entry) {
	s.stopWaiting(e)
	s.unqueue(e)
	e.setSource(nil)
	s.setCopy(e, nil)
	s.release(e)
	s.listOf(e).Remove(e.element)
	e.element = nil
	delete(s.entries, e.key)
}

// ApplyRoutes discards the entries that new routes no longer allow, and has the sitemaps read again.
func (s *Store) ApplyRoutes() {
	s.mu.Lock()
	all := slices.Collect(s.byUse)
	for _, src := range s.sources {
		src.reading, src.dueAt = nil, time.Time{}
	}
	s.mu.Unlock()
	for _, e := range all {
		s.mu.Lock()
		e.keep = s.opt.Keep(e.key, e.keep)
		if e.keep <= 0 && e.element != nil {
			s.remove(e)
		}
		s.mu.Unlock()
	}
}

// sweepInterval is the time between two passes over all entries.
const sweepInterval = 10 * time.Second

// update observes the farms, and frees what has expired.
func (s *Store) update(now time.Time) {
	for name, f := range s.farms {
		s.observe(name, f, s.opt.Farm(name), now)
	}
	if now.Sub(s.sweptAt) < sweepInterval {
		return
	}
	s.sweptAt = now
	for _, e := range s.entries {
		switch awaitsCheck := e.isChanged || e.waiting != nil; {
		case e.source == nil && now.Sub(e.usedAt) > e.keep:
			s.remove(e)
		case e.copy == nil:
		case now.Sub(e.copy.at) > max(e.keep, maxCrowdAge):
			s.discard(e, "the last one has expired")
		case !e.isCrowded(now) && !awaitsCheck && !s.isPublished(e.key, e):
			s.discard(e, whyUnpublished)
			e.retryAt = now.Add(afterRefusal) // it may be public only for visitors
		}
	}
}

// Stats returns the current counts, after an update.
func (s *Store) Stats() route.CopyStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.update(s.opt.Now())
	s.stats.Held, s.stats.Bytes, s.usable = 0, s.opt.Memory.Copies.Used(), map[site]int{}
	for _, e := range s.entries {
		if e.copy != nil && !e.isWithheld && s.isPublished(e.key, e) {
			s.stats.Held++
			s.usable[e.key.site()]++
		}
	}
	return s.stats
}

// CountSite returns the part of the last route.CopyStats.Held that is for a farm and a host name, with any
// port and with "www.".
func (s *Store) CountSite(farm, name string) (total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for site, n := range s.usable {
		host, _, _ := strings.Cut(strings.ToLower(site.host), ":")
		if site.farm == farm && (host == name || host == "www."+name) {
			total += n
		}
	}
	return total
}
