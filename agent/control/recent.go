package control

import (
	"context"
	"net/http"
	"time"

	"backhand/status"
)

// The argument and result types of [Client.Errors], [Client.Top] and [Client.Open].

// Errors returns the recent failed requests of all agents that can be reached.
func (c *Client) Errors(ctx context.Context, q FailureQuery) (r FailureReport, err error) {
	err = c.Call(ctx, http.MethodPost, "/errors", q, &r)
	return r, err
}

// Top returns the costliest kinds of pages, and the leading paths and clients of all fronts that can
// be reached.
func (c *Client) Top(ctx context.Context, q TopQuery) (r TopReport, err error) {
	err = c.Call(ctx, http.MethodPost, "/top", q, &r)
	return r, err
}

// Open returns the open requests of all fronts that can be reached.
func (c *Client) Open(ctx context.Context, q OpenQuery) (r OpenReport, err error) {
	err = c.Call(ctx, http.MethodPost, "/open", q, &r)
	return r, err
}

// FailureQuery selects failures. Zero fields match all.
type FailureQuery struct {
	ID     string  `json:"id,omitempty"` // or at least its first 8 characters
	Farm   string  `json:"farm,omitempty"`
	Member string  `json:"member,omitempty"`
	Status int     `json:"status,omitempty"`
	URL    string  `json:"url,omitempty"` // the beginning of a URL or path
	Since  float64 `json:"since_seconds,omitempty"`
	// All includes 4xx responses from members, and clients that disconnected. ID, Status and URL
	// imply it.
	All   bool `json:"all,omitempty"`
	Limit int  `json:"limit,omitempty"` // at most 500; default 40
}

// FailureReport lists the failed requests of a cluster.
type FailureReport struct {
	Failures []Failure     `json:"errors"`  // oldest first
	Omitted  int           `json:"omitted"` // matches beyond the limit
	Hosts    []QueriedHost `json:"hosts"`
}

// Failure is a failed request.
type Failure struct {
	Time     time.Time `json:"time,omitzero"` // of its start, by the clock of the agent that asked
	Age      float64   `json:"age_seconds"`
	ID       string    `json:"id"`
	Node     string    `json:"node"`          // the agent that recorded it
	Hop      bool      `json:"hop,omitempty"` // that agent got it from a front
	Class    string    `json:"class"`         // "server", "rejected", "application", "abandoned" or "canceled"
	Client   string    `json:"client"`
	Method   string    `json:"method"`
	Host     string    `json:"host"`
	Path     string    `json:"path"`
	Route    string    `json:"route"`
	Farm     string    `json:"farm"`
	Member   string    `json:"member"`
	Status   int       `json:"status"`
	Reason   string    `json:"reason"` // "" if the member sent the status
	Error    string    `json:"error,omitempty"`
	Attempts int       `json:"attempts"`
	Took     float64   `json:"took_seconds"`
	// GotCopy says that the client got a copy of the page instead of Status.
	GotCopy bool `json:"got_copy,omitempty"`
	// Hops are the records of the same request on the members' agents.
	Hops []Failure `json:"hops,omitempty"`
}

// TopQuery asks for the statistics of paths and clients.
type TopQuery struct {
	// Minutes is the number of complete minutes that precede the current one. Default 5. For more than
	// that, a report has only the kinds of pages.
	Minutes int `json:"minutes,omitempty"`
	Limit   int `json:"limit,omitempty"` // rows per list; default 10
	// ByUserAgent groups the clients by their User-Agent instead of their address.
	ByUserAgent bool `json:"by_user_agent,omitempty"`
	// With a Site or an end, a report has only the kinds of pages. Minutes then count back from Until.
	Site  string    `json:"site,omitempty"`
	Until time.Time `json:"until,omitzero"`
}

// TopReport has the leading paths and clients of all fronts.
type TopReport struct {
	Seconds float64 `json:"seconds"` // the longest period that a front covers
	// Estimated is true if requests were sampled, or if there were too many paths or clients to
	// count all.
	Estimated bool          `json:"estimated"`
	Total     TopRow        `json:"total"`
	Busiest   []TopRow      `json:"busiest"`
	Slowest   []TopRow      `json:"slowest"` // by mean latency
	Failing   []TopRow      `json:"failing"`
	Clients   []TopRow      `json:"clients"`
	Hosts     []QueriedHost `json:"hosts"`

	Costs      status.Costs `json:"costs"`
	CostsSince time.Time    `json:"costs_since"`
}

// TopRow has the statistics of a path or client. Latency is the time to the response headers.
type TopRow struct {
	Name         string  `json:"name"` // host and path, address or user agent
	Requests     uint64  `json:"requests"`
	Rate         float64 `json:"requests_per_second"`
	Errors       uint64  `json:"errors"`        // 5xx, and responses that were cut off
	ClientErrors uint64  `json:"client_errors"` // 4xx
	Timed        uint64  `json:"timed"`         // the requests with a latency; streams have none
	Mean         float64 `json:"mean_seconds"`
	Max          float64 `json:"max_seconds"`
	// Abandoned counts the requests whose clients left during a hang. They are not Errors.
	Abandoned uint64 `json:"abandoned,omitempty"`
}

// OpenQuery asks for the open requests.
type OpenQuery struct {
	Limit int `json:"limit"` // at most 500
}

// OpenReport lists the requests that have had to wait, apart from WebSockets and event streams.
type OpenReport struct {
	Requests []OpenRequest `json:"requests"` // the oldest first
	Total    int           `json:"total"`    // includes those beyond the limit
	Hosts    []QueriedHost `json:"hosts"`
}

// OpenRequest is a request that has not ended.
type OpenRequest struct {
	Age       float64 `json:"age_seconds"`
	Method    string  `json:"method"`
	URL       string  `json:"url"`       // the host, the path and the name of the first parameter
	WaitsFor  string  `json:"waits_for"` // "queue", "member" or "client"
	Member    string  `json:"member,omitempty"`
	Front     string  `json:"front"`
	Client    string  `json:"client"`
	UserAgent string  `json:"user_agent"`
}

// QueriedHost is an agent that was asked.
type QueriedHost struct {
	Name string `json:"name"`
	// Problem says why the host did not answer. It is "" if it did.
	Problem string `json:"problem,omitempty"`
	// Complete has, for each class of failures, the number of seconds back to which the host's list
	// has no gaps. Only 'backhand errors' sets it.
	Complete map[string]float64 `json:"complete_seconds,omitempty"`
	// Dropped has the classes whose lists were too short for the query's period.
	Dropped []string `json:"dropped,omitempty"`
	// Partial is the number of seconds that a front has counted, if that is less than the
	// report's period, as after a restart. Only 'backhand top' sets it.
	Partial float64 `json:"partial_seconds,omitempty"`
}
