package overload

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// MinWait is the wait from which a request counts as delayed.
	MinWait = 500 * time.Millisecond

	memory     = 10 * time.Second
	maxRecords = 128 // per farm
	minDelayed = 8   // fewer requests are a burst
	maxHostLen = 100
)

// Request is a finished request to a member that had a queue.
type Request struct {
	Source
	Member string
	Wait   time.Duration // for the response headers
	Served bool
	at     time.Time
}

// Tracker remembers each farm's latest requests in an overload. The zero value is ready to use, and
// it is safe for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	farms map[string][]Request // oldest first
	since map[string]time.Time // see QueuedSince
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
	r.at, r.Kind.Host = now, strings.Clone(r.Kind.Host[:min(len(r.Kind.Host), maxHostLen)])
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.farms == nil {
		t.farms = map[string][]Request{}
	}
	all := t.farms[farm]
	t.farms[strings.Clone(farm)] = append(all[max(len(all)+1-maxRecords, 0):], r)
}

// Summary describes an overload. The zero value means none.
type Summary struct {
	Members []string // at which requests were delayed

	// The network or, if there is none, the kind with most of the waiting time, and its share.
	network netip.Prefix
	kind    Kind
	share   float64

	othersAreServed bool
}

// Summarize describes the farm's recent requests.
func (t *Tracker) Summarize(now time.Time, farm string) (s Summary) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.farms[farm]
	for len(all) > 0 && now.Sub(all[0].at) > memory {
		all = all[1:]
	}
	if len(all) == 0 {
		delete(t.farms, farm)
		return s
	}
	networks, kinds, total, delayed := map[netip.Prefix]float64{}, map[Kind]float64{}, 0.0, 0
	for _, r := range all {
		if r.Wait < MinWait {
			continue
		}
		wait := r.Wait.Seconds()
		if networks[r.Network] += wait; networks[r.Network] > networks[s.network] {
			s.network = r.Network
		}
		if kinds[r.Kind] += wait; kinds[r.Kind] > kinds[s.kind] {
			s.kind = r.Kind
		}
		if total, delayed = total+wait, delayed+1; !slices.Contains(s.Members, r.Member) {
			s.Members = append(s.Members, r.Member)
		}
	}
	if delayed < minDelayed {
		return Summary{}
	}
	if s.share = networks[s.network] / total; s.share <= 0.5 {
		s.network, s.share = netip.Prefix{}, kinds[s.kind]/total
	}
	served := 0
	for _, r := range all {
		if r.Served && !s.isHeaviest(r.Source) {
			served++
		}
	}
	s.othersAreServed = served >= 3 // more than a monitor
	return s
}

func (s Summary) isHeaviest(source Source) bool {
	if s.network.IsValid() {
		return source.Network == s.network
	}
	return source.Kind == s.kind
}

// IsCrawler reports whether a request belongs to the heaviest group, while other clients are
// served. A browser's page load counts only by its network, because a crowd of new visitors is one
// kind too.
func (s Summary) IsCrawler(source Source, isPageLoad bool) bool {
	return s.share > 0.5 && s.othersAreServed && s.isHeaviest(source) && (s.network.IsValid() || !isPageLoad)
}

// Heaviest names the heaviest group, or returns "" if there is no overload.
func (s Summary) Heaviest() string {
	switch {
	case s.network.IsValid():
		return fmt.Sprintf("most of the waiting requests come from %v", s.network)
	case s.share > 0.5:
		return fmt.Sprintf("most of the waiting requests are %v", s.kind)
	case s.share > 0:
		return fmt.Sprintf("the largest group of waiting requests is %v", s.kind)
	}
	return ""
}
