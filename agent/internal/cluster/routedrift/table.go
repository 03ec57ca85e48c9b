// Package routedrift finds the sites for which two fronts have different routes.
//
// Each front divides its sites into buckets, and announces one digest per bucket in every
// beat. While a bucket differs from a peer's, its beats also carry the digests of the sites in it,
// a page at a time. The size of a beat therefore does not depend on the number of sites.
package routedrift

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Site describes the routes for one host name.
type Site struct {
	Name   string // "" for the default site, which has the routes without a host
	Routes []byte // equal for equal routes
}

const (
	numBuckets = 64
	keyBits    = 40
	// defaultKey identifies the default site. It has bucket 0 to itself.
	defaultKey = 0
)

// entry is the digest of a site's routes.
type entry struct {
	key    uint64 // hash of the name; keyBits long
	digest uint16
}

func bucketOf(key uint64) int {
	if key == defaultKey {
		return 0
	}
	return 1 + int(key%(numBuckets-1))
}

func keyOf(name string) uint64 {
	if name == "" {
		return defaultKey
	}
	sum := sha256.Sum256([]byte(name))
	return max(1, binary.BigEndian.Uint64(sum[:])>>(64-keyBits))
}

// digestOf never returns 0, which stands for an empty bucket.
func digestOf(b []byte) uint16 {
	sum := sha256.Sum256(b)
	return max(1, binary.BigEndian.Uint16(sum[:]))
}

// summary is the part of an announcement that every beat carries.
type summary struct {
	isMember bool
	buckets  [numBuckets]uint16
}

// Table is the immutable list of one front's sites.
type Table struct {
	summary
	entries []entry  // sorted by key
	names   []string // parallel to entries
}

// NewTable returns the table of the sites, or nil if there are none. Agents are compared only if
// they agree in isMember.
//
// The default site has no name by which to recognize it. It is compared with a peer's only if the
// two have had another site or all their routes in common. A site with constant Routes can stand
// for any other sign that they belong together.
func NewTable(sites []Site, isMember bool) *Table {
	if len(sites) == 0 {
		return nil
	}
	type namedEntry struct {
		entry
		name string
	}
	var all []namedEntry
	for _, s := range sites {
		all = append(all, namedEntry{entry{keyOf(s.Name), digestOf(s.Routes)}, s.Name})
	}
	slices.SortFunc(all, func(a, b namedEntry) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.name, b.name))
	})
	t := &Table{isMember: isMember}
	var contents [numBuckets][]byte
	for _, e := range slices.CompactFunc(all, func(a, b namedEntry) bool { return a.key == b.key }) {
		t.entries, t.names = append(t.entries, e.entry), append(t.names, e.name)
		contents[bucketOf(e.key)] = appendEntry(contents[bucketOf(e.key)], e.entry)
	}
	for i, b := range contents {
		if b != nil {
			t.buckets[i] = digestOf(b)
		}
	}
	return t
}

func (t *Table) find(key uint64) (index int, found bool) {
	return slices.BinarySearchFunc(t.entries, key, func(e entry, key uint64) int {
		return cmp.Compare(e.key, key)
	})
}
