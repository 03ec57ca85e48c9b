package status

import (
	"cmp"
	"math"
	"slices"

	dto "github.com/prometheus/client_model/go"
)

// Share is a member, and which part of a route's requests it got.
type Share struct {
	Name  string  `json:"name"`
	Share float64 `json:"share"`
}

// routeHistory is where this agent has sent the requests of a route lately.
type routeHistory struct {
	chain                []string
	requests, emptyChain counterRate
	dropped              []counterRate // by each step
	memberRates          map[string]*counterRate
}

// counterRate is the rate of a counter.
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

// newZeroFilledRate returns one whose window is full of zeros, so that it can be compared with those that began earlier.
func newZeroFilledRate(total uint64) *counterRate {
	f := &counterRate{counterReading: counterReading(total)}
	f.count = len(f.samples)
	return f
}

func newRouteHistory(r Route, byMember map[string]uint64) *routeHistory {
	p := &routeHistory{chain: r.Chain, memberRates: map[string]*counterRate{}}
	p.requests.counterReading, p.emptyChain.counterReading = counterReading(r.Requests), counterReading(r.Empty)
	for _, n := range r.Dropped {
		p.dropped = append(p.dropped, counterRate{counterReading: counterReading(n)})
	}
	for name, n := range byMember {
		p.memberRates[name] = newZeroFilledRate(n)
	}
	return p
}

// requestsByMember returns how many requests of a route each member has got since the start.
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

// maxMemberShares is of how many members a route tells their share.
const maxMemberShares = 16

// fillRouteView says where the requests of the route went, whose chain starts from that many candidates. p may be nil.
func (p *routeHistory) fillRouteView(r *RouteView, candidates int) {
	if p == nil || p.requests.mean() == 0 || len(p.dropped) != len(r.Chain) {
		return
	}
	r.Rate = p.requests.mean()
	// What a step drops is counted at each attempt, and a request at its end: but who was handed one was left.
	left, minLeft := float64(candidates), max(0, 1-p.emptyChain.mean()/r.Rate)
	for i := range p.dropped {
		left -= p.dropped[i].mean() / r.Rate
		r.Left = append(r.Left, min(candidates, int(math.Round(max(left, minLeft)))))
	}
	sum := 0.0
	for name, f := range p.memberRates {
		if n := f.mean(); n > 0 {
			r.To, sum = append(r.To, Share{sanitize(name), n}), sum+n
		}
	}
	slices.SortFunc(r.To, func(a, b Share) int { return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.Name, b.Name)) })
	r.MoreTo = max(0, len(r.To)-maxMemberShares)
	r.To = r.To[:len(r.To)-r.MoreTo]
	for i := range r.To {
		r.To[i].Share /= sum
	}
}
