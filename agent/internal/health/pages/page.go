package pages

import (
	"net/url"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// key identifies a page, a URL or a client. Those of pages are saved and sent to other agents, so
// the hash must not change.
type key uint64

const hashPrime = 1099511628211 // FNV-1a

func (k key) add(text string) key {
	for i := range len(text) {
		k = (k ^ key(text[i])) * hashPrime
	}
	return k
}

func newKey(parts ...string) (k key) {
	for _, p := range parts {
		k = k.add(p).add(" ")
	}
	return key(node.Mix(uint64(k)))
}

// addWithoutIDs is like add, but all words that contain a digit count as equal.
func (k key) addWithoutIDs(text string) key {
	wordStart, isID := k, false
	for i := range len(text) {
		switch c := text[i]; {
		case c == '/', c == '.', c == '?', c == '=':
			k = (k ^ key(c)) * hashPrime
			wordStart, isID = k, false
		case c == '&':
			return k
		case isID, '0' <= c && c <= '9':
			k, isID = (wordStart^'*')*hashPrime, true
		default:
			k = (k ^ key(c)) * hashPrime
		}
	}
	return k
}

// pageKey is equal for requests that differ only in IDs, or after the first query parameter. Many
// applications name their pages in that one, as in /index.php?route=cart.
func pageKey(farm key, method, host, target string) key {
	return key(node.Mix(uint64(farm.add(method).add(host).addWithoutIDs(target))))
}

// urlKey tells the URLs of a page apart.
func urlKey(page key, target string) key { return key(node.Mix(uint64(page.add(target)))) }

const maxLabelBytes = 100

// Describe names a client's page without its query and IDs, which may be secret.
func Describe(method, target string) string {
	if u, err := url.ParseRequestURI(target); err == nil { // an absolute one may have a password
		target = u.RequestURI()
	}
	return human.Truncate(method+" "+human.RedactPath(target), maxLabelBytes)
}
