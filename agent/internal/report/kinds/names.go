package kinds

import (
	"hash/maphash"
	"maps"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"backhand/agent/internal/health/pages"
	"backhand/gossip/text/human"
	"backhand/status/history"
)

// A kind's name is that of its page, as pages.Describe gives it, and its view or else the name of its
// first query parameter. From left to right, each part either stays or becomes *, depending on its
// siblings: the parts in the same place of otherwise similar names.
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
}

func newNamer() namer {
	return namer{maphash.MakeSeed(), map[uint64]part{}, map[uint64]*siblings{}}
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
	method, path, _ := strings.Cut(pages.Describe(r.method, r.target), " ")
	if method == http.MethodHead {
		method = http.MethodGet
	}
	segments := strings.Split(strings.Trim(path, "/"), "/")
	segments = segments[:min(len(segments), maxDepth)]
	hidePrivate(segments)

	place := maphash.String(n.seed, r.farm)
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
	if strings.HasSuffix(path, "/") && !strings.HasSuffix(kind.Name, "/") {
		kind.Name += "/"
	}
	if view := findView(r.target); view != "" {
		kind.Name += "?" + n.fold(r, &place, view, manyBranches)
	} else if parameter := FindParameter(r.target); parameter != "" {
		kind.Name += "?" + n.fold(r, &place, parameter, manyBranches) + "="
	}
	return kind
}

// siteOf returns the name in a Host header without "www.", or "" for an address.
func siteOf(host string) string {
	name := strings.ToLower((&url.URL{Host: host}).Hostname())
	if _, err := netip.ParseAddr(name); err == nil {
		return ""
	}
	return strings.TrimPrefix(name, "www.")
}

// viewParameter matches a query parameter by which common applications select one of a few views.
var viewParameter = regexp.MustCompile(
	`[?&]((?:action|option|view|task|do|route|module|controller|wc-ajax)=[a-zA-Z_/-]+|title=Special(?::|%3A)[a-zA-Z]+)(?:&|/|$)`)

// findView returns the first such parameter with its value, or "".
func findView(target string) string {
	if !strings.Contains(target, "?") {
		return ""
	}
	m := viewParameter.FindStringSubmatch(target)
	if m == nil {
		return ""
	}
	name, value, _ := strings.Cut(m[1], "=")
	return name + "=" + human.RedactPath(value)
}

// FindParameter returns the name of the first query parameter that does not just tell a link's
// origin. That is * if the name may be secret, and "" without a parameter.
func FindParameter(target string) string {
	_, query, _ := strings.Cut(target, "?")
	for parameter := range strings.SplitSeq(query, "&") {
		name, _, hasValue := strings.Cut(parameter, "=")
		switch {
		case name == "", strings.HasPrefix(name, "utm_"), strings.HasSuffix(name, "clid"):
		case !hasValue, strings.Contains(name, "/"): // it may be a value
			return wildcard
		default:
			name, _, _ = strings.Cut(name, "%5B") // as in filter[color]
			return human.RedactPath(name)
		}
	}
	return ""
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
