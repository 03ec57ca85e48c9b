package athena

import (
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// Engine is the backend of the API. It gives access to farms, physicals and the agent, regardless
// of the listener that a request arrived on. It must be safe for concurrent use.
type Engine interface {
	// Balance chooses members with the farm's query chain and counts each as an assignment. It
	// returns an *UnknownError for an unknown farm, and a Choice without members if none is
	// eligible. Any other error is internal. The caller does not modify the Choice's slices.
	Balance(Question) (Choice, error)
	// Done atomically reports that one or more assignments have finished. Clients need not report
	// this. The handler also calls it to undo a query that failed partway. It returns an
	// *UnknownError for an unknown farm or member, and must not modify the slice.
	Done([]Ended) error
	// Farms and Physes list all entities in configuration order, then by name. The caller may
	// retain the results.
	Farms(now time.Time) []Farm
	Physes(now time.Time) []Phys
	// Self returns the agent's own status.
	Self(now time.Time) Self
	// Update atomically applies 1 to 1,000 updates. by identifies the sender: an address
	// ("192.0.2.1 for 10.0.0.7" through a proxy), a token name and address ("deploy at 10.0.0.7"),
	// or a local user. It returns an *UnknownError for an unknown name and a *RefusedError for a
	// change that the API may not make. Other errors are sent to the client with status 400. The
	// updates may share pointers and slices, which must not be modified.
	Update(by string, updates []node.Update) error
}

// Question is a balance query for one farm.
type Question struct {
	Farm    string
	Members int        // number of distinct members wanted, 1 to 64
	Client  netip.Addr // the caller, unless the query names another client; always valid
	Explain bool       // explain the choice; such a query is not an assignment
}

// Choice is the result of a balance query.
type Choice struct {
	Members []Chosen // best first; empty if no member is eligible
	Forward string   // absolute fallback URL if no member is eligible; may be empty
	Why     string   // the reason that no member is eligible
	Explain []string // human-readable explanation, if requested
}

// Ended reports that an assignment has finished. Both names are unvalidated client input.
type Ended struct {
	Farm   string
	Member string
}

// Chosen is a member selected by a balance query.
type Chosen struct {
	Name string
	URL  string // http://, https:// or h2c://host:port, with an optional path
}

// Farm is the status of a farm.
type Farm struct {
	node.FarmInfo
	Chain      []string // steps of the chain used for queries
	Members    int
	Candidates int
	Names      []string // member names
	Chosen     uint64   // assignments made by this agent, including queries
}

// Phys is the status of a physical or node in one farm. A member of several farms has one per farm.
type Phys struct {
	Name     string
	Farm     string
	URL      string
	Node     bool // the member runs an agent
	Standing node.Standing
	Capacity float64 // 0 if unknown
	Weight   float64
	Labels   []node.Label
	Stats    []node.Stat // pushed statistics, sorted by name; read-only
	Updated  time.Time   // time of the last push; zero if none
	Expect   time.Duration
	Chosen   uint64
	Under    int64 // requests in flight from this agent
	Fit      bool  // eligible to be chosen
	Why      string
}

// Self is the agent's own status.
type Self struct {
	Name, ID, Version string
	Started           time.Time
	Farms, Physicals  int
	Nodes             int

	Mirrors []string // one sentence per mirror target, describing its state

	// The handler overwrites these with the values from [Counts].
	Queries, Updates, Mirrored, Refused uint64
}

// UnknownError reports an unknown name (status 404).
type UnknownError struct {
	What  string   // kind of entity, such as "farm" or "physical"
	Name  string   // the requested name
	Known []string // the valid names
}

// RefusedError reports that an operation is forbidden, and what to do instead (status 403).
type RefusedError struct{ Why string }

// Error returns e.Why.
func (e *RefusedError) Error() string { return e.Why }
