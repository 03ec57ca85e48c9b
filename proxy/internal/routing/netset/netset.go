// Package netset holds the networks of an allow or deny list.
package netset

import (
	"crypto/sha256"
	"net/netip"

	"go4.org/netipx"
)

// Set is an immutable set of addresses. A lookup takes logarithmic time. A nil Set is empty.
type Set struct {
	addresses *netipx.IPSet
	checksum  [sha256.Size]byte
}

// New returns the union of the networks. It ignores invalid ones, which contain no address.
func New(networks []netip.Prefix) *Set {
	var b netipx.IPSetBuilder
	for _, n := range networks {
		b.AddPrefix(n)
	}
	addresses, _ := b.IPSet() // the error lists the invalid networks
	var text []byte
	for _, r := range addresses.Ranges() {
		text = append(r.AppendTo(text), ' ')
	}
	return &Set{addresses, sha256.Sum256(text)}
}

// Contains reports whether addr is in the set.
func (s *Set) Contains(addr netip.Addr) bool { return s != nil && s.addresses.Contains(addr) }

// Checksum identifies the addresses of the set, however they were written. It is zero for nil.
func (s *Set) Checksum() (sum [sha256.Size]byte) {
	if s == nil {
		return sum
	}
	return s.checksum
}

// Lists are the sets of one route. Either may be nil.
type Lists struct{ Allowed, Denied *Set }

// Cache builds a Set only once for routes that share one slice of networks.
type Cache map[sliceKey]*Set

type sliceKey struct {
	first *netip.Prefix
	size  int
}

// Get returns the Set of the networks, or nil for a nil slice.
func (c Cache) Get(networks []netip.Prefix) *Set {
	if networks == nil {
		return nil
	}
	var key sliceKey
	if len(networks) > 0 {
		key = sliceKey{&networks[0], len(networks)}
	}
	if c[key] == nil {
		c[key] = New(networks)
	}
	return c[key]
}
