// Package access has the filters that restrict access. They assume that the hypothetical request of
// Explain has valid credentials, and they do not count it.
package access

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/netset"
)

// Networks describes the list of an allow or deny rule. Its addresses are in filter.Site.
type Networks struct {
	route    int // the index of its sets in filter.Site
	checksum [sha256.Size]byte
	text     string
	hasAll   bool // it has a network /0
}

// NewNetworks describes the list of a route, and retains neither the list nor its set. Explain
// shows only the first networks, because the list may come from a large file.
func NewNetworks(route int, list []netip.Prefix, set *netset.Set) Networks {
	const maxShown = 32
	text := cmp.Or(strings.Trim(fmt.Sprint(list[:min(len(list), maxShown)]), "[]"), "nobody")
	text += human.AndMore(len(list) - maxShown)
	hasAll := slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Bits() == 0 })
	return Networks{route, set.Checksum(), text, hasAll}
}

// HasEverybody reports whether the list has all of IPv4 or IPv6, as one that opens a path does.
func (n Networks) HasEverybody() bool { return n.hasAll }

func (n Networks) Identity() string              { return string(n.checksum[:]) }
func (n Networks) Outline() string               { return fmt.Sprint(n.checksum) }
func (n Networks) Explain(e *filter.Explanation) { e.Add(n.text) }

// Deny rejects the clients in its networks.
type Deny struct{ Networks }

func (d Deny) Admit(r *filter.Request) error {
	set, c := r.Site.Networks[d.route].Denied, r.Client.Client
	if !r.IsAnyClient() && (set.Contains(c) || set.Contains(node.ClientOf(c).Addr())) {
		return failure.New(failure.ClientDenied, nil)
	}
	return nil
}

// Allow rejects the clients outside its networks.
type Allow struct{ Networks }

func (a Allow) Admit(r *filter.Request) error {
	if !r.IsAnyClient() && !r.Site.Networks[a.route].Allowed.Contains(r.Client.Client) {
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
