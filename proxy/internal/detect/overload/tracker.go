package overload

import (
	"fmt"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip/text/human"
)

const (
	// MinWait is the wait from which a request counts as delayed.
	MinWait = 500 * time.Millisecond

	memory     = 10 * time.Second
	maxRecords = 128 // per farm
	minDelayed = 8   // fewer requests are a burst
	minServed  = 3   // fewer requests may be a monitor's
	maxTextLen = 100 // of a host name or path
)

// Request is a finished request to a member that had a queue.
type Request struct {
	Source
	URL    URL
	Member string
	Wait   time.Duration // for the response headers
	Served bool
	at     time.Time
}

// URL identifies the resource of a GET. It is the zero value for other methods.
type URL struct {
	host, path string
	hash       uint64 // includes the query, which may be secret and is not stored
}

// NewURL returns the URL with that host, raw path and query. It copies the strings.
func NewURL(host, path, query string) URL {
	return URL{truncatedCopy(host), truncatedCopy(path), maphash.Comparable(seed, [...]string{path, query})}
}

func truncatedCopy(s string) string { return strings.Clone(s[:min(len(s), maxTextLen)]) }

// Tracker remembers each farm's latest requests in an overload. The zero value is ready to use, and
// it is safe for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	farms map[string][]Request // oldest first
	since map[string]time.Time // see QueuedSince
	polls map[string]waitingPoll
}

// QueuedSince records whether the farm has a queue, and returns since when it has had one.
func (t *Tracker) QueuedSince(now time.Time, farm string, hasQueue bool) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.since == nil {
		t.since = map[string]time.Time{}
	}
	if !hasQueue {
		delete(t.since, farm)
	} else if t.since[farm].IsZero() {
		t.since[farm] = now
	}
	return t.since[farm]
}

// Record adds a request. It copies the host name.
func (t *Tracker) Record(now time.Time, farm string, r Request) {
	r.at, r.Kind.Host = now, truncatedCopy(r.Kind.Host)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.farms == nil {
		t.farms = map[string][]Request{}
	}
	all := t.farms[farm]
	t.farms[strings.Clone(farm)] = append(all[max(len(all)+1-maxRecords, 0):], r)
}

// IsMoving reports whether a farm's queue leads anywhere. It is false only if requests for pages
// have ended in it, and none of the recent ones was served.
func (t *Tracker) IsMoving(now time.Time, farm string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hasPages := false
	for _, r := range t.farms[farm] {
		if r.Kind.IsFile || now.Sub(r.at) > memory {
			continue
		}
		if r.Served {
			return true
		}
		hasPages = true
	}
	return !hasPages
}

// Summary describes an overload. The zero value means none.
type Summary struct {
	Members []string // at which requests were delayed

	network    heaviest[netip.Prefix]
	kind       heaviest[Kind]
	reputation heaviest[Reputation]
	url        heaviest[URL]

	othersAreServed bool // requests outside the heaviest group
	hasNavigations  bool // browsers can be told from other clients, which takes HTTPS
}

// heaviest is the group with the most waiting time.
type heaviest[Group comparable] struct {
	group Group
	share float64
}

func (h heaviest[Group]) isMajority() bool { return h.share > 0.5 }

func findHeaviest[Group comparable](delayed []Request, groupOf func(Request) Group) (h heaviest[Group]) {
	waits := map[Group]time.Duration{}
	var total time.Duration
	for _, r := range delayed {
		g := groupOf(r)
		waits[g] += r.Wait
		total += r.Wait
		if waits[g] > waits[h.group] {
			h.group = g
		}
	}
	h.share = float64(waits[h.group]) / float64(total)
	return h
}

// Summarize describes the farm's recent requests.
func (t *Tracker) Summarize(now time.Time, farm string) Summary {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.farms[farm]
	for len(all) > 0 && now.Sub(all[0].at) > memory {
		all = all[1:]
	}
	if len(all) == 0 {
		delete(t.farms, farm)
	}
	delayed := slices.DeleteFunc(slices.Clone(all), func(r Request) bool { return r.Wait < MinWait })
	if len(delayed) < minDelayed {
		return Summary{}
	}
	s := Summary{
		network:    findHeaviest(delayed, func(r Request) netip.Prefix { return r.Network }),
		kind:       findHeaviest(delayed, func(r Request) Kind { return r.Kind }),
		reputation: findHeaviest(delayed, func(r Request) Reputation { return r.Reputation }),
		url:        findHeaviest(delayed, func(r Request) URL { return r.URL }),
	}
	served := 0
	for _, r := range all {
		if r.Wait >= MinWait && !slices.Contains(s.Members, r.Member) {
			s.Members = append(s.Members, r.Member)
		}
		if r.Served && !s.isHeaviest(r.Source) {
			served++
		}
		s.hasNavigations = s.hasNavigations || r.Kind.IsNavigation
	}
	s.othersAreServed = served >= minServed
	return s
}

// HasOneNetwork reports whether most of the waiting comes from one network.
func (s Summary) HasOneNetwork() bool { return s.network.isMajority() }

// HasManyAddresses reports whether most of the waiting comes from strangers in many networks, so
// that a ban would not help.
func (s Summary) HasManyAddresses() bool {
	return !s.network.isMajority() && s.reputation.isMajority() && s.reputation.group == Stranger
}

// isHeaviest reports whether a request belongs to the group that causes most of the waiting.
func (s Summary) isHeaviest(source Source) bool {
	switch {
	case s.network.isMajority():
		return source.Network == s.network.group
	case s.kind.isMajority():
		return source.Kind == s.kind.group
	}
	return s.HasManyAddresses() && source.Reputation == Stranger
}

// IsCrawler reports whether a request belongs to the heaviest group, while other clients are
// served. A request that may be a browser's page load counts only by its network, because a crowd
// of new visitors looks like a crawler with many addresses.
func (s Summary) IsCrawler(source Source, acceptsHTML bool) bool {
	mayBeVisitor := source.Kind.IsNavigation || (acceptsHTML && !s.hasNavigations)
	return s.othersAreServed && s.isHeaviest(source) && (s.network.isMajority() || !mayBeVisitor)
}

// HotURL returns the host and the redacted path of the URL that causes most of the waiting, or "".
func (s Summary) HotURL() string {
	if !s.url.isMajority() {
		return ""
	}
	return human.Printable(s.url.group.host + human.RedactPath(s.url.group.path))
}

// IsPersonal reports whether most of the waiting is for calls with credentials, which get no copy.
func (s Summary) IsPersonal() bool {
	return s.kind.isMajority() && s.kind.group.HasCredentials && !s.kind.group.IsNavigation
}

// Heaviest names the heaviest group, or returns "" if there is no overload.
func (s Summary) Heaviest() string {
	const most = "most of the waiting requests "
	switch url := s.HotURL(); {
	case s.network.isMajority() && url != "":
		return fmt.Sprintf(most+"come from %v and are for %s", s.network.group, url)
	case s.network.isMajority():
		return fmt.Sprintf(most+"come from %v", s.network.group)
	case url != "":
		return most + "are for " + url
	case s.HasManyAddresses():
		return most + "come from many new addresses, which go last"
	case s.kind.isMajority():
		return fmt.Sprintf(most+"are %v", s.kind.group)
	case s.kind.share > 0:
		return fmt.Sprintf("the largest group of waiting requests is %v", s.kind.group)
	}
	return ""
}
