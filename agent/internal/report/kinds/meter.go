package kinds

import (
	"cmp"
	"maps"
	"math/bits"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/health/pages"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status/history"
)

const (
	// Requests are divided into strata by their time. Between two notes, the first exactRequests of
	// each are all counted. After that, one in n is counted n times, so rare slow ones are never missed.
	exactRequests = 64
	numStrata     = 8

	// A kind is common once so many clients have had a success.
	commonClients = 5
	// maxKinds limits the kinds of one agent. Further ones count as others, until one has been idle
	// for idleTime.
	maxKinds, idleTime = 256, time.Hour
	maxUnsent          = 4 * maxKinds
)

// The names of the requests that have no kind of their own.
const (
	filesName    = "(static files)"
	notFoundName = "(not found)"
)

// entry is a line of a note.
type entry struct {
	source
	Times
	isCommon bool
}

// source identifies the requests of one kind at one member.
type source struct {
	history.Kind
	member string // "" for the sender's own origin
}

// meter sums up the requests of this agent. It is safe for concurrent use.
type meter struct {
	intervals [numStrata]atomic.Uint32 // n, less one
	sites     listedSites

	mu        sync.Mutex
	byStratum [numStrata]uint32
	namer     namer
	kinds     map[history.Kind]*audience
	unsent    map[source]entry
	recorders []*Recorder
}

// audience is what is known about the clients of a kind.
type audience struct {
	clients []uint64 // at most commonClients
	usedAt  time.Time
}

func (a *audience) isCommon() bool { return len(a.clients) == commonClients }

// add counts a request, unless sampling skips it.
func (m *meter) add(o *proxy.Outcome) {
	stratum := min(bits.Len64(uint64(o.Cost)>>20)/2, numStrata-1) // below 2 ms, 8 ms, 32 ms and so on
	n := uint64(m.intervals[stratum].Load()) + 1
	if (node.Mix(uint64(o.Start.UnixNano())+uint64(o.Cost))>>32)*n>>32 == 0 {
		m.addSample(o, stratum, uint32(n))
	}
}

func (m *meter) addSample(o *proxy.Outcome, stratum int, weight uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.byStratum[stratum] += weight
	m.intervals[stratum].Store(m.byStratum[stratum] / exactRequests)

	e := entry{Times: NewTimes(float64(weight), o.Cost)}
	e.Kind, e.isCommon = m.findKind(o)
	if !o.Self {
		e.member = o.Member.Name
	}
	for _, r := range m.recorders {
		r.addOwn(e, o)
	}
	if _, exists := m.unsent[e.source]; !exists && len(m.unsent) >= maxUnsent {
		e.source = source{Farm: e.Farm}
	}
	e.Add(m.unsent[e.source].Times)
	m.unsent[e.source] = e
}

// findKind returns the kind of a request, and whether that is common. Only a success creates one.
// m.mu must be held.
func (m *meter) findKind(o *proxy.Outcome) (_ history.Kind, isCommon bool) {
	other := history.Kind{Farm: strings.Clone(o.Farm)}
	switch {
	case o.Status == http.StatusNotFound, o.Status == http.StatusGone:
		other.Name = notFoundName
		return other, true
	case o.IsFile:
		other.Name = filesName
		return other, true
	}
	site := m.sites.find(siteOf(o.Host))
	r := request{farm: o.Farm, method: o.Method, site: site, target: o.Target, logTime: logOf(o.Cost), isSuccess: pages.IsSuccess(o)}
	kind := m.namer.name(&r)
	if r.hasNoKind {
		return other, true
	}
	if m.kinds[kind] == nil && r.isSuccess && m.makeRoom(o.Start) {
		m.kinds[kind] = new(audience)
	}
	a := m.kinds[kind]
	if a == nil {
		return other, true
	}
	a.usedAt = o.Start
	if client := node.ClientKey(o.Client); r.isSuccess && !a.isCommon() && !slices.Contains(a.clients, client) {
		a.clients = append(a.clients, client)
	}
	return kind, a.isCommon()
}

// makeRoom reports whether there is room for another kind. m.mu must be held.
func (m *meter) makeRoom(now time.Time) bool {
	if len(m.kinds) == maxKinds {
		maps.DeleteFunc(m.kinds, func(_ history.Kind, a *audience) bool {
			return len(a.clients) == 1 || now.Sub(a.usedAt) > idleTime
		})
	}
	return len(m.kinds) < maxKinds
}

// take removes and returns the sums that fit into size bytes, the costliest first. The others go on
// growing until it is their turn.
func (m *meter) take(size int) (taken []entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range slices.SortedFunc(maps.Values(m.unsent), func(a, b entry) int { return cmp.Compare(b.Seconds, a.Seconds) }) {
		size -= e.size()
		if size < 0 {
			break
		}
		taken = append(taken, e)
		delete(m.unsent, e.source)
	}
	return taken
}

// restartSampling lets each stratum be counted exactly again.
func (m *meter) restartSampling() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range numStrata {
		m.byStratum[i] = 0
		m.intervals[i].Store(0)
	}
}
