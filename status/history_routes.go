package status

import (
	"cmp"
	"math"
	"slices"
	"time"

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
	errors               counterRate
	latest               []sentRequests // oldest first; the last minShareRequests, or a few more
}

// sentRequests counts a route's requests to one member in one sample.
type sentRequests struct {
	at     time.Time
	member string
	n      float64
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
			current[r.Name].errors.counterReading = counterReading(h.requestMetrics.errorsOf(r.Name))
			continue
		}
		current[r.Name] = p
		wasIdle := p.requests.mean() == 0
		p.requests.record(r.Requests, seconds)
		p.emptyChain.record(r.Empty, seconds)
		p.errors.record(h.requestMetrics.errorsOf(r.Name), seconds)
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
			if rate := p.memberRates[name].last(); rate > 0 {
				p.latest = append(p.latest, sentRequests{h.lastSampleAt, name, rate * seconds})
			}
		}
		p.trimLatest()
	}
	h.routes = current
}

// trimLatest removes the samples that are not needed for minShareRequests.
func (p *routeHistory) trimLatest() {
	sum := 0.0
	for i, s := range slices.Backward(p.latest) {
		if sum >= minShareRequests && s.at.Before(p.latest[i+1].at) {
			p.latest = slices.Delete(p.latest, 0, i+1)
			return
		}
		sum += s.n
	}
}

// errorsOf returns the total number of the route's errors, as in node.Traffic.
func (s *requestMetrics) errorsOf(route string) (n uint64) {
	for _, r := range s.routesNamed(route) {
		n += r.clients.errors.Load()
	}
	return n
}

// newZeroFilledRate returns a rate with a full window of zeros, to be comparable with older ones.
func newZeroFilledRate(total uint64) *counterRate {
	f := &counterRate{counterReading: counterReading(total)}
	f.count = len(f.samples)
	return f
}

func newRouteHistory(r Route, byMember map[string]uint64) *routeHistory {
	p := &routeHistory{chain: r.Chain, memberRates: map[string]*counterRate{}}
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
	r.Rate, r.Errors = p.requests.mean(), p.errors.mean()
	r.Pinned = max(min(p.pinned.mean(), r.Rate-p.runs.mean()), 0) / r.Rate // a held request is pinned again and again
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

// RouteShares returns each member's share of a route's requests, their number, and the time that
// they cover. That is rateWindow or, on a quiet route, the time of the last minShareRequests, up to
// limit. h may be nil.
func (h *History) RouteShares(route string, limit time.Duration) (shares map[string]float64, requests int, over time.Duration) {
	if h == nil {
		return nil, 0, rateWindow
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	p, sum := cmp.Or(h.routes[route], new(routeHistory)), 0.0
	shares, over = map[string]float64{}, rateWindow
	for name, f := range p.memberRates {
		shares[human.Printable(name)] += f.mean() * rateWindow.Seconds()
		sum += f.mean() * rateWindow.Seconds()
	}
	if sum < minShareRequests {
		for _, s := range p.latest {
			if age := h.lastSampleAt.Sub(s.at); age >= rateWindow-sampleInterval/2 && age < limit {
				shares[human.Printable(s.member)] += s.n
				sum, over = sum+s.n, max(over, age+sampleInterval)
			}
		}
	}
	for name := range shares {
		shares[name] = FiniteOrZero(shares[name] / sum)
	}
	return shares, int(math.Round(sum)), over
}
