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

// routePast is where this agent has sent the requests of a route lately.
type routePast struct {
	chain           []string
	requests, empty flow
	dropped         []flow // by each step
	to              map[string]*flow
}

// flow is the rate of a counter.
type flow struct {
	odometer
	window
}

func (f *flow) note(total uint64, seconds float64) { f.add(f.moved(total) / seconds) }

func (h *History) noteRoutes(routes []Route, seconds float64) {
	kept := make(map[string]*routePast, len(routes))
	for _, r := range routes[:min(len(routes), maxRouteNames)] {
		p := h.routes[r.Name]
		if p == nil || !slices.Equal(p.chain, r.Chain) || len(p.dropped) != len(r.Dropped) {
			kept[r.Name] = newRoutePast(r, h.series.decided(r.Name))
			continue
		}
		kept[r.Name] = p
		wasIdle := p.requests.mean() == 0
		p.requests.note(r.Requests, seconds)
		p.empty.note(r.Empty, seconds)
		for i, n := range r.Dropped {
			p.dropped[i].note(n, seconds)
		}
		if wasIdle && p.requests.last() == 0 {
			continue
		}
		for name, n := range h.series.decided(r.Name) {
			if p.to[name] == nil {
				p.to[name] = newShareFlow(0)
			}
			p.to[name].note(n, seconds)
		}
	}
	h.routes = kept
}

// newShareFlow returns one whose window is full of zeros, so that it can be compared with those that began earlier.
func newShareFlow(total uint64) *flow {
	f := &flow{odometer: odometer(total)}
	f.n = len(f.figures)
	return f
}

func newRoutePast(r Route, decided map[string]uint64) *routePast {
	p := &routePast{chain: r.Chain, to: map[string]*flow{}}
	p.requests.odometer, p.empty.odometer = odometer(r.Requests), odometer(r.Empty)
	for _, n := range r.Dropped {
		p.dropped = append(p.dropped, flow{odometer: odometer(n)})
	}
	for name, n := range decided {
		p.to[name] = newShareFlow(n)
	}
	return p
}

// decided returns how many requests of a route each member has got since the start.
func (s *series) decided(route string) map[string]uint64 {
	out := map[string]uint64{}
	for _, r := range s.named(route) {
		known := r.members.known.Load()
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

// maxShares is of how many members a route tells their share.
const maxShares = 16

// fill says where the requests of the route went, whose chain starts from that many candidates. p may be nil.
func (p *routePast) fill(r *RouteView, candidates int) {
	if p == nil || p.requests.mean() == 0 || len(p.dropped) != len(r.Chain) {
		return
	}
	r.Rate = p.requests.mean()
	// What a step drops is counted at each attempt, and a request at its end: but who was handed one was left.
	left, least := float64(candidates), max(0, 1-p.empty.mean()/r.Rate)
	for i := range p.dropped {
		left -= p.dropped[i].mean() / r.Rate
		r.Left = append(r.Left, min(candidates, int(math.Round(max(left, least)))))
	}
	sum := 0.0
	for name, f := range p.to {
		if n := f.mean(); n > 0 {
			r.To, sum = append(r.To, Share{clean(name), n}), sum+n
		}
	}
	slices.SortFunc(r.To, func(a, b Share) int { return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.Name, b.Name)) })
	r.MoreTo = max(0, len(r.To)-maxShares)
	r.To = r.To[:len(r.To)-r.MoreTo]
	for i := range r.To {
		r.To[i].Share /= sum
	}
}
