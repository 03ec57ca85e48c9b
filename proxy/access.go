package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"runtime"
	"strings"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/htpasswd"
	"backhand/proxy/internal/netset"
	"backhand/proxy/internal/rate"
	"backhand/proxy/internal/rfc7239"
)

// accessState is what a site remembers in order to say who may come in. A reload hands it on: it forgives no client its requests, and
// has no password hashed again.
type accessState struct {
	limiters      []*rate.Limiter           // by index of the route; nil: it has no rate
	proxyDetector *rate.Funnel              // of the requests that they count
	users         map[string]*htpasswd.File // by path
	hashSlots     *htpasswd.Turns
}

// newAccessState returns those of a site. old is the site before it, or nil.
func newAccessState(s *Site, old *site, now time.Time) accessState {
	if old == nil {
		old = &site{access: accessState{hashSlots: htpasswd.NewTurns(max(1, runtime.GOMAXPROCS(0)/2))}}
	}
	g := accessState{proxyDetector: &rate.Funnel{}, users: map[string]*htpasswd.File{}, hashSlots: old.access.hashSlots}
	open := func(path string) {
		switch f := old.access.users[path]; {
		case path == "" || g.users[path] != nil:
		case f != nil:
			f.Read(now)
			g.users[path] = f
		default:
			g.users[path] = htpasswd.Open(path, g.hashSlots, now)
		}
	}
	open(s.StatusUsers)
	g.limiters = make([]*rate.Limiter, len(s.Routes.list()))
	for i, r := range s.Routes.list() {
		open(r.Users)
		if !hasRate(r) {
			continue
		}
		if same := matchedRoutes(old.Routes.list()).first(func(o *route) bool { return o.label == r.label && o.Rate == r.Rate }); same != nil {
			g.limiters[i] = old.access.limiters[same.index]
		} else {
			g.limiters[i] = rate.New(r.Rate.interval(), r.Rate.burst(), now)
		}
	}
	return g
}

func hasDeny(r *route) bool            { return r.Deny != nil }
func hasAllow(r *route) bool           { return r.Allow != nil }
func requiresClientCert(r *route) bool { return r.ClientCert }
func hasRate(r *route) bool            { return r.Rate.Requests > 0 }
func hasUsers(r *route) bool           { return r.Users != "" }

// deniesAccess reports whether the route's response is an access rule. That excludes a response for
// all remaining requests, and a status such as 404 for a whole path.
func deniesAccess(r *route) bool {
	return (r.Answer == 401 || r.Answer == 403) && !r.matchesAllPaths() || r.isDenyRule && r.Answer < 500
}

// checkAccess returns why the client is not let in. The rate goes before the password, so that it bounds guessing. A request that is only
// asked about is not counted, and is taken to bring what it needs.
func (x *exchange) checkAccess() error {
	client := x.client.Client
	for i := len(x.routes); i < len(x.accessRoutes); i++ {
		if inherited := x.accessRoutes[i]; deniesAccess(inherited) {
			return failure.New(failure.RouteResponse, failure.RouteStatus(inherited.Answer))
		}
	}
	anyClient := x.isExplain && client.IsUnspecified()
	for _, r := range x.accessRoutes {
		if hasDeny(r) && !anyClient && (r.denied.Contains(client) || r.denied.Contains(netset.BehindNAT64(client))) {
			return failure.New(failure.ClientDenied, nil)
		}
	}
	for r := range x.accessRoutes.inEffect(hasAllow) {
		if !r.allowed.Contains(client) && !anyClient {
			return failure.New(failure.ClientNotAllowed, nil)
		}
	}
	if x.accessRoutes.first(requiresClientCert) != nil && !(x.isExplain && x.listener != nil && x.listener.ClientCAs != nil) {
		if err := x.verifyClientCert(); err != nil {
			return failure.New(failure.NoClientCert, err)
		}
	}
	for r := range x.accessRoutes.inEffect(hasRate) {
		if x.isExplain {
			break
		}
		g := &x.site.access
		g.proxyDetector.Note(client, x.clientIsProxy(), x.now)
		if wait := g.limiters[r.index].Take(client, x.now); wait > 0 {
			return failure.New(failure.RateLimited, failure.RetryAfter(wait))
		}
	}
	for r := range x.accessRoutes.inEffect(hasUsers) {
		if err := x.checkPassword(r.Users); err != nil {
			return err
		}
	}
	return nil
}

func (x *exchange) verifyClientCert() error {
	if x.listener == nil {
		return errNoClientCert
	}
	return x.connInfo.cert.verify(x.listener.ClientCAs, x.now)
}

// clientIsProxy reports whether the address that we take for the client has named a client of its own.
func (x *exchange) clientIsProxy() bool {
	if len(x.client.ForwardedFor) == 0 {
		return !x.client.PeerTrusted && x.req.Has(h1.XForwardedFor)
	}
	first, ok := rfc7239.ParseNode(x.client.ForwardedFor[0])
	return ok && first != x.client.Client
}

// checkStatusAccess asks for the password of the status page. Who may not see it in any case gets no chance to guess.
func (x *exchange) checkStatusAccess() error {
	if x.site.StatusUsers == "" && x.site.ClientHeader == "" { // the page checks X-Forwarded-For itself
		return nil
	}
	x.identifyClient()
	if allow := x.site.StatusAllow; allow != nil && !x.isExplain && !(headers.ContainsAddr(allow, x.connInfo.peer) && headers.ContainsAddr(allow, x.client.Client)) {
		return failure.New(failure.ClientNotAllowed, nil)
	}
	if x.site.StatusUsers == "" {
		return nil
	}
	return x.checkPassword(x.site.StatusUsers)
}

// checkPassword holds the request against a file of users (RFC 7617). Over plain http no browser is made to ask for a password.
func (x *exchange) checkPassword(file string) error {
	if x.client.Proto != "https" {
		return failure.New(failure.PasswordNeedsHTTPS, nil)
	}
	if x.isExplain {
		return nil
	}
	line, one := headers.Single(&x.req.Section, h1.Authorization)
	name, password, ok := parseBasicAuth(headers.UnsafeString(line))
	if !one || !ok {
		return failure.New(failure.NoPassword, nil)
	}
	err := x.site.access.users[file].Check(name, password, uint64(rate.KeyOf(x.client.Client)), x.now)
	x.updateNow()
	switch {
	case errors.Is(err, htpasswd.ErrBusy):
		return failure.New(failure.PasswordChecksBusy, err)
	case err != nil:
		return failure.New(failure.WrongPassword, err)
	}
	x.outcome.User = strings.Clone(name) // not with the password behind it
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; f.ID == h1.Authorization {
			f.Named = true // it was for us
		}
	}
	return nil
}

func parseBasicAuth(line string) (name, password string, ok bool) {
	scheme, rest, _ := strings.Cut(line, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return "", "", false
	}
	both, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(rest), "="))
	name, password, ok = strings.Cut(headers.UnsafeString(both), ":")
	return name, password, ok && err == nil
}

// CheckUsers returns what is wrong with the content of an htpasswd file.
func CheckUsers(content []byte) []error { return htpasswd.Mistakes(content) }

// clientCert is the certificate of which a client has proved, in the handshake, to have the key. Who has issued it is looked at
// when a route asks: so one that is of no use here keeps nobody from open routes, and one whose time ends, or whose authority a
// reload takes away, stops counting on connections that are open.
type clientCert struct {
	chain []*x509.Certificate // its own first

	mu          sync.Mutex
	roots       *x509.CertPool // by which it was judged last
	cacheExpiry time.Time      // that verdict holds
	err         error
}

// certCacheTTL is for how long a connection is spared the checking of signatures.
const certCacheTTL = time.Minute

// clientCertOf returns what the client has shown, or nil. The state is large, and is to take no room on the caller's stack.
//
//go:noinline
func clientCertOf(c *tls.Conn) *clientCert {
	if chain := c.ConnectionState().PeerCertificates; len(chain) > 0 {
		return &clientCert{chain: chain}
	}
	return nil
}

var errNoClientCert = errors.New("the client sent no certificate, or the listener does not request one")

// verify returns why the certificate is none that these authorities have issued to a client. Both may be nil.
func (c *clientCert) verify(roots *x509.CertPool, now time.Time) error {
	if c == nil || roots == nil {
		return errNoClientCert
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roots == roots && now.Before(c.cacheExpiry) {
		return c.err
	}
	intermediates := x509.NewCertPool()
	for _, cert := range c.chain[1:] {
		intermediates.AddCert(cert)
	}
	_, c.err = c.chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	c.roots, c.cacheExpiry = roots, now.Add(certCacheTTL)
	return c.err
}
