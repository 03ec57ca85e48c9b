// Package ban has the filter for the bans of "backhand ban".
package ban

import (
	"bytes"
	"net/netip"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

// List returns the banned network that covers a client, if any.
type List func(client netip.Addr, now time.Time) (netip.Prefix, bool)

var errBanned = failure.New(failure.ClientBanned, nil)

// Explain implements [filter.Filter].
func (l List) Explain(e *filter.Explanation) {
	if network, ok := l(e.Request.Client.Client, e.Request.Time); ok {
		e.Add(network.String())
	}
}

// Admit implements [filter.Admitter].
func (l List) Admit(r *filter.Request) error {
	if l.Rejects(r.Head, r.Client.Client, r.Time) {
		return errBanned
	}
	return nil
}

// Rejects reports whether Admit would return an error.
func (l List) Rejects(head *h1.Request, client netip.Addr, now time.Time) bool {
	_, isBanned := l(client, now)
	return isBanned && !IsChallenge(head)
}

// IsChallenge reports whether a request is an ACME http-01 challenge, which may be meant for a
// member's ACME client. It must have nothing else, so that a banned client can neither reach
// another path with it nor try credentials.
func IsChallenge(head *h1.Request) bool {
	token, ok := bytes.CutPrefix(head.Path, []byte(urlpath.ACMEChallenge))
	isInvalid := func(r rune) bool {
		return !(('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '-' || r == '_')
	}
	if !ok || len(token) == 0 || bytes.ContainsFunc(token, isInvalid) {
		return false
	}
	for _, name := range []string{"Authorization", "Cookie", "Upgrade", "Transfer-Encoding"} {
		if _, has := head.Lookup(name); has {
			return false
		}
	}
	return head.MethodID == h1.MethodGet && len(head.Query) == 0 && head.Length <= 0
}
