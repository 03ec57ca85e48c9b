package proxy

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/hold"
	"backhand/proxy/internal/routing/filter/retry404"
	"backhand/proxy/internal/routing/waitqueue"
)

// initDispatchers sets up the state that dispatchers share. Waiting requests may occupy only half
// of the client connections, so that other farms stay reachable.
func (h *Proxy) initDispatchers() {
	d := &h.dispatchers
	d.ClientRepeats, d.AllRepeats = retry404.NewLimiters(h.rates)
	d.Queues = waitqueue.NewSet(&h.memory.Held, func() int {
		if room := h.connLimiter.limits.Load(); room != nil {
			return room.Most(h.InFlight()) / 2
		}
		return math.MaxInt
	})
}

// Held returns how many of the requests in flight are waiting for a member; see [route.Rules.Hold].
func (h *Proxy) Held() int { return h.dispatchers.Queues.Waiting() }

// StopHolding ends [route.Rules.Hold] for all current and future requests, as if its time had run out.
func (h *Proxy) StopHolding() { h.dispatchers.Queues.Close() }

// dispatchFindingDuration is how long a finding outlasts the last request that it describes.
const dispatchFindingDuration = time.Minute

// dispatchProblem is a way in which a dispatcher can fail to protect a request.
type dispatchProblem struct {
	kind         *finding.Kind
	text, remedy string
}

const sessionRemedy = "bring that member back, or set sticky = false in [[farm]] if all hosts share their sessions"

var (
	holdExpired = dispatchProblem{
		finding.Hold, "held requests expired before a member was usable",
		"start or undrain a member, or raise hold",
	}
	holdFull = dispatchProblem{
		finding.Hold, "requests were not held, because too many were waiting",
		"start or undrain a member, or raise the memory and file limits",
	}
	sessionGaveUp = dispatchProblem{
		finding.SessionWait, "requests failed while they waited for the member with their session", sessionRemedy,
	}
	sessionMoved = dispatchProblem{
		finding.SessionMoved, "sessions moved to another member, because theirs stayed away", sessionRemedy,
	}
	sessionEnded = dispatchProblem{
		finding.SessionMoved, "sessions ended, because they had to return to a member that they had left", sessionRemedy,
	}
	repeatsLimited = dispatchProblem{
		finding.Retry404, "requests that got 404 were not repeated, because of the rate limit",
		"finish the deployment, or block the client that requests missing files",
	}
)

// dispatchProblems counts the recent problems of each farm. The zero value is ready to use.
type dispatchProblems struct {
	mu     sync.Mutex
	recent []farmProblem
}

type farmProblem struct {
	*dispatchProblem
	farm        string
	requests    int
	since, last time.Time
}

// recordDispatch logs the results of a request's dispatchers, and starts or extends findings.
func (h *Proxy) recordDispatch(d *filter.Dispatch) {
	switch d.Hold {
	case hold.Released:
		h.logLimited(slog.LevelInfo, "released a held request", "farm", d.Farm, "route", d.Route, "held", d.Held)
	case hold.Expired:
		h.recordDispatchProblem(&holdExpired, d.Farm, d.Route)
	case hold.Full:
		h.recordDispatchProblem(&holdFull, d.Farm, d.Route)
	}
	if d.Retry404 == retry404.Limited {
		h.recordDispatchProblem(&repeatsLimited, d.Farm, d.Route)
	}
}

func (h *Proxy) recordDispatchProblem(p *dispatchProblem, farm, route string) {
	h.logLimited(slog.LevelWarn, p.text, "farm", farm, "route", route)
	s, now := &h.dispatchProblems, h.cfg.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropOld(now)
	i := slices.IndexFunc(s.recent, func(f farmProblem) bool { return f.dispatchProblem == p && f.farm == farm })
	if i < 0 {
		i, s.recent = len(s.recent), append(s.recent, farmProblem{dispatchProblem: p, farm: farm, since: now})
	}
	s.recent[i].requests++
	s.recent[i].last = now
}

func (s *dispatchProblems) dropOld(now time.Time) {
	s.recent = slices.DeleteFunc(s.recent, func(f farmProblem) bool { return now.Sub(f.last) >= dispatchFindingDuration })
}

// dispatchFindings reports the waiting requests and the recent problems.
func (h *Proxy) dispatchFindings(now time.Time) (out []finding.Finding) {
	backlogs := h.dispatchers.Queues.Backlogs(false)
	for _, farm := range slices.Sorted(maps.Keys(backlogs)) {
		problem := fmt.Sprintf("farm %q: requests are held until a member is usable (%d now)", farm, backlogs[farm].Requests)
		out = append(out, finding.New(finding.Hold, problem, "start or undrain a member", backlogs[farm].Since))
	}
	backlogs = h.dispatchers.Queues.Backlogs(true)
	for _, farm := range slices.Sorted(maps.Keys(backlogs)) {
		if b := backlogs[farm]; time.Since(b.Since) >= hang.PagePatience {
			problem := fmt.Sprintf("farm %q: requests wait for the member with their session (%d now)", farm, b.Requests)
			out = append(out, finding.New(finding.SessionWait, problem, sessionRemedy, b.Since).About(farm))
		}
	}
	s := &h.dispatchProblems
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropOld(now)
	for _, f := range s.recent {
		out = append(out, finding.New(f.kind, fmt.Sprintf("farm %q: %s (%d so far)", f.farm, f.text, f.requests), f.remedy, f.since).About(f.farm))
	}
	return out
}
