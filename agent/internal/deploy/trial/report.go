package trial

import (
	"cmp"
	"net/http"
	"slices"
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
	Key      uint64     `json:"key"`
	Class    node.Class `json:"class"`
	Label    string     `json:"label"` // such as "GET /orders/*"
	Farm     string     `json:"farm,omitempty"`
	Site     uint64     `json:"site,omitempty"`     // what its host name has added to Key
	Requests int        `json:"requests,omitempty"` // in the whole Period, to any release
	Has500   bool       `json:"has_500,omitempty"`  // unlike other failures, that is never a blocked robot
	History

	Before Counts `json:"before,omitzero"` // on all members, before the program ran
	Others Counts `json:"others,omitzero"` // on the other members, during the trial; Failed since Before
	Trial  Counts `json:"trial,omitzero"`  // on the new release
	Same   Counts `json:"same,omitzero"`   // on the other members that run it too; since 1.10
}

// History is what an agent knew about a page when it began to count.
type History struct {
	Served     bool `json:"served,omitempty"`      // it has had a response
	Succeeds   bool `json:"succeeds,omitempty"`    // its last responses were successes
	HasFailed  bool `json:"has_failed,omitempty"`  // it has failed recently
	WasFailing bool `json:"was_failing,omitempty"` // it was failing; as of the program if Before is set
}

// Counts are numbers of requests.
type Counts struct {
	Succeeded int `json:"succeeded,omitempty"`
	Rejected  int `json:"rejected,omitempty"` // with a redirect or a 4xx
	Failed    int `json:"failed,omitempty"`   // with an error or a hang
	Slow      int `json:"slow,omitempty"`     // took far longer than usual; also counted when they end

	Refused   int `json:"refused,omitempty"`    // of Rejected: with a 4xx that does not ask for a login
	LoggedOut int `json:"logged_out,omitempty"` // of Rejected: a sticky session got 401 or 403
	Pinned    int `json:"pinned,omitempty"`     // of all: with a sticky session; not in Page.Trial

	Unauthorized int `json:"unauthorized,omitempty"` // of Rejected: with 401, without a sticky session; since 1.10
	Limited      int `json:"limited,omitempty"`      // of Refused: with 429
}

func (c Counts) answered() int { return c.Succeeded + c.Rejected }
func (c Counts) total() int    { return c.answered() + c.Failed }

func (c Counts) mostlySucceed() bool   { return 2*c.Succeeded > c.total() }
func (c Counts) successShare() float64 { return float64(c.Succeeded) / float64(c.total()) }

func (c Counts) plus(o Counts) Counts {
	return Counts{
		c.Succeeded + o.Succeeded, c.Rejected + o.Rejected, c.Failed + o.Failed, c.Slow + o.Slow,
		c.Refused + o.Refused, c.LoggedOut + o.LoggedOut, c.Pinned + o.Pinned, c.Unauthorized + o.Unauthorized,
		c.Limited + o.Limited,
	}
}

// since returns what c has gained over earlier counts. A restart of an agent can make them larger.
func (c Counts) since(o Counts) Counts {
	return Counts{
		max(c.Succeeded-o.Succeeded, 0), max(c.Rejected-o.Rejected, 0), max(c.Failed-o.Failed, 0),
		max(c.Slow-o.Slow, 0), max(c.Refused-o.Refused, 0), max(c.LoggedOut-o.LoggedOut, 0),
		max(c.Pinned-o.Pinned, 0), max(c.Unauthorized-o.Unauthorized, 0), max(c.Limited-o.Limited, 0),
	}
}

func countOf(s *node.Sample) Counts {
	switch s.Result {
	case node.Completed:
		return Counts{Succeeded: 1}
	case node.Rejected:
		c := Counts{Rejected: 1}
		switch asksForLogin := s.Status == http.StatusUnauthorized || s.Status == http.StatusForbidden; {
		case asksForLogin && s.Pinned:
			c.LoggedOut = 1
		case s.Status == http.StatusUnauthorized:
			c.Unauthorized = 1
		case s.Status == http.StatusTooManyRequests:
			c.Refused, c.Limited = 1, 1
		case !asksForLogin && s.Status >= http.StatusBadRequest:
			c.Refused = 1
		}
		return c
	case node.Failed:
		return Counts{Failed: 1}
	}
	return Counts{Slow: 1}
}

// withoutRateLimits returns the pages without their 429s, which a crawler gets from any release. They
// stay if the other hosts serve requests meanwhile, and limit none.
func (r Report) withoutRateLimits() []Page {
	var others Counts
	for _, p := range r.Pages {
		others = others.plus(p.Others)
	}
	if others.Succeeded > 0 && others.Limited == 0 {
		return r.Pages
	}
	pages := slices.Clone(r.Pages)
	for i := range pages {
		p := &pages[i]
		for _, c := range []*Counts{&p.Before, &p.Others, &p.Trial, &p.Same} {
			*c = c.since(Counts{Rejected: c.Limited, Refused: c.Limited, Limited: c.Limited})
		}
	}
	return pages
}

// reference returns the results without the new release.
func (p *Page) reference() Counts { return p.Before.plus(p.Others) }

func (p *Page) demand() int { return max(p.Requests, p.reference().total()+p.Trial.total()) }

func (p *Page) add(o *Page) {
	p.Farm = cmp.Or(p.Farm, o.Farm)
	p.History = History{
		Served: p.Served || o.Served, Succeeds: p.Succeeds || o.Succeeds,
		HasFailed: p.HasFailed || o.HasFailed, WasFailing: p.WasFailing || o.WasFailing,
	}
	p.Requests += o.Requests
	p.Has500 = p.Has500 || o.Has500
	p.Before = p.Before.plus(o.Before)
	p.Others = p.Others.plus(o.Others)
	p.Trial = p.Trial.plus(o.Trial)
	p.Same = p.Same.plus(o.Same)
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
