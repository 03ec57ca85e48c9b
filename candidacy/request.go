package candidacy

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// A Func filters or reorders the candidates and returns the remaining ones, best first. It may
// overwrite the slice in, but must not retain it, modify the members, or block. The result is a
// subset of in without duplicates, except that addSelf may add this host and bySession a draining
// member. An empty result means that no member is acceptable.
type Func func(req *Request, in []*node.Member) []*node.Member

// Request describes an HTTP request and its farm to a chain, and carries the chain's outputs. It
// serves one decision at a time and must not be shared.
type Request struct {
	Cluster string // its name
	Method  string
	Host    string     // as sent by the client, without the port
	Path    string     // with unreserved characters decoded
	Client  netip.Addr // client address as the origin will see it
	Fields  Fields     // headers and query; nil if there are none
	Stream  bool       // likely long-lived and mostly idle: a WebSocket, event stream or long poll

	// Class, if not zero, is the result of [node.ClassOf] for the request.
	Class node.Class

	Now  time.Time
	Rand *rand.Rand // never nil
	Farm *node.Farm // nil only if there are no candidates

	// Preferred, if not nil, is put first by the steps that balance by load, chance or turn. It
	// overrules no filter, session, hash or explicit order.
	Preferred *node.Member

	// Sessions, if not nil, keeps the farm's clients on the members that hold their sessions.
	Sessions *Sessions

	// Owner is set to the member that holds the request's session, if that is known.
	Owner *node.Member

	// OwnerIsAway is set if the request is a page whose session's member is away or was tried. Any
	// other member that responds takes the session, so the caller should wait for a while.
	OwnerIsAway bool

	// Redirect is set by a step to redirect the client to the chosen member.
	Redirect Redirect

	// Forward is set by a step if the request belongs to a physical that is off, down or out. It is
	// the fallback to use instead of the remaining candidates. The zero value means none.
	Forward node.Forward

	// Bound is set by a step if the request is pinned to the chosen member, for example by a
	// session. Such a request is never hedged, however long it takes.
	Bound bool

	// Predict is set by a step to add the request to the chosen member's reported load, if it is
	// redirected. A proxied request counts as active instead.
	Predict bool

	// Limit is set by a step to let the chosen member's agent refuse the request if it has more
	// than Limit in flight. After Hops refusals (0 allows none), the next member must accept.
	Limit float64
	Hops  int

	// ErrorWindow is set by a step to count errors of at most this age as in-flight requests.
	ErrorWindow time.Duration

	tried           []*node.Member // members that no step may add back; see AppendCandidates
	precomputed     *precomputed   // nil if the leading steps were not precomputed
	digest          float64        // of the current step; see Step.Digest
	session         sessionState
	foundSession    bool            // bySession found one
	newSession      bool            // bySession found no session
	rankedByTraffic bool            // byTraffic has sorted the candidates
	explaining      bool            // Chain.Explain is running, so steps must not change state
	only            [1]*node.Member // scratch space for Chain.admits
	valueBuf        []string        // scratch space for cookie, query and header values

	cookieBuf        []requestCookie // see cookies
	pinBuf           []pin           // see pins
	pinsFarm         *node.Farm      // for which pinBuf is valid
	found            pin             // see findPin
	foundFor         *stickyCookie
	hasParsedCookies bool
	mayHavePin       bool // see hasPinLikeCookie
}

// Reset clears all of r except Rand, so that it can be reused.
func (r *Request) Reset() {
	clear(r.valueBuf[:cap(r.valueBuf)])
	clear(r.cookieBuf)
	clear(r.pinBuf)
	*r = Request{Rand: r.Rand, valueBuf: r.valueBuf[:0], cookieBuf: r.cookieBuf[:0], pinBuf: r.pinBuf[:0]}
}

// queryValues and headerValues return slices that the next such call overwrites.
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

func (r *Request) class() node.Class {
	if r.Class != 0 {
		return r.Class
	}
	return node.ClassOf(r.Method, r.Host, r.Path)
}

// isFile reports whether the request reads a static file.
func (r *Request) isFile() bool {
	return r.class().IsFile() && (r.Method == "GET" || r.Method == "HEAD")
}

// farm returns r.Farm, or an empty farm if that is nil.
func (r *Request) farm() *node.Farm {
	if r.Farm == nil {
		return &emptyFarm
	}
	return r.Farm
}

var emptyFarm node.Farm // never written

// Under returns this agent's in-flight requests to the member, plus the load that byError adds.
func (r *Request) Under(m *node.Member) float64 {
	return float64(m.Live.Active()) + r.errorLoad(m)
}

// Fields gives access to a request's headers, cookies and query, which are parsed only on demand.
type Fields interface {
	// AppendCookies appends the values of the named cookie from all Cookie headers, in order.
	AppendCookies(dst []string, name string) []string
	// AppendQuery appends the values of the named query parameter, in order.
	AppendQuery(dst []string, name string) []string
	// AppendHeader appends the values of the named header, in order. The name is case-insensitive.
	// Hop-by-hop headers that the client lists in Connection are omitted.
	AppendHeader(dst []string, name string) []string
}

// Redirect asks for a redirect to the chosen member. The zero value means that the request is
// proxied. If this node is chosen, there is no redirect, because it would loop.
type Redirect struct {
	On bool
	// Host returns the redirect's host, with the port unless it is the scheme's default. The result
	// is safe in a Location header. If it is "", the request is proxied instead.
	Host func(req *Request, m *node.Member) string
}
