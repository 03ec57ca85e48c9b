package route

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"time"

	"backhand/proxy/errorpage"
	"backhand/proxy/internal/routing/filter/header"
)

// Rules are a route's access rules, limits and header changes. The agent that accepts the client
// applies them once, in the order of the fields. The zero value does nothing.
type Rules struct {
	// NoInherit drops the access rules of the enclosing routes and of the request's destination. The
	// access rules are Deny, Allow, ClientCert, Rate, Users, ForwardAuth, and an Answer that refuses
	// access. On a route with a farm, it also drops their Buffer.
	NoInherit bool
	// Deny lists the networks whose clients get 403, even if Allow includes them.
	Deny []netip.Prefix
	// Allow lists the permitted client networks; others get 403. nil allows all, and empty none.
	Allow []netip.Prefix
	// ClientCert requires a certificate from the listener's ClientCAs; other clients get 403.
	ClientCert bool
	Rate       Rate
	// RateBy is the key of Rate: "client" or "", "header:NAME", "cookie:NAME" or "user". Requests
	// without the key count by address.
	RateBy string
	// RateShared makes Rate count the requests to all agents; see
	// [backhand/proxy.Proxy.SendRates].
	RateShared bool
	// RateHeaders adds X-RateLimit-Limit, -Remaining and -Reset to responses.
	RateHeaders bool
	// Users is an htpasswd file for basic authentication over https. Members get no credentials.
	Users string
	// ForwardAuth lets an external service decide on each request. It may be nil.
	ForwardAuth *ForwardAuth

	// Body and ContentType belong to the fixed response of Route.Answer. If either is set, Body is
	// sent literally, in place of an error page. The default type is plain text in UTF-8.
	Body, ContentType string

	MaxBody      int64         // overrides Settings.MaxBody, also over a hop; 0: inherit; <0: none
	ResponseHead time.Duration // overrides Settings.ResponseHead likewise; 0: inherit
	Buffer       Buffering

	// Sticky says whether the farm's sessions apply to the route's requests. nil: as the enclosing
	// route, or else as the farm; see [backhand/proxy.Settings.UnpinnedFarms].
	Sticky *bool

	// LongPoll declares that the route's calls wait for an event, so that they are no load and pass
	// every queue. It does not apply to page loads and files. nil: as the enclosing route.
	LongPoll *bool

	// Hold is how long a request waits while its farm has no usable member, before fallbacks and
	// error pages apply. 0: inherit; <0: no wait.
	Hold time.Duration
	// Retry404 repeats a GET or HEAD that got 404 on a member of each other version, which is the
	// label "version". nil: inherit; if no route sets it, only scripts, styles, images and fonts
	// are repeated.
	Retry404 *bool
	// KeepCopies makes the handler fetch copies of public pages, and is the age up to which one may
	// replace an error. A fresh one may also replace a wait in a queue. 0: inherit; <0: no copies.
	KeepCopies time.Duration

	RequestFields, ResponseFields []Field
	Responses                     *ResponseRules // may be nil

	// RewriteLocation controls how URLs and cookies in members' response headers are rewritten for
	// the client: "false" disables it, "true" keeps paths that already begin with the route's path,
	// and "always" rewrites those too. "": inherit, or else "true".
	RewriteLocation string
}

// Field is a rule that sets, adds or removes a request or response header.
type Field struct {
	// Name may end in * if Value is empty. The rule then removes all headers with that prefix.
	Name string
	// Value replaces all values of the header. If it expands to nothing, the header is removed.
	// Placeholders such as {client} refer to the original request. With {value}, each line of a
	// response header is rewritten separately.
	Value string
	Add   bool // add a line and keep the existing ones
	// Regex, if set, makes Value replace each match in the header's lines. Value can then use the
	// groups, as in {value.1}.
	Regex string
}

// Check validates the rule for requests or, if response is set, for responses.
func (f Field) Check(response bool) error {
	_, err := header.Compile(header.Field(f), response)
	return err
}

// Rate is a rate limit, by default per agent and client (IPv4 address or IPv6 /64). Excess requests
// get 429.
type Rate struct {
	Requests int // 0: no limit
	Per      time.Duration
	Burst    int // 0: Requests
}

// String formats the rate, such as "10/s, burst 20".
func (r Rate) String() string {
	unit := map[time.Duration]string{time.Second: "s", time.Minute: "m", time.Hour: "h", 24 * time.Hour: "d"}[r.Per]
	return fmt.Sprintf("%d/%s, burst %d", r.Requests, cmp.Or(unit, r.Per.String()), r.burst())
}

func (r Rate) burst() int              { return cmp.Or(r.Burst, r.Requests) }
func (r Rate) interval() time.Duration { return r.Per / time.Duration(r.Requests) }

// Check validates the rate.
func (r Rate) Check() error {
	const year = 365 * 24 * time.Hour
	switch {
	case r == Rate{}:
	case r.Requests < 1 || r.Burst < 0 || r.interval() < time.Microsecond:
		return errors.New("the rate must be above zero and at most a million requests per second")
	case time.Duration(r.burst()) > year/r.interval():
		return errors.New("the burst would take more than a year to refill: use a smaller burst")
	}
	return nil
}

// IsZero reports whether the rules do nothing.
func (r *Rules) IsZero() bool {
	others := *r
	others.RequestFields, others.ResponseFields = nil, nil // empty lists do nothing either
	return len(r.RequestFields)+len(r.ResponseFields) == 0 && reflect.ValueOf(others).IsZero()
}

// ResponseRules select error pages and compression for a site or a route. The agent that accepts
// the client applies them. A field that a route leaves zero comes from a broader route or the site.
type ResponseRules struct {
	// ErrorPages maps a status from 400 to 599, "4xx" or "5xx" to the body of the agents' own
	// responses with that status. A nil page selects the built-in text.
	ErrorPages map[string]*errorpage.Page
	// InterceptErrors also uses ErrorPages for members' 5xx responses.
	InterceptErrors *bool
	// InterceptStatuses, unless it is nil, lists the statuses to which InterceptErrors applies
	// instead of 5xx, in the form of the keys of ErrorPages.
	InterceptStatuses []string

	// Compress lists "zstd" and "gzip" in order of preference. If empty but not nil, it disables
	// compression.
	Compress []string
	// CompressTypes are lower-case path.Match patterns for media types. The default has text types.
	CompressTypes []string
	// CompressMinSize is the length below which a body is not compressed. The default is 1 KiB.
	CompressMinSize int64
}

// Buffering selects the bodies that the agent stores, so that slow clients do not occupy a member's
// workers. The zero value inherits the setting of the enclosing route. Only BufferNone streams a
// request body of unknown length.
type Buffering string

// The values of Buffering, as the configuration file spells them.
const (
	BufferNone     Buffering = "false"
	BufferRequest  Buffering = "request"  // read the whole request before choosing a member
	BufferResponse Buffering = "response" // read the response at the member's speed
	BufferBoth     Buffering = "true"
)
