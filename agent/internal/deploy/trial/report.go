package trial

import (
	"time"

	"backhand/gossip/node"
)

// Query asks an agent for its Report about a trial. Other versions read the keys of the types in
// this file.
type Query struct {
	Round uint32 `json:"round"`
}

// Report holds the results of the requests that one agent has balanced.
type Report struct {
	Period time.Duration `json:"period"` // that the counts cover
	Pages  []Page        `json:"pages"`
}

// Page holds the results for one page. Reports are authenticated, but Label comes from a client.
type Page struct {
	Key   uint64     `json:"key"`
	Class node.Class `json:"class"`
	Label string     `json:"label"` // such as "GET /orders/*"

	// What the agent knew about the page when it began to count:
	Served     bool `json:"served,omitempty"`      // it has worked
	HasFailed  bool `json:"has_failed,omitempty"`  // it has failed recently
	WasFailing bool `json:"was_failing,omitempty"` // its last request has failed

	Before Counts `json:"before,omitzero"` // on all members, before the trial
	Others Counts `json:"others,omitzero"` // on the other members, during the trial
	Trial  Counts `json:"trial,omitzero"`  // on the new release
}

// Counts are numbers of requests.
type Counts struct {
	Succeeded int `json:"succeeded,omitempty"`
	Rejected  int `json:"rejected,omitempty"` // with a redirect or a 4xx
	Failed    int `json:"failed,omitempty"`   // with an error or a hang
	Slow      int `json:"slow,omitempty"`     // took far longer than usual; also counted when they end
}

func (c Counts) answered() int { return c.Succeeded + c.Rejected }
func (c Counts) total() int    { return c.answered() + c.Failed }

func (c Counts) plus(o Counts) Counts {
	return Counts{c.Succeeded + o.Succeeded, c.Rejected + o.Rejected, c.Failed + o.Failed, c.Slow + o.Slow}
}

func (c Counts) minus(o Counts) Counts {
	return c.plus(Counts{-o.Succeeded, -o.Rejected, -o.Failed, -o.Slow})
}

func countOf(r node.Result) Counts {
	switch r {
	case node.Completed:
		return Counts{Succeeded: 1}
	case node.Rejected:
		return Counts{Rejected: 1}
	case node.Failed:
		return Counts{Failed: 1}
	}
	return Counts{Slow: 1}
}

// reference returns the results without the new release.
func (p *Page) reference() Counts { return p.Before.plus(p.Others) }

func (p *Page) add(o *Page) {
	p.Served, p.HasFailed, p.WasFailing = p.Served || o.Served, p.HasFailed || o.HasFailed, p.WasFailing || o.WasFailing
	p.Before, p.Others, p.Trial = p.Before.plus(o.Before), p.Others.plus(o.Others), p.Trial.plus(o.Trial)
}

// Merge returns the sum of the reports.
func Merge(reports ...Report) (sum Report) {
	indexes := map[uint64]int{}
	for _, r := range reports {
		sum.Period = max(sum.Period, r.Period)
		for _, p := range r.Pages {
			if i, exists := indexes[p.Key]; exists {
				sum.Pages[i].add(&p)
			} else {
				indexes[p.Key], sum.Pages = len(sum.Pages), append(sum.Pages, p)
			}
		}
	}
	return sum
}
