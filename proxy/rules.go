package proxy

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"backhand/proxy/internal/errorpage"
	"backhand/proxy/internal/filter/header"
	"backhand/proxy/internal/filter/redirect"
)

// Rules are a route's access rules, limits and header changes. The agent that accepts the client
// applies them once, in the order of the fields. The zero value does nothing.
type Rules struct {
	// Inherit says whether the access rules of the enclosing routes apply too. The access rules are
	// Deny, Allow, ClientCert, Rate, Users, ForwardAuth, and an Answer that refuses access.
	Inherit Inheritance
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
	// RateShared makes Rate count the requests to all agents; see [Handler.SendRates].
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

	MaxBody      int64         // overrides Site.MaxBody, also over a hop; 0: inherit; <0: none
	ResponseHead time.Duration // overrides Site.ResponseHead likewise; 0: inherit
	Buffer       Buffering

	// Hold is how long a request waits while its farm has no usable member, before fallbacks and
	// error pages apply. 0: inherit; <0: no wait.
	Hold time.Duration
	// Retry404 repeats a GET or HEAD that got 404 on a member of each other version, which is the
	// label "version". nil: inherit.
	Retry404 *bool

	RequestFields, ResponseFields []Field
	Responses                     *ResponseRules // may be nil

	// RewriteLocation controls how URLs and cookies in members' response headers are rewritten for
	// the client: "false" disables it, "true" keeps paths that already begin with the route's path,
	// and "always" rewrites those too. "": inherit, or else "true".
	RewriteLocation string
}

// Field is a rule that sets, adds or removes a request or response header.
type Field struct {
	Name string
	// Value replaces all values of the header. If it expands to nothing, the header is removed.
	// Placeholders such as {client} refer to the original request. With {value}, each line of a
	// response header is rewritten separately.
	Value string
	Add   bool // add a line and keep the existing ones
}

// Check validates the rule for requests or, if response is set, for responses.
func (f Field) Check(response bool) error {
	_, err := header.Compile(header.Field(f), response)
	return err
}

// Inheritance says whether a route keeps the access rules of the routes that its requests would
// have matched without it.
type Inheritance uint8

// The values of [Rules.Inherit].
const (
	InheritDefault Inheritance = iota // only a route without a farm or a response inherits
	InheritAccess                     // the route inherits
	InheritNothing                    // the route does not inherit, and that is intended
)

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

// Listener holds the per-listener settings that affect routing and responses.
type Listener struct {
	Name string // matches ServerConfig.Name
	Port uint16 // for Route.Listen; 0: none
	TLS  bool
	// BehindTLS declares that TLS ends in front of the listener, so its requests count as https.
	BehindTLS bool
	// NoClients limits the listener to hops, messages from other agents and the status path.
	NoClients bool
	// ToHTTPS redirects http to https, except for local pages, ACME and routes that name the port.
	ToHTTPS bool
	// ClientCAs verify client certificates for routes that require one. nil accepts none.
	ClientCAs *x509.CertPool
	// ResponseFields are header rules that precede the route's. Invalid ones are skipped.
	ResponseFields []Field
}

// listener is a compiled Listener.
type listener struct {
	Listener
	headerRules, httpsRules matchedRoutes // see outerRules
}

// newListeners compiles only the listeners that affect requests. Most sites have none.
func newListeners(s *Site) (list []listener) {
	for _, l := range s.Listeners {
		compiled := listener{l, outerRules("listen", Route{Rules: Rules{ResponseFields: l.ResponseFields}}), nil}
		if l.ToHTTPS {
			compiled.httpsRules = outerRules("listen", Route{Redirect: RedirectHTTPS})
		}
		if l.NoClients || l.ToHTTPS || l.BehindTLS || l.ClientCAs != nil || compiled.headerRules != nil ||
			s.Routes != nil && s.Routes.compiled().byPort[l.Port] != nil {
			list = append(list, compiled)
		}
	}
	return list
}

// listener returns the named listener, or nil if it does not affect requests.
func (s *site) listener(name string) *listener {
	for i := range s.listeners {
		if s.listeners[i].Name == name {
			return &s.listeners[i]
		}
	}
	return nil
}

// CheckAnswer validates a Route.Answer value, where 0 means unset.
func CheckAnswer(status int, redirects bool) error {
	switch {
	case status == 0:
	case redirects && !slices.Contains([]int{301, 302, 303, 307, 308}, status):
		return errors.New("a redirect needs status 301, 302, 303, 307 or 308")
	case !redirects && status/100 == 3:
		return errors.New("this is a redirect status: set redirect to the target")
	case status < 200 || status > 599:
		return errors.New("use a status from 200 to 599")
	}
	return nil
}

// RedirectHTTPS is the Route.Redirect value that redirects http requests to https and passes
// others.
const RedirectHTTPS = "https"

// CheckRedirect validates a Route.Redirect value.
func CheckRedirect(target string) error {
	if target == "" || target == RedirectHTTPS {
		return nil
	}
	_, err := redirect.Parse(target, "", 0)
	return err
}

// ResponseRules select error pages and compression for a site or a route. The agent that accepts
// the client applies them. A field that a route leaves zero comes from a broader route or the site.
type ResponseRules struct {
	// ErrorPages maps a status from 400 to 599, "4xx" or "5xx" to the body of the agents' own
	// responses with that status. A nil page selects the built-in text.
	ErrorPages map[string]*ErrorPage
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

// ErrorPage is an immutable body for error responses.
type ErrorPage struct{ page errorpage.Page }

// NewErrorPage returns the page for a file with the given content, which it retains. The file's
// extension determines the media type, unless the content is a complete HTTP response.
func NewErrorPage(file string, content []byte) (*ErrorPage, error) {
	page, err := errorpage.Parse(file, content)
	if err != nil {
		return nil, err
	}
	return &ErrorPage{page}, nil
}
