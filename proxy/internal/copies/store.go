package copies

import (
	"container/list"
	"context"
	"hash/maphash"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/classify"
	"backhand/proxy/internal/memory"
)

// Options connects a Store to the proxy.
type Options struct {
	Memory *memory.Budget
	Now    func() time.Time
	// Start runs a fetch in the background, and then each one that Fetch.End returns. It must not
	// block.
	Start func(*Fetch)
}

// Store holds the copies of one agent. It is safe for concurrent use.
type Store struct {
	opt Options

	mu      sync.Mutex
	entries map[Key]*entry
	byUse   list.List // of *entry, the latest first
	demand  []demand  // nil until the first visit
	farms   map[string]*farm
	held    map[site]int // the number of copies
	stats   Stats

	debt       int      // see fetchCost
	backlog    []*Fetch // wait for the one that is running
	isFetching bool
	ctx        context.Context // of the fetches; see CancelFetches
	cancel     context.CancelFunc
}

// Stats counts the copies, and their use since the agent started.
type Stats struct {
	Held              int
	Bytes             int64
	InOutage, InCrowd uint64
	Fetches           uint64
}

// NewStore returns an empty Store.
func NewStore(opt Options) *Store {
	s := &Store{opt: opt, entries: map[Key]*entry{}, farms: map[string]*farm{}, held: map[site]int{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// entry is a URL that has been fetched, with or without success.
type entry struct {
	key     Key
	local   netip.AddrPort // of a client's connection
	element *list.Element  // nil once it is removed
	size    int            // as reserved
	expires time.Time      // without another visit

	copy       *Copy  // may be nil
	whyMissing string // without a copy
	epoch      int    // advances with each doubt or refusal, which voids the running fetches
	isFetching bool
	retryAt    time.Time // after a fetch without a copy
	crowd      *crowd    // may be nil

	doubt
	confirmation *confirmation // the latest; may be nil

	isCheap   bool      // its last answer took less than maxCheapWait
	stalledAt time.Time // a reader was last seen waiting unusually long
}

// demand tracks the requests for one URL. A table of fixed size holds it, so that a flood of URLs
// evicts no copy.
type demand struct {
	tag          uint32 // of the key
	firstNetwork uint32 // a hash
	period       uint32 // see countRequest
	requests     uint16
	isNominated  bool // a second network has asked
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
	Head      *h1.Request
	Client    netip.Addr
	Network   netip.Prefix   // of Client
	Local     netip.AddrPort // of the connection
	Keep      time.Duration  // the route's setting
	Start     time.Time
	Purpose   classify.Request
	IsGuarded bool // a rule has admitted the client for who it is
	IsQueued  bool // the farm's members announce a queue
	IsBusy    bool // they announce little spare capacity
	IsDown    bool // no member passes its health check, or is known to work despite it
	Rejection int  // see Store.ObserveChecks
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
	s.observeChecks(r.Key.Farm, s.farmOf(r.Key), r.Rejection)
	if !r.IsBusy || !r.Purpose.HasFileName() { // the many files of a page must not pay for another page then
		s.debt = max(s.debt-1, 0)
	}
	network := uint32(maphash.Comparable(seed, r.Network))
	d, tag := s.findDemand(r.Key)
	if d.tag != tag {
		*d = demand{tag: tag, firstNetwork: network}
	}
	e := s.entries[r.Key]
	if e != nil {
		s.byUse.MoveToFront(e.element)
		e.expires = r.Start.Add(r.Keep)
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
func (v *Visit) ensureEntry() *entry { return v.store.ensureEntry(v.Key, v.Local, v.Start.Add(v.Keep)) }

func (s *Store) ensureEntry(k Key, local netip.AddrPort, expires time.Time) *entry {
	if e := s.entries[k]; e != nil {
		return e
	}
	e := &entry{key: k.clone(), local: local, expires: expires}
	e.element, s.entries[e.key] = s.byUse.PushFront(e), e
	s.resize(e)
	return s.entries[k]
}

func (s *Store) setCopy(e *entry, c *Copy) {
	site := e.key.site()
	if e.copy != nil {
		s.stats.Held--
		s.held[site]--
	}
	if c != nil {
		s.stats.Held++
		s.held[site]++
	}
	if s.held[site] == 0 {
		delete(s.held, site)
	}
	e.copy = c
	if c == nil && e.crowd != nil {
		e.crowd.shared = nil
	}
}

// resize reserves the memory that e needs now. It removes the entries that have not been used for
// longest, and e itself if that is not enough.
func (s *Store) resize(e *entry) {
	const entrySize, crowdSize = 768, 1024
	size := entrySize + len(e.key.Host) + len(e.key.Target) + len(e.key.Upstream) + e.copy.size()
	if e.crowd != nil {
		size += crowdSize
	}
	if e.crowd != nil && e.crowd.shared != e.copy {
		size += e.crowd.shared.size()
	}
	share := &s.opt.Memory.Copies
	share.Release(int64(e.size))
	e.size = 0
	for e.element != nil {
		if share.Reserve(int64(size)) {
			e.size = size
			return
		}
		s.remove(s.byUse.Back().Value.(*entry))
	}
}

func (s *Store) remove(e *entry) {
	s.stopWaiting(e)
	s.setCopy(e, nil)
	s.opt.Memory.Copies.Release(int64(e.size))
	s.byUse.Remove(e.element)
	e.element, e.size = nil, 0
	delete(s.entries, e.key)
}

// Retain discards the entries for which keeps returns false.
func (s *Store) Retain(keeps func(Key) bool) {
	s.mu.Lock()
	keys := slices.Collect(maps.Keys(s.entries))
	s.mu.Unlock()
	keys = slices.DeleteFunc(keys, keeps)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		if e := s.entries[k]; e != nil {
			s.remove(e)
		}
	}
}

// Stats returns the current counts. It also frees the entries that have expired.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	for now := s.opt.Now(); s.byUse.Len() > 0; {
		oldest := s.byUse.Back().Value.(*entry)
		if !now.After(oldest.expires) {
			break
		}
		s.remove(oldest)
	}
	s.stats.Bytes = s.opt.Memory.Copies.Used()
	return s.stats
}

// CountSite returns the number of a farm's copies for a host name, with any port and with "www.".
func (s *Store) CountSite(farm, name string) (total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for site, n := range s.held {
		host, _, _ := strings.Cut(strings.ToLower(site.host), ":")
		if site.farm == farm && (host == name || host == "www."+name) {
			total += n
		}
	}
	return total
}

// farm holds what the visits have shown about a farm.
type farm struct {
	hangEvidence
	confirmations
	doubts
	queuedAt       time.Time // when a request last returned from a long wait in a queue
	personalHeader string    // has last kept a request without a cookie from a crowd's copy
}

// farmOf returns the farm of a key. Only routes name farms, so their number is bounded.
func (s *Store) farmOf(k Key) *farm {
	f := s.farms[k.Farm]
	if f == nil {
		f = new(farm)
		s.farms[k.clone().Farm] = f
	}
	return f
}
