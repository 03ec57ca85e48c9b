package proxy

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/template"
	"backhand/proxy/internal/urlpath"
)

// Rules are what a route asks of its requests, and changes in them. They are followed once, by the agent at which the client comes
// in, in the order in which they stand here. The zero value does nothing.
type Rules struct {
	// Inherit says whether the access rules of the enclosing routes apply too. The access rules are
	// Deny, Allow, ClientCert, Rate, Users, and an Answer that refuses access.
	Inherit Inheritance
	// Deny lists the networks whose clients get 403, even if Allow includes them.
	Deny []netip.Prefix
	// Allow is from where clients may come, as trusted proxies tell it; others get 403. nil: from anywhere. Empty: from nowhere.
	Allow []netip.Prefix
	// ClientCert demands a certificate of the listener's ClientCAs; others get 403.
	ClientCert bool
	Rate       Rate
	// Users is the path of an htpasswd file, of which clients must name a user and its password, over https. Members get neither.
	Users string

	MaxBody      int64         // in place of the Site's, also behind a hop. 0: that; below 0: no limit
	ResponseHead time.Duration // likewise. 0: that of the Site
	Buffer       Buffering

	RequestFields, ResponseFields []Field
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

// Rate is how many requests one client may make at one agent: an address of IPv4, or a /64 of IPv6. Further ones get 429.
type Rate struct {
	Requests int // 0: no limit
	Per      time.Duration
	Burst    int // at once, after a pause. 0: Requests
}

// String returns the rate as people read it.
func (r Rate) String() string {
	unit := map[time.Duration]string{time.Second: "s", time.Minute: "m", time.Hour: "h", 24 * time.Hour: "d"}[r.Per]
	return fmt.Sprintf("%d/%s, burst %d", r.Requests, cmp.Or(unit, r.Per.String()), r.burst())
}

func (r Rate) burst() int              { return cmp.Or(r.Burst, r.Requests) }
func (r Rate) interval() time.Duration { return r.Per / time.Duration(r.Requests) }

// Check returns why the rate cannot be kept.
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
	return r.Inherit == InheritDefault && r.Deny == nil && r.Allow == nil &&
		!r.ClientCert && r.Rate == Rate{} && r.Users == "" && r.MaxBody == 0 && r.ResponseHead == 0 &&
		r.Buffer == "" && len(r.RequestFields)+len(r.ResponseFields) == 0
}

// Listener is what a site knows of one of its servers.
type Listener struct {
	Name string // as in its ServerConfig
	Port uint16 // that routes name; 0: it has none
	TLS  bool
	// BehindTLS declares that TLS ends in front of the listener, so its requests count as https.
	BehindTLS bool
	// NoClients limits the listener to hops, messages from other agents and the status path.
	NoClients bool
	// ToHTTPS sends clients that came by http to https: but for our own pages, challenges of ACME, and routes that name the port.
	ToHTTPS bool
	// ClientCAs are the authorities whose certificates count where a route demands one. nil: none do.
	ClientCAs *x509.CertPool
	// ResponseFields are changed before those of the route. One that [Field.Check] refuses is left out.
	ResponseFields []Field
}

// listener is a Listener made ready.
type listener struct {
	Listener
	responseRules []headerRule
}

// newListeners returns those that make a difference to a request: most sites have none.
func newListeners(s *Site) (list []listener) {
	for _, l := range s.Listeners {
		response, _ := newHeaderRules(l.ResponseFields, true)
		if l.NoClients || l.ToHTTPS || l.BehindTLS || l.ClientCAs != nil || len(response) > 0 || s.Routes != nil && s.Routes.byPort[l.Port] != nil {
			list = append(list, listener{l, response})
		}
	}
	return list
}

// listener returns that of a name, if it makes a difference; else nil.
func (s *site) listener(name string) *listener {
	for i := range s.listeners {
		if s.listeners[i].Name == name {
			return &s.listeners[i]
		}
	}
	return nil
}

func hasMaxBody(r *route) bool      { return r.MaxBody != 0 }
func hasResponseHead(r *route) bool { return r.ResponseHead != 0 }

// applyRules returns why the request goes to no member, by what its listener and its routes say.
func (x *exchange) applyRules() error {
	if err := x.redirectToHTTPS(); err != nil || !x.hasRules {
		return err
	}
	if r := x.routes.narrowest(hasMaxBody); r != nil {
		x.routeLimits.MaxBody = r.MaxBody
	}
	if r := x.routes.narrowest(hasResponseHead); r != nil {
		x.routeLimits.ResponseHeaderTimeout = r.ResponseHead
	}
	if err := x.checkAccess(); err != nil {
		return err
	}
	switch r := x.routes.terminal(); {
	case r == nil || r.Farm != "":
		x.prepareRequestRules()
		return nil
	case r.redirectTarget != nil:
		return x.redirectByRoute(r)
	default:
		return failure.New(failure.RouteResponse, failure.RouteStatus(r.Answer))
	}
}

// CheckAnswer returns why a route cannot answer with that status, which is 0 if it names none.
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

// RedirectHTTPS is the Redirect of a route that sends to https who came by http, and lets the others pass.
const RedirectHTTPS = "https"

// redirectTarget is where a route redirects to.
type redirectTarget struct {
	url        template.Template
	isComplete bool // nothing of the request is put behind it
	isPathOnly bool // it is a path alone
}

// CheckRedirect returns what is wrong with the Redirect of a route.
func CheckRedirect(redirect string) error {
	_, err := parseRedirect(redirect)
	return err
}

// parseRedirect reads a Redirect. It returns nil for one that is no URL of its own.
func parseRedirect(redirect string) (*redirectTarget, error) {
	if redirect == "" || redirect == RedirectHTTPS {
		return nil, nil
	}
	url, err := template.Parse(strings.TrimSuffix(redirect, "?"))
	if err != nil {
		return nil, err
	}
	t := &redirectTarget{url: url, isComplete: strings.ContainsAny(redirect, "?#") || url.Has(template.Path, template.URI)}
	t.isPathOnly = redirect[0] == '/' && !strings.HasPrefix(redirect, "//") || len(url) > 0 && url[:1].Has(template.Path, template.URI)
	scheme, rest, _ := strings.Cut(strings.ToLower(redirect), "://")
	switch {
	case !headers.IsVisible(redirect) || strings.Contains(redirect, `\`):
		return nil, errors.New("percent-encode spaces, backslashes and non-ASCII characters, " +
			"such as %20")
	case url.Has(template.Value, template.Member):
		return nil, errors.New("{value} and {member} work only in response headers")
	case strings.Contains(redirect, "$1"):
		return nil, errors.New("remove $1: the rest of the path after the route's prefix is " +
			"appended automatically")
	case !t.isPathOnly && (!slices.Contains([]string{"http", "https", "{scheme}"}, scheme) || rest == "" || strings.ContainsAny(rest[:1], "/?#:")):
		return nil, errors.New(`use a URL such as "https://example.com", a path such as "/new", ` +
			`or "https"`)
	}
	return t, nil
}

// redirectByRoute redirects as the route says.
func (x *exchange) redirectByRoute(r *route) error {
	t := r.redirectTarget
	if x.host == "" && t.url.Has(template.Host, template.HostPort) {
		return failure.New(failure.NoHost, nil)
	}
	url := string(x.expand(nil, t.url, nil))
	if !t.isComplete {
		rest := urlpath.Behind(x.path.Raw, strings.Count(r.prefix, "/"))
		if urlpath.Climbs(rest) {
			return failure.NewAmbiguousPath(urlpath.PartAbove(x.path.Raw), "it escapes the redirect target")
		}
		if !t.isPathOnly && strings.Count(url, "/") == 2 {
			url += "/" // so that nothing of the client's becomes a part of the host
		}
		switch {
		case rest == "/" && r.prefix == "": // the route's own path
		case strings.HasPrefix(rest, "/"):
			url = strings.TrimSuffix(url, "/") + rest
		default:
			url += rest
		}
		url += headers.UnsafeString(x.req.Query)
	}
	// Browsers take a backslash for a slash, drop tabs, and read a host behind two slashes.
	url = redirectEscaper.Replace(url)
	if t.isPathOnly {
		url = "/" + strings.TrimLeft(url, "/")
	}
	x.location = url
	return failure.New(failure.RouteRedirect, failure.RouteStatus(cmp.Or(r.Answer, http.StatusPermanentRedirect)))
}

var redirectEscaper = strings.NewReplacer(`\`, "%5C", "\t", "%09", " ", "%20")

// redirectToHTTPS sends the client to the same URL by https, if its listener or its route wants that.
func (x *exchange) redirectToHTTPS() error {
	if x.client.Proto == "https" {
		return nil
	}
	status := http.StatusPermanentRedirect
	if r := x.routes.first(func(r *route) bool { return r.Redirect == RedirectHTTPS }); r != nil {
		status = cmp.Or(r.Answer, status)
	} else if x.listener == nil || !x.listener.ToHTTPS || len(x.routes) > 0 && len(x.routes[0].Listen) > 0 {
		return nil
	}
	if isACMEChallenge(x.path.Raw) {
		return nil
	}
	host := x.client.Host
	if !h1.ValidHost([]byte(host)) { // a proxy in front may have said anything
		host = x.host
	}
	if host = headers.StripPort(host); host == "" {
		return failure.New(failure.NoHost, nil)
	}
	if port := x.site.HTTPSPort; port != 0 && port != 443 {
		host = net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(int(port)))
	}
	x.location = "https://" + host + x.path.Raw + headers.UnsafeString(x.req.Query)
	return failure.New(failure.RouteRedirect, failure.RouteStatus(status))
}

// isACMEChallenge reports whether the path is that of a challenge of ACME (RFC 8555, section 8.3), which a web server behind us may
// have to answer before there is any certificate.
func isACMEChallenge(path string) bool {
	token, ok := strings.CutPrefix(path, acmeChallengePath)
	return ok && token != "" && token[0] != '.' && !strings.ContainsAny(token, `/\%;`)
}
