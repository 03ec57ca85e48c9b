// Package overload describes the requests that wait for an overloaded farm. It remembers which
// clients have behaved like visitors, and finds the group that causes most of the waiting.
package overload

import (
	"hash/maphash"
	"net/netip"
	"strings"

	"backhand/gossip/admit"
	"backhand/gossip/text/human"
)

// Source holds the groups to which a request belongs.
type Source struct {
	Network    netip.Prefix
	Kind       Kind
	Reputation Reputation
}

// Kind is equal for requests that look alike, wherever they come from. No header earns a
// preference: the kind that takes most of a server goes last, whichever it is.
type Kind struct {
	Host           string
	IsGet, IsFile  bool
	IsCopier       bool // it claims to be an agent's request for a copy
	IsNavigation   bool // it has the headers with which a browser loads a page
	IsReload       bool // a navigation with Cache-Control
	HasCredentials bool // a cookie or an Authorization header
	Referer        Referer
}

// Referer classifies a Referer header.
type Referer uint8

// The classes of Referer.
const (
	NoReferer Referer = iota
	OwnReferer
	ForeignReferer
)

// ClassifyReferer compares the value of a Referer header with the request's host name.
func ClassifyReferer(value, host string) Referer {
	if value == "" {
		return NoReferer
	}
	_, rest, _ := strings.Cut(value, "://")
	if rest, ok := strings.CutPrefix(rest, host); ok && (rest == "" || strings.Contains("/:?#", rest[:1])) {
		return OwnReferer
	}
	return ForeignReferer
}

// seed keeps clients from choosing which other groups share their counters.
var seed = maphash.MakeSeed()

// Groups returns the request's groups for a queue.
func (s Source) Groups() admit.QueueGroups {
	return admit.QueueGroups{
		Network: uint32(maphash.Comparable(seed, s.Network)),
		Kind:    uint32(maphash.Comparable(seed, s.Kind)),
		File:    s.Kind.IsFile, Navigation: s.Kind.IsNavigation, Standing: uint8(s.Reputation),
	}
}

// String returns a description for the operator.
func (k Kind) String() string {
	method, credentials := "GET requests", "without cookies"
	if !k.IsGet {
		method = "requests other than GET"
	}
	switch {
	case k.IsFile:
		method += " of files"
	case k.IsNavigation:
		method = "page loads"
	}
	if k.HasCredentials {
		credentials = "with cookies or credentials"
	}
	referer := [...]string{"no Referer", "a Referer of that site", "a Referer of another site"}[k.Referer]
	return method + " for " + human.Printable(k.Host) + " " + credentials + " and with " + referer
}
