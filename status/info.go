package status

import (
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// A Source returns the current balancing snapshot, which is never nil, and the agent's own
// information. It must be safe for concurrent use.
type Source func() (*node.Snapshot, Info)

// Info is the information about this agent that is not in the snapshot.
type Info struct {
	Cluster string
	Name    string     // this node's name
	ID      node.ID    // this node's ID
	State   node.State // the state that this agent announces; zero means up
	Version string
	Build   string // identifies the build, for example by revision and date
	Started time.Time

	ConfigPath string // "" if the configuration was not read from a file
	ConfigHash uint64
	Routes     []Route  // in display order
	Warnings   []string // valid but probably unintended settings, one sentence each

	// Note is shown at the top of the page. The demo uses it to say that its metrics are simulated.
	Note string
	// Unauthenticated is set if unauthenticated beats are accepted on a non-loopback network.
	Unauthenticated bool
	Keys            *Keys             // nil if the agent has no keys
	Findings        []finding.Finding // problems detected at run time

	Faults []FaultCount // malformed responses from members; see [Metrics.Faults]

	Requests  uint64 // completed since the agent started
	LogLost   uint64 // access log lines that could not be written
	SpansLost uint64 // trace spans that could not be exported
	Held      int    // requests that are waiting for a usable member
	Bans      int    // banned addresses and networks
	Beats     Beats

	Maintenance []Maintenance

	Copies *Copies // nil unless a route has keep_copies

	Listeners []Listener // names must be unique
	Mirrors   []Mirror   // URLs must be unique

	Certificates    []Certificate
	SharedAddresses []SharedAddress
	DNSAddresses    []DNSAddress // grouped by name

	Sites        []Site        // in the order of the configuration
	Releases     []Release     // of the last few minutes
	PageProblems []PageProblem // at most one for each farm

	// History is the result of [Metrics.History]. It may be nil.
	History *History

	// StoredEvents returns the events that had not ended before a time, in the order of their IDs.
	// If it is nil, a [Timeline] has only those of History.
	StoredEvents func(since time.Time) []Event

	// Viewer is the client's address. The handler sets it.
	Viewer string

	// Hide, if not nil, redacts the finished view.
	Hide func(View) View
	// HideText, if not nil, redacts a name before the history stores it.
	HideText func(string) string
}

// Route describes a configured route and its counters.
type Route struct {
	Name      string // host, path and files, as in [Observation.Route]
	Farm      string
	Chain     []string // the steps as configured, with auto expanded
	AutoAt    []int    // see candidacy.Chain.AutoAt
	Dropped   []uint64 // candidates dropped by each step; see candidacy.Chain.Dropped
	Runs      uint64   // of the chain; see candidacy.Chain.Runs. If 0, each request is one run
	Offered   uint64   // the sum of the candidates with which the runs began
	Pinned    uint64   // the decisions that a session has made; see candidacy.Chain.Pinned
	Sorts     bool     // a step sorts by load that all nodes share; see candidacy.Chain.Sorts
	WhenEmpty string   // action if the chain selects no member: self, any or 503
	Requests  uint64   // total since the agent started
	Empty     uint64   // requests for which the chain selected no member
	Split     *Split   // nil if the route has one farm; otherwise Farm has the largest share

	SessionCookies []string // see candidacy.Chain.SessionCookies
}

// Listener holds the statistics of a listening socket. Counters are totals since it was opened.
type Listener struct {
	Name      string  // the address as configured
	Open      int     // currently open connections
	Accepted  uint64  // includes rejected connections
	Refused   []Count // connections closed immediately, by reason
	Handshake uint64  // failed TLS handshakes
	HTTP2     []Count // streams and connections closed for client errors, by reason

	HTTP3Open   int    // the part of Open that uses HTTP/3
	HTTP3Faults uint64 // HTTP/3 streams and connections closed for client errors
}

// Beats counts heartbeats since the agent started.
type Beats struct {
	Sent     uint64  `json:"sent"`
	Received uint64  `json:"received"` // includes own and rejected beats
	Rejected []Count `json:"rejected"` // by reason
}

// Count is a named counter value.
type Count struct {
	Name string `json:"name"`
	N    uint64 `json:"n"`
}
