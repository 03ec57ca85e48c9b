package candidacy

import (
	"fmt"
	"strings"

	"backhand/gossip/node"
)

// maxHashKeyNameLen limits the name of a cookie, query parameter or header, in bytes.
const maxHashKeyNameLen = 64

func byHash() Spec {
	return Spec{
		Name: "byHash", Usage: "byHash KEY",
		Doc: "Sorts by a consistent hash, so that requests with the same key go to the same " +
			"member. Every front makes the same choice.\n\n" +
			"KEY is `path`, `host`, `client` (the IP address), `cookie:NAME`, `query:NAME` or " +
			"`header:NAME`. If the name occurs more than once, the first value is used. If the " +
			"key is missing or empty, the order does not change.\n\n" +
			"Keys are spread evenly, regardless of weights. When a member is removed, only its " +
			"own keys move, each to its second choice.",
		Source: sourceBackhand + "; rendezvous hashing: Thaler and Ravishankar, 1998", Example: "byHash path",
		Make: makeByHash,
	}
}

func makeByHash(a *Args) Step {
	k := parseHashKey(a)
	isSticky := k.kind != "path" && k.kind != "host" // those two serve caches, not clients
	score := func(key uint64, m *node.Member) uint64 { return node.Mix(key ^ m.Hash) }
	// The highest score sorts first.
	rank := func(key uint64, m *node.Member) float64 { return -float64(score(key, m)) }
	return Step{
		hashes: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			key, ok := k.hashRequest(req)
			if !ok {
				return in
			}
			req.Bound = req.Bound || isSticky
			return sortBy(in, func(m *node.Member) float64 { return rank(key, m) })
		},
		First: func(req *Request, in []*node.Member) []*node.Member {
			key, ok := k.hashRequest(req)
			if !ok {
				return in
			}
			req.Bound = req.Bound || isSticky
			return moveMinToFront(in, func(m *node.Member) float64 { return rank(key, m) })
		},
		Note: func(req *Request, m *node.Member) string {
			key, ok := k.hashRequest(req)
			if !ok {
				return "no " + k.text
			}
			return fmt.Sprintf("hash %04x", score(key, m)>>48)
		},
	}
}

// hashKey selects the part of a request that is hashed.
type hashKey struct {
	text string // as configured
	kind string
	name string // of the cookie, query parameter or header
}

func parseHashKey(a *Args) hashKey {
	k := hashKey{text: a.Need("KEY")}
	hasName := false
	k.kind, k.name, hasName = strings.Cut(k.text, ":")
	k.kind = strings.ToLower(k.kind)
	switch k.kind {
	case "path", "host", "client":
		if !hasName {
			return k
		}
	case "cookie", "header":
		if isHTTPToken(k.name) && len(k.name) <= maxHashKeyNameLen {
			return k
		}
	case "query":
		if k.name != "" && len(k.name) <= maxHashKeyNameLen {
			return k
		}
	}
	a.Fail("KEY is %q, want path, host, client, cookie:NAME, query:NAME or header:NAME, with a "+
		"NAME of at most %d bytes", k.text, maxHashKeyNameLen)
	return k
}

// isHTTPToken reports whether s is a valid header or cookie name (RFC 9110, section 5.6.2).
func isHTTPToken(s string) bool {
	ok := func(r rune) bool {
		return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || strings.ContainsRune("!#$%&'*+-.^_`|~", r)
	}
	return s != "" && strings.IndexFunc(s, func(r rune) bool { return !ok(r) }) < 0
}

// hashRequest returns the hash of the request's key, and whether the key is present.
func (k hashKey) hashRequest(req *Request) (hash uint64, ok bool) {
	switch k.kind {
	case "path":
		return hashString(req.Path)
	case "host":
		return hashString(req.Host)
	case "client":
		b := req.Client.As16() // an IPv4 address and its IPv4-mapped form hash alike
		return hashBytes(b[:]), req.Client.IsValid()
	}
	var values []string
	switch k.kind {
	case "cookie":
		values = req.cookieValues(k.name)
	case "query":
		values = req.queryValues(k.name)
	default:
		values = req.headerValues(k.name)
	}
	if len(values) == 0 {
		return 0, false
	}
	return hashString(values[0])
}

func hashString(s string) (hash uint64, ok bool) { return hashBytes(s), s != "" }

// hashBytes is FNV-1a. All hosts and versions must compute the same value. The hash is not keyed,
// so a client that controls the input can choose its member.
func hashBytes[T string | []byte](s T) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := uint64(offset)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * prime
	}
	return h
}
