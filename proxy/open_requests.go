package proxy

import (
	"container/list"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

// OpenRequest describes a client's request that has not ended. Its strings are untrusted.
type OpenRequest struct {
	Start                           time.Time
	Client                          netip.Addr
	Method, Host, Target, UserAgent string
	Member                          *node.Member // of the current attempt; may be nil
	WaitsFor                        Party
}

// Party is what a request is waiting for.
type Party string

// The parties.
const (
	PartyQueue  Party = "queue" // of this agent, or for a usable member
	PartyMember Party = "member"
	PartyClient Party = "client"
)

// openRequests lists the requests that have had to wait. Most never do, and so pay nothing for it.
type openRequests struct {
	mu   sync.Mutex
	list list.List // of *OpenRequest, whose strings are valid until they are removed
}

// markOpen lists the request, or updates its entry. It omits only what no drain waits for, which
// is WebSockets and idle event streams. The front lists a hop.
//
//go:noinline
func (x *exchange) markOpen(waitsFor Party) {
	if x.hop != nil || x.isHedgeCopy || x.copier != nil || !x.countedInFlight || x.finished {
		return
	}
	if x.status == http.StatusSwitchingProtocols || x.at.isIdleEventStream {
		x.unmarkOpen()
		return
	}
	all, o := &x.h.open, &x.outcome
	all.mu.Lock()
	defer all.mu.Unlock()
	x.open = OpenRequest{o.Start, o.Client, o.Method, o.Host, o.Target, o.UserAgent, o.Member, waitsFor}
	if x.openElement == nil {
		x.openElement = all.list.PushBack(&x.open)
	}
}

func (x *exchange) unmarkOpen() {
	if x.openElement == nil {
		return
	}
	x.h.open.mu.Lock()
	defer x.h.open.mu.Unlock()
	x.h.open.list.Remove(x.openElement)
	x.openElement, x.open = nil, OpenRequest{}
}

// OpenRequests returns at most limit requests of clients that have waited longest, and the number of
// all. A request is listed after at most a second.
func (h *Proxy) OpenRequests(limit int) (oldest []OpenRequest, total int) {
	h.open.mu.Lock()
	defer h.open.mu.Unlock()
	for e := h.open.list.Front(); e != nil && len(oldest) < limit; e = e.Next() {
		r := *e.Value.(*OpenRequest)
		for _, text := range []*string{&r.Method, &r.Host, &r.Target, &r.UserAgent} {
			*text = strings.Clone(*text)
		}
		oldest = append(oldest, r)
	}
	return oldest, h.open.list.Len()
}
