// Package access has the filters that restrict access. They assume that the hypothetical request of
// Explain has valid credentials, and they do not count it.
package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/netset"
	"backhand/proxy/internal/rfc7239"
)

// Answer responds with a fixed status.
type Answer int

func (a Answer) Admit(*filter.Request) error {
	return failure.New(failure.RouteResponse, failure.RouteStatus(a))
}

func (a Answer) Explain(e *filter.Explanation) {
	if e.Rule.Access { // otherwise it is the route's own response
		e.Add(a.Identity())
	}
}

func (a Answer) Identity() string { return strconv.Itoa(int(a)) }
func (Answer) Outline() string    { return "true" }

// Networks is the list of an allow or deny rule, with its set of addresses.
type Networks struct {
	List []netip.Prefix
	Set  *netset.Set
}

func (n Networks) Identity() string { sum := n.Set.Checksum(); return string(sum[:]) }
func (n Networks) Outline() string  { return fmt.Sprint(n.Set.Checksum()) }

// Explain shows only the first networks, because the list may come from a large file.
func (n Networks) Explain(e *filter.Explanation) {
	const maxShown = 32
	text := cmp.Or(strings.Trim(fmt.Sprint(n.List[:min(len(n.List), maxShown)]), "[]"), "nobody")
	if len(n.List) > maxShown {
		text += fmt.Sprintf(" and %d more", len(n.List)-maxShown)
	}
	e.Add(text)
}

// Deny rejects the clients in its networks.
type Deny struct{ Networks }

func (d Deny) Admit(r *filter.Request) error {
	if c := r.Client.Client; !r.IsAnyClient() && (d.Set.Contains(c) || d.Set.Contains(netset.BehindNAT64(c))) {
		return failure.New(failure.ClientDenied, nil)
	}
	return nil
}

// Allow rejects the clients outside its networks.
type Allow struct{ Networks }

func (a Allow) Admit(r *filter.Request) error {
	if !r.IsAnyClient() && !a.Set.Contains(r.Client.Client) {
		return failure.New(failure.ClientNotAllowed, nil)
	}
	return nil
}

// ClientCert requires a certificate from one of the listener's CAs.
type ClientCert struct{}

func (ClientCert) Admit(r *filter.Request) error {
	if _, err := r.VerifyClientCert(); err != nil && !(r.IsExplain && r.ClientCAs != nil) {
		return failure.New(failure.NoClientCert, err)
	}
	return nil
}

func (ClientCert) Explain(e *filter.Explanation) { e.Add("demanded") }
func (ClientCert) Identity() string              { return "" }
func (ClientCert) Outline() string               { return "true" }

// Rate limits the requests of each client.
type Rate struct {
	Route int    // the index of its limiter in filter.Site
	Text  string // such as "10/s, burst 20"
}

func (l Rate) Admit(r *filter.Request) error {
	if r.IsExplain {
		return nil
	}
	r.Site.ProxyDetector.Sample(r.Client.Client, clientIsProxy(r), r.Time)
	if wait := failure.RetryAfter(r.Site.Limiters[l.Route].Take(r.Client.Client, r.Time)); wait > 0 {
		r.AddAnswerHeader("Retry-After", strconv.Itoa(wait.Seconds()))
		return failure.New(failure.RateLimited, wait)
	}
	return nil
}

func (l Rate) Explain(e *filter.Explanation) { e.Add(l.Text) }
func (l Rate) Identity() string              { return l.Text }
func (l Rate) Outline() string               { return l.Text }

// clientIsProxy reports whether the presumed client itself names a client in X-Forwarded-For.
func clientIsProxy(r *filter.Request) bool {
	if len(r.Client.ForwardedFor) == 0 {
		return !r.Client.PeerTrusted && r.Head.Has(h1.XForwardedFor)
	}
	first, ok := rfc7239.ParseNode(r.Client.ForwardedFor[0])
	return ok && first != r.Client.Client
}
