// Package pagekey decides which requests are for the same page. The status, slowness, hangs,
// deployments and the costs all use its answer.
//
// A page is a farm, a method, a host, a path and one query parameter. Words that contain a digit are
// IDs, and count as equal. The parameter is the one that selects a view, as in
// /index.php?title=Jam&action=history. Without one, it is the name of the first.
package pagekey

import (
	"strings"

	"backhand/gossip/node"
)

// Key identifies a page.
type Key struct {
	// OnSite is saved and sent to other agents, so its hash must not change.
	OnSite uint64
	// AnySite is equal for all hosts, because one application may serve thousands of them.
	AnySite uint64
}

// Of returns the key of a request. It does not allocate.
func Of(farm, method, host, target string) Key {
	path, query, _ := strings.Cut(target, "?")
	return begin(Hash(farm), method, host).addWithoutIDs(path).end(findSelector(path, query))
}

// Parent returns the key that a page shares with its siblings: the other views of its script, or
// else the other pages of its directory. Most pages of a blog are too rare to have a history.
func Parent(farm, method, host, target string) Key {
	path, query, _ := strings.Cut(target, "?")
	s := findSelector(path, query)
	if s.view == "" {
		path = path[:strings.LastIndexByte(strings.TrimSuffix(path, "/"), '/')+1]
	}
	return begin(^Hash(farm), method, host).addWithoutIDs(path).end(selector{name: s.name})
}

// Hash returns a hash of some words that is equal on all agents and in all releases.
func Hash(words ...string) (h uint64) {
	for _, w := range words {
		h = extend(extend(h, w), " ")
	}
	return node.Mix(h)
}

// URL returns a hash that tells the URLs of the page apart. Like OnSite, it must not change.
func (k Key) URL(target string) uint64 { return node.Mix(extend(k.OnSite, target)) }

const prime = 1099511628211 // FNV-1a

func extend(h uint64, text string) uint64 {
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * prime
	}
	return h
}

func begin(farm uint64, method, host string) Key {
	h := extend(farm, method)
	return Key{extend(h, host), h}
}

func (k Key) add(c byte) Key {
	return Key{(k.OnSite ^ uint64(c)) * prime, (k.AnySite ^ uint64(c)) * prime}
}

// addWithoutIDs adds a text in which each word with a digit counts as *.
func (k Key) addWithoutIDs(text string) Key {
	wordStart, isID := k, false
	for i := range len(text) {
		switch c := text[i]; {
		case c == '/', c == '.', c == '=':
			k = k.add(c)
			wordStart, isID = k, false
		case isID, '0' <= c && c <= '9':
			k, isID = wordStart.add('*'), true
		default:
			k = k.add(c)
		}
	}
	return k
}

func (k Key) end(s selector) Key {
	switch {
	case s.view != "":
		k = k.add('?').addWithoutIDs(s.name).add('=').addWithoutIDs(s.view)
	case s.name != "":
		k = k.add('?').addWithoutIDs(s.name).add('=').add('*')
	}
	return Key{node.Mix(k.OnSite), node.Mix(k.AnySite)}
}
