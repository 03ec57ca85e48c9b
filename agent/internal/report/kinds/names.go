package kinds

import (
	"hash/maphash"
	"maps"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"backhand/gossip/pagekey"
	"backhand/gossip/text/human"
	"backhand/status/history"
)

// A kind's name is that of its page; see pagekey.Name. From left to right, each part either stays or
// becomes *, depending on its siblings: the parts in the same place of otherwise similar names.
const (
	// A part needs minHits successes to stay. A scanner asks for each URL once or twice. Until then,
	// its requests have no kind, unless it has many siblings.
	minHits = 3
	// So many siblings with minHits become one. Directories and sites are more often worth a name.
	manyLeaves, manyBranches = 8, 32
	// Among those, a part stays if its last minApartHits pages took apartFactor times more or less
	// than the others. A directory or a site also stays with apartShare of their pages.
	minApartHits, apartFactor, apartShare = 16, 2, 0.1

	maxParts     = 8192
	maxDepth     = 8
	maxPartBytes = 40
	wildcard     = "*"
)

// namer learns the kinds of pages. It is not safe for concurrent use.
type namer struct {
	seed     maphash.Seed
	parts    map[uint64]part
	siblings map[uint64]*siblings
	owners   map[uint64]bool // see hideOwner
}

func newNamer() namer {
	return namer{maphash.MakeSeed(), map[uint64]part{}, map[uint64]*siblings{}, map[uint64]bool{}}
}

// part is what is known of one host name, segment or parameter in one place.
type part struct {
	hits    float64
	excess  float64 // the recent mean of the logarithm of its time, less that of its siblings
	isApart bool
}

// siblings describes all parts in one place.
type siblings struct {
	hits               float64
	parts, established int // the latter have reached minHits
	// logTime is the recent mean of the parts that are not apart. It skips those in latest, so that
	// one busy page does not become the norm.
	logTime float64
	latest  [manyLeaves / 2]uint64
}

// request is what a namer works on.
type request struct {
	farm, method, site, target string
	logTime                    float64
	isSuccess                  bool // only those are learned from

	hasNoKind bool // set by the namer
}

// name returns the kind of a request. Its strings do not refer to those of r.
func (n *namer) name(r *request) history.Kind {
	method, page := human.Printable(r.method), pagekey.NameOf(r.target)
	if method == http.MethodHead {
		method = http.MethodGet
	}
	segments, isDirectory := page.Segments, false
	if last := len(segments) - 1; last > 0 && segments[last] == "" {
		segments, isDirectory = segments[:last], true
	}
	segments = segments[:min(len(segments), maxDepth)]

	place := maphash.String(n.seed, r.farm)
	n.hideOwner(r, page.Owner, segments)
	kind := history.Kind{Farm: strings.Clone(r.farm), Site: strings.Clone(n.fold(r, &place, r.site, manyBranches))}
	if kind.Site == wildcard {
		kind.Site = ""
	}
	if method != http.MethodGet {
		kind.Name = n.fold(r, &place, method, manyBranches) + " "
	}
	place += uint64(len(segments))
	for i, s := range segments {
		many := manyLeaves
		if i < len(segments)-1 || strings.HasSuffix(s, ".php") { // a script is a program of its own
			many = manyBranches
		}
		kind.Name += "/" + n.fold(r, &place, s, many)
	}
	if isDirectory {
		kind.Name += "/"
	}
	if name, isName := strings.CutSuffix(page.Parameter, "="); isName {
		kind.Name += "?" + n.fold(r, &place, name, manyBranches) + "="
	} else if name != "" {
		kind.Name += "?" + n.fold(r, &place, name, manyBranches)
	}
	return kind
}

// hideOwner learns the owners of a forge's repositories, and hides their profiles and the home pages
// of those repositories, which look like any other path.
func (n *namer) hideOwner(r *request, owner string, segments []string) {
	if owner != "" && r.isSuccess && len(n.owners) < maxParts {
		n.owners[pagekey.Hash(r.farm, owner)] = true
	}
	if n.owners[pagekey.Hash(r.farm, segments[0])] {
		copy(segments, []string{wildcard, wildcard})
	}
}

// siteOf returns the name in a Host header without "www.", or "" for an address.
func siteOf(host string) string {
	name := strings.ToLower((&url.URL{Host: host}).Hostname())
	if _, err := netip.ParseAddr(name); err == nil {
		return ""
	}
	return strings.TrimPrefix(name, "www.")
}

// fold returns a part of r's name or the wildcard, and advances place beyond it.
func (n *namer) fold(r *request, place *uint64, text string, many int) string {
	next := func(text string) uint64 {
		return maphash.Comparable(n.seed, [2]uint64{*place, maphash.String(n.seed, text)})
	}
	if text != "" && text != wildcard && !n.keeps(r, *place, next(text), many) {
		text = wildcard
	}
	*place = next(text)
	return human.Abbreviate(text, maxPartBytes)
}

// keeps learns from r, and reports whether the part with the given key stays in its name.
func (n *namer) keeps(r *request, place, key uint64, many int) bool {
	p, s := n.parts[key], n.siblings[place]
	if r.isSuccess {
		n.makeRoom()
		if s == nil {
			s = &siblings{logTime: r.logTime}
		}
		s.learn(&p, key, r.logTime)
		n.parts[key], n.siblings[place] = p, s
	}
	switch {
	case s == nil, p.hits == 0, p.hits < minHits && s.parts < many:
		r.hasNoKind = true
		return true // the parts after it are learned meanwhile
	case p.hits < minHits:
		return false
	}
	return s.established < many || p.isApart || (many == manyBranches && p.hits >= apartShare*s.hits)
}

func (s *siblings) learn(p *part, key uint64, logTime float64) {
	s.hits++
	p.hits++
	switch p.hits {
	case 1:
		s.parts++
	case minHits:
		s.established++
	}
	p.excess += (logTime - s.logTime - p.excess) / min(p.hits, minApartHits)
	limit := math.Log(apartFactor)
	if p.isApart {
		limit /= 2
	}
	p.isApart = p.hits >= minApartHits && math.Abs(p.excess) > limit
	if !slices.Contains(s.latest[:], key) && (!p.isApart || s.established < manyLeaves) {
		s.logTime += (logTime - s.logTime) / min(s.hits, manyLeaves)
		copy(s.latest[1:], s.latest[:])
		s.latest[0] = key
	}
}

// makeRoom forgets the rarest parts if there are too many.
func (n *namer) makeRoom() {
	if len(n.parts) < maxParts && len(n.siblings) < maxParts {
		return
	}
	for least := float64(minHits); max(len(n.parts), len(n.siblings)) > maxParts/2; least *= 2 {
		maps.DeleteFunc(n.parts, func(_ uint64, p part) bool { return p.hits < least })
		maps.DeleteFunc(n.siblings, func(_ uint64, s *siblings) bool { return s.hits < least })
	}
}
