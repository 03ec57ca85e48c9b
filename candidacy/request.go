package candidacy

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// A Func drops candidates or reorders them, best first, and returns those that are left. It owns the slice in and may
// reuse it; it must not change what in points to, keep it, or block. The result is a subset of in without repeats
// (addSelf, and bySession for a draining member, may bring one back that was not in it). Nothing left means that nobody
// will do.
type Func func(req *Request, in []*node.Member) []*node.Member

// Request is what a chain may know of the request that it decides about, and of the farm. One Request serves one
// decision and must not be shared.
type Request struct {
	Method string
	Host   string     // as the client wrote it, without port
	Path   string     // with unreserved characters decoded
	Client netip.Addr // the client as the origin will see it
	Fields Fields     // header fields and query; nil if there are none
	Stream bool       // it will probably stay open and mostly wait: a WebSocket, event stream or long poll

	Now  time.Time
	Rand *rand.Rand // never nil
	Farm *node.Farm // nil only where there are no candidates either

	// Redirect is set by a step that wants the client itself to go to the chosen member.
	Redirect Redirect

	// Session is set by a step that wants the client to get a cookie that leads it back to the chosen member.
	Session SetCookie

	// Forward is set by a step that finds that the request belongs to a physical that is off, down or out and no candidate for
	// that reason: where its requests go instead of to those that are left. Zero: to those.
	Forward node.Forward

	// Bound is set by a step that finds that the request belongs to the chosen member, by a session or the like: no other is asked
	// beside it then, however long it takes.
	Bound bool

	// Predict is set by a step that wants the request to be added to what is known of the chosen member.
	Predict bool

	// Limit is set by a step that wants the chosen member, if it is an agent, to send the request back if more than that
	// many are under way there already. Hops is how many members may do so before the next one must take it; 0: none.
	Limit float64
	Hops  int

	// ErrorWindow is set by a step that wants the errors of that time to count as requests that are still under way.
	ErrorWindow time.Duration

	tried           []*node.Member // so that no step brings one of them back; see AppendCandidates
	precomputed     *precomputed   // what the steps at the start of the chain left; nil: they have not run yet
	digest          float64        // what the present step has found out ahead, see Step.Digest
	rankedByTraffic bool           // that step has ranked the candidates
	valueBuf        []string       // of cookies, arguments or fields: memory for the step that runs
}

// Reset forgets the request but for Rand, and makes r ready for another one.
func (r *Request) Reset() {
	clear(r.valueBuf[:cap(r.valueBuf)])
	*r = Request{Rand: r.Rand, valueBuf: r.valueBuf[:0]}
}

// Digest returns what the running step has found out ahead of the requests, see [Step].
func (r *Request) Digest() float64 { return r.digest }

// cookieValues returns the values of the cookieValues of that name, until the next call of one of these three.
func (r *Request) cookieValues(name string) []string {
	if r.Fields == nil {
		return nil
	}
	r.valueBuf = r.Fields.AppendCookies(r.valueBuf[:0], name)
	return r.valueBuf
}

func (r *Request) queryValues(name string) []string {
	if r.Fields == nil {
		return nil
	}
	r.valueBuf = r.Fields.AppendQuery(r.valueBuf[:0], name)
	return r.valueBuf
}

func (r *Request) headerValues(name string) []string {
	if r.Fields == nil {
		return nil
	}
	r.valueBuf = r.Fields.AppendHeader(r.valueBuf[:0], name)
	return r.valueBuf
}

// farm returns the farm, or one without members.
func (r *Request) farm() *node.Farm {
	if r.Farm == nil {
		return &emptyFarm
	}
	return r.Farm
}

var emptyFarm node.Farm // never written

// Under returns this agent's active requests at the member, plus the load that byError adds.
func (r *Request) Under(m *node.Member) float64 {
	return float64(m.Live.Active()) + r.errorLoad(m)
}

// Fields reads the parts of a request that few steps ask for, so that nothing is parsed for those that do not.
type Fields interface {
	// AppendCookies appends to dst the values of all cookies of that name, in all Cookie fields, in their order.
	AppendCookies(dst []string, name string) []string
	// AppendQuery appends the values of all query arguments of that name, in their order.
	AppendQuery(dst []string, name string) []string
	// AppendHeader appends the values of all lines of the header field of that name, in any case, in their order. Those that
	// a client has named in Connection, so that nobody behind this host sees them, are not among them.
	AppendHeader(dst []string, name string) []string
}

// Redirect tells the client to go to the chosen member, instead of a hop. Its zero value means a hop. If this node
// itself is chosen, there is no redirect: it would come back for ever.
type Redirect struct {
	On bool
	// Host returns the host, and the port if it is not the default one of the member's scheme, to send the client to.
	// Nothing but a host name or address that is safe in a Location is returned; "" means a hop after all, since the
	// member has none.
	Host func(req *Request, m *node.Member) string
}
