package filter

import (
	"context"
	"crypto/x509"
	"net/netip"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/memory"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/htpasswd"
	"backhand/proxy/internal/routing/netset"
	"backhand/proxy/internal/routing/rate"
)

// Request is a request as filters see it. It is pooled, so nothing in it may be retained.
type Request struct {
	Head      *h1.Request
	Client    *headers.Forwarding
	Peer      netip.AddrPort // the other end of the connection, or the source in a PROXY header
	Scheme    string
	Host      string // as received
	Authority string // the host and port that the client used, according to trusted proxies
	Path      *urlpath.Path
	Query     string         // without the question mark
	Time      time.Time      // of arrival
	IsExplain bool           // the request is hypothetical
	Cert      *ClientCert    // may be nil
	ClientCAs *x509.CertPool // of the listener; may be nil
	Site      *Site          // available only in Admit
	Memory    *memory.Budget // available in all phases; it may be retained

	IsRerouted bool // it was admitted before, with an earlier configuration; see ErrReroute
	IsCopier   bool // it is the agent's own request for a copy

	// Context returns a context for blocking in Admit. It ends with the total timeout, or when a
	// client that sends no body disconnects. done must be called before Admit returns.
	Context func() (ctx context.Context, done func())
	// Fetch sends a subrequest, and may be called only in Admit. The error is a *failure.Error. An
	// error or a 5xx reply is logged and reported as a finding.
	Fetch func(*Subrequest) (*Reply, error)
	// RequestID returns the request's ID. It may be called in all phases.
	RequestID func() string

	Editor   *HeaderEditor // for changes to Head, which may happen only in Admit
	Reserved []string      // the identity headers, which clients cannot send

	Rules   []*Rule // in order of execution
	Scratch []byte  // filters may append values to it, which stay valid for the whole request

	// The results of admission:
	// AnswerHeaders are added to the response to an error from Admit. AnswerBody, unless it is nil,
	// replaces the reason's text and any error page. A failure.RouteStatus sets the status.
	AnswerHeaders []h1.Field
	AnswerBody    []byte
	User          string        // verified by a password, for {user}
	Login         Login         // for the log and for limits on guessing
	AuthDelay     time.Duration // spent waiting for authentication
	MaxBody       int64         // 0: the site's
	ResponseHead  time.Duration // likewise
	KeepCopies    time.Duration // not positive: no copies
	Buffer        string        // a route.Buffering
	Sticky        *bool         // nil: as the farm says
	IsLongPoll    bool
	UpstreamHost  string // the Host for members; "": the client's
	UpstreamPath  []byte // nil: not rewritten
	UpstreamQuery []byte // with its question mark; nil: not rewritten
	HasDispatcher bool   // see Dispatcher

	response Response // here, so that passing its address does not allocate
}

// Site holds the state that a site's filters share. The counters and files survive a reload, which
// therefore neither resets rate limits nor rehashes passwords.
type Site struct {
	HTTPSPort     uint16                    // for redirects; 0: 443
	Networks      []netset.Lists            // by route index
	Limiters      []*rate.Limiter           // by route index; nil for a route without a rate
	ProxyDetector rate.ProxyDetector        // finds an undeclared proxy among limited clients
	Users         map[string]*htpasswd.File // by path
	HashSlots     *htpasswd.HashLimiter

	AwaitsCertificate func(name string) bool // see proxy.Settings; may be nil
}

// IsAnyClient reports whether the request is hypothetical and names no client.
func (r *Request) IsAnyClient() bool { return r.IsExplain && r.Client.Client.IsUnspecified() }

// AddAuthDelay adds the time since start to AuthDelay.
func (r *Request) AddAuthDelay(start time.Time) { r.AuthDelay += time.Since(start) }

// AddAnswerHeader appends to AnswerHeaders.
func (r *Request) AddAnswerHeader(name, value string) {
	r.AnswerHeaders = append(r.AnswerHeaders, h1.Field{Name: []byte(name), Value: []byte(value)})
}

// Find returns the request's first filter of type T, or the zero value.
func Find[T Filter](r *Request) (none T) {
	for _, rule := range r.Rules {
		if f, ok := rule.Filter.(T); ok {
			return f
		}
	}
	return none
}

// Attach adds a filter to the later phases of this request only. With it, an Admitter carries
// state, such as the headers that an external service returned.
func (r *Request) Attach(f Filter) { r.Rules = append(r.Rules, &Rule{Filter: f}) }
