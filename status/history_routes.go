package status

import (
	"cmp"
	"math"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"backhand/gossip/text/human"
)

// Share is the fraction of a route's requests that went to one member.
type Share struct {
	Name  string  `json:"name"`
	Share float64 `json:"share"`
}

// routeHistory tracks where this agent has sent a route's requests since its chain last changed.
type routeHistory struct {
	chain                []string
	requests, emptyChain counterRate
	runs, offered        counterRate   // see Route.Runs
	pinned               counterRate   // see Route.Pinned
	dropped              []counterRate // candidates dropped, per chain step
	memberRates          map[string]*counterRate
	initialCounts        map[string]uint64 // requests by member before this chain
}

// counterRate tracks a counter's rate over a sliding window.
type counterRate struct {
	counterReading
	slidingWindow
}

func (f *counterRate) record(total uint64, seconds float64) { f.add(f.advanceTo(total) / seconds) }

func (h *History) recordRoutes(routes []Route, seconds float64) {
	current := make(map[string]*routeHistory, len(routes))
	for _, r := range routes[:min(len(routes), maxRouteNames)] {
		p := h.routes[r.Name]
		if p == nil || !slices.Equal(p.chain, r.Chain) || len(p.dropped) != len(r.Dropped) {
			current[r.Name] = newRouteHistory(r, h.requestMetrics.requestsByMember(r.Name))
			continue
		}
		current[r.Name] = p
		wasIdle := p.requests.mean() == 0
		p.requests.record(r.Requests, seconds)
		p.emptyChain.record(r.Empty, seconds)
		p.runs.record(r.Runs, seconds)
		p.offered.record(r.Offered, seconds)
		p.pinned.record(r.Pinned, seconds)
		for i, n := range r.Dropped {
			p.dropped[i].record(n, seconds)
		}
		if wasIdle && p.requests.last() == 0 {
			continue
		}
		for name, n := range h.requestMetrics.requestsByMember(r.Name) {
			if p.memberRates[name] == nil {
				p.memberRates[name] = newZeroFilledRate(0)
			}
			p.memberRates[name].record(n, seconds)
		}
	}
	h.routes = current
}

// newZeroFilledRate returns a rate with a full window of zeros, to be comparable with older ones.
func newZeroFilledRate(total uint64) *counterRate {
	f := &counterRate{counterReading: counterReading(total)}
	f.count = len(f.samples)
	return f
}

func newRouteHistory(r Route, byMember map[string]uint64) *routeHistory {
	p := &routeHistory{chain: r.Chain, memberRates: map[string]*counterRate{}, initialCounts: byMember}
	p.runs.counterReading, p.offered.counterReading = counterReading(r.Runs), counterReading(r.Offered)
	p.requests.counterReading, p.emptyChain.counterReading = counterReading(r.Requests), counterReading(r.Empty)
	p.pinned.counterReading = counterReading(r.Pinned)
	for _, n := range r.Dropped {
		p.dropped = append(p.dropped, counterRate{counterReading: counterReading(n)})
	}
	for name, n := range byMember {
		p.memberRates[name] = newZeroFilledRate(n)
	}
	return p
}

// requestsByMember returns the total number of the route's requests sent to each member.
func (s *requestMetrics) requestsByMember(route string) map[string]uint64 {
	out := map[string]uint64{}
	for _, r := range s.routesNamed(route) {
		known := r.members.byLabel.Load()
		if known == nil {
			continue
		}
		var m dto.Metric
		for name, c := range *known {
			if c.Write(&m) == nil {
				out[name] = uint64(m.GetCounter().GetValue())
			}
		}
	}
	return out
}

const maxMemberShares = 16

// fillRouteView sets r's recent traffic. p may be nil.
func (p *routeHistory) fillRouteView(r *RouteView) {
	if p == nil || p.requests.mean() == 0 || len(p.dropped) != len(r.Chain) {
		return
	}
	r.Rate = p.requests.mean()
	r.Pinned = min(p.pinned.mean()/r.Rate, 1)
	runs, left := r.Rate, float64(r.Candidates)
	if p.runs.mean() > 0 {
		runs, left = p.runs.mean(), p.offered.mean()/p.runs.mean()
	}
	// A member that addSelf adds is not counted, but a request that got a member had one
	// left. The upper bound applies when the farm has just lost members.
	minLeft := max(0, 1-p.emptyChain.mean()/r.Rate)
	for i := range p.dropped {
		left -= p.dropped[i].mean() / runs
		r.Left = append(r.Left, min(r.Candidates, int(math.Round(max(left, minLeft)))))
	}
	sum := 0.0
	for name, f := range p.memberRates {
		if n := f.mean(); n > 0 {
			r.To, sum = append(r.To, Share{human.Printable(name), n}), sum+n
		}
	}
	slices.SortFunc(r.To, func(a, b Share) int { return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.Name, b.Name)) })
	r.MoreTo = max(0, len(r.To)-maxMemberShares)
	r.To = r.To[:len(r.To)-r.MoreTo]
	for i := range r.To {
		r.To[i].Share /= sum
	}
}

// RouteShares returns each member's share of a route's requests, and their number. These are the
// recent requests or, on a quiet route, all since its chain last changed. h may be nil.
func (h *History) RouteShares(route string) (shares map[string]float64, requests uint64, isRecent bool) {
	if h == nil {
		return nil, 0, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	p := cmp.Or(h.routes[route], new(routeHistory))
	shares, isRecent = map[string]float64{}, p.requests.mean()*rateWindow.Seconds() >= minShareRequests
	sum := 0.0
	for name, f := range p.memberRates {
		n := max(0, float64(f.counterReading)-float64(p.initialCounts[name]))
		if isRecent {
			n = f.mean() * rateWindow.Seconds()
		}
		shares[human.Printable(name)] += n
		sum += n
	}
	for name := range shares {
		shares[name] = FiniteOrZero(shares[name] / sum)
	}
	return shares, uint64(math.Round(sum)), isRecent
}
