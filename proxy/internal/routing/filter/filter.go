// Package filter is the interface between the proxy and its route rules.
//
// A filter is the compiled form of one setting of one route. It is immutable, serves concurrent
// requests, and sees each only as a [Request]. It implements the phases that it needs, which run in
// this order: [Admitter], [Dispatcher], [RequestEditor], [InterimEditor], [PageFinder] and
// [ResponseEditor]. The subpackages hold the filters, and the router's table ruleKinds orders them
// within a phase.
//
// # Larger rules
//
// An access rule also implements [Guard], and is listed in accessKeys in agent/config/access.go. It
// is then inherited, guards rewritten paths and enters the access digest. proxy/pipeline_test.go
// has a complete one. For the rest, follow forward_auth:
//
//   - A table of settings goes into everyTable in agent/config/reference_test.go, and needs a
//     heading in the reference.
//   - A farm is resolved with farmForTarget, passed to the filter with newFarm, and added to
//     balancedRoutes in agent/routes.go, so that the agent tracks its members.
//   - A rule that sets headers that members trust implements [Reserver].
//   - Memory per request or client comes from a share in Memory, which limits.md lists.
//   - Large data that only Admit needs stays in [Site], because long requests retain their filters
//     across reloads.
//   - A rule with its own label in logs and metrics adds a reason to package failure and to
//     reasons.md.
//   - An access rule that convert writes goes into its dropLine and restrictsAccess, so that an
//     invalid value closes the route.
package filter

import (
	"backhand/gossip/text/human"
	"backhand/proxy/errorpage"
	"backhand/proxy/h1"
)

// Filter is a compiled setting.
type Filter interface {
	// Explain adds the filter's lines, if any, to the output of "backhand explain".
	Explain(e *Explanation)
}

// Admitter is a filter that decides on a request once, before its body is read.
type Admitter interface {
	// Admit returns nil, or a *failure.Error with which the agent responds itself. It may set the
	// results in r, and it may block. If r.IsExplain is set, it must have no effect outside r.
	Admit(r *Request) error
}

// Guard is the filter of an access rule.
type Guard interface {
	Admitter
	// Identity is equal for two guards of one kind only if they admit the same requests.
	Identity() string
	// Outline describes the rule for the access digest, which agents compare. It must be stable
	// across versions, and omit secrets and details that may differ between hosts.
	Outline() string
}

// RequestEditor is a filter that changes the headers that a member receives.
type RequestEditor interface {
	// EditRequest edits the header lines in b[from:], from which hop-by-hop headers have already
	// been removed. It runs once per attempt, concurrently in a hedge, so it must not change r.
	EditRequest(r *Request, member string, b []byte, from int) []byte
}

// InterimEditor is a filter that changes the headers of a member's 1xx responses, other than 101.
type InterimEditor interface {
	// EditInterim may run while a hedge edits its request, so it must not change r.
	EditInterim(r *Request, member string, head *h1.Response)
}

// PageFinder is a filter that replaces the body of an error response.
type PageFinder interface {
	// FindPage returns the page, or nil. byAgent is set if an agent generated the response.
	FindPage(r *Request, status int, byAgent bool) *errorpage.Page
}

// ResponseEditor is a filter that changes the headers of a response, or wraps its body.
type ResponseEditor interface {
	EditResponse(r *Request, res *Response)
}

// Overrider is a filter that sets or removes headers. Trailers with their names are dropped.
type Overrider interface {
	Overrides(name []byte, inResponse bool) bool
}

// Rule is a filter with its place in the configuration.
type Rule struct {
	Filter
	Setting string // the name in the configuration file
	From    string // "route" and its label, "listen", "status" or "proxy"
	Access  bool   // it is an access rule
	Traits  Traits
}

// Traits are the properties of a kind of rule that the router reasons about, as a bit set.
type Traits uint8

// The traits of a rule.
const (
	FixedResponse  Traits = 1 << iota // it answers every request itself
	CountsRequests                    // passing an equal rule is no substitute for it
	KnownClients                      // it refuses every unknown client
	AllowList                         // it admits the networks in its route's Allow
	NeedsHTTPS                        // it refuses or redirects requests with the scheme http
	NeedsTLS                          // it refuses requests unless TLS ends at this agent
)

// Has reports whether the rule, which may be nil, has the trait.
func (r *Rule) Has(t Traits) bool { return r != nil && r.Traits&t != 0 }

// Response is a response whose headers are about to be sent.
type Response struct {
	Head   *h1.Response
	Source Source
	Member string // the name of the last member tried, or ""
	Via    []byte // the value that the agent adds to Via; nil: none
	Body   Body   // receives the body, except in a tunnel; a filter may wrap it
}

// Source says where a response comes from.
type Source uint8

// The sources of a response.
const (
	FromMember Source = iota
	FromTunnel        // a member's 101
	FromPage          // a member's status and headers, with an error page as the body
	FromAgent         // this agent's own response, with or without an error page
)

// Body receives a response body. Finish is not called for an incomplete one.
type Body interface {
	Write(p []byte) error // does not retain p
	Flush() error
	Finish(trailers []h1.Field) error
}

// Encoder is a Body that holds resources, and whose output grows with each Flush. The proxy
// therefore delays flushes briefly. It must be the outermost Body.
type Encoder interface {
	Body
	Memory() int // estimates the bytes that it holds for a slow client
	Release()    // is called when the response has ended, complete or not
}

// Explanation collects the descriptions of a hypothetical request's rules.
type Explanation struct {
	Request   *Request
	Rule      *Rule // the rule being described
	Forwarded bool  // the request is admitted, and its limits and headers are of interest
	ToMember  bool  // the request's route does not respond itself
	Lines     []Line
}

// Line describes a rule.
type Line struct{ Key, Value, From string }

// Add adds a line for the current rule.
func (e *Explanation) Add(value string) {
	e.Lines = append(e.Lines, Line{e.Rule.Setting, value, e.Rule.From})
}

// SizeText formats a size limit.
func SizeText(n int64) string {
	if n <= 0 {
		return "no limit"
	}
	return human.FormatSize(n)
}
