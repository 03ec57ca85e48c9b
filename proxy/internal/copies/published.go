package copies

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/flate"
	"golang.org/x/net/html"

	"backhand/proxy/h1"
)

// A link can vote, log out or be a secret. So outside a crowd, the agent requests only a URL that the
// site has published: its home page, a page that the configuration or a sitemap names, a file that a
// copy embeds, and whatever the application marks as cacheable for everybody.

// isPublished reports whether a URL may have a copy for outages. e is its entry, and may be nil.
func (s *Store) isPublished(k Key, e *entry) bool {
	if e != nil && (e.source != nil || (e.copy != nil && isPublic(e.copy.header))) {
		return true
	}
	return k.isHome() || s.embedded[hashURL(k.Host, k.Target, k.IsPage)] > 0 || s.isNamed(k, e)
}

// isNamed lets a copy outlast the members that have named its page. e may be nil.
func (s *Store) isNamed(k Key, e *entry) bool {
	isNamed, isKnown := s.opt.IsNamed(k)
	if e == nil || e.key != k {
		return isNamed
	}
	if isKnown {
		e.wasNamed = isNamed
	}
	return e.wasNamed
}

var (
	publicDirective  = regexp.MustCompile(`(?i)\bpublic\b|\b(max-age|s-maxage)="?0*[1-9]`)
	privateDirective = regexp.MustCompile(`(?i)\b(private|no-cache|no-store)\b`)
)

// isPublic reports whether a response's headers invite shared caches to store it.
func isPublic(fields []h1.Field) (found bool) {
	for _, f := range fields {
		if isListed(cachingHeaders, f.Name) {
			if privateDirective.Match(f.Value) {
				return false
			}
			found = found || publicDirective.Match(f.Value)
		}
	}
	return found
}

// urlHash identifies a URL, however a page and a browser escape it.
type urlHash uint64

func hashURL(host, target string, isPage bool) urlHash {
	type identity struct {
		host, target string
		isPage       bool
	}
	if plain, err := url.PathUnescape(target); err == nil {
		target = plain
	}
	return urlHash(maphash.Comparable(seed, identity{strings.ToLower(host), target, isPage}))
}

// updateEmbedded publishes what e embeds now, in place of what it did. A home page that redirects
// stands for its destination.
func (s *Store) updateEmbedded(e *entry) {
	var now []urlHash
	if e.copy != nil {
		now = e.copy.embeds
	} else if f := e.forward; f != nil {
		now = []urlHash{hashURL(f.to.Host, f.to.Target, true)}
	}
	for _, h := range now {
		s.embedded[h]++
	}
	for _, h := range e.embeds {
		s.embedded[h]--
		if s.embedded[h] == 0 {
			delete(s.embedded, h)
		}
	}
	e.embeds = now
}

// maxEmbeds limits the files that one page or style sheet publishes.
const maxEmbeds = 1000

// findEmbeds sets c.embeds, before the copy is shared. k is its key.
func (c *Copy) findEmbeds(k Key) {
	base, err := url.Parse(k.Scheme + "://" + k.Host + k.Target)
	if err != nil || (!c.isHTML() && c.mediaType != "text/css") {
		return
	}
	// The stream lacks its last block, so it always ends with an error.
	text, _ := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(c.gzipped[gzipHeaderSize:])), MaxBody))
	var references []string
	if c.isHTML() {
		base, references = listHTMLReferences(base, text)
	} else {
		references = appendCSSReferences(nil, text)
	}
	var all []urlHash
	for _, reference := range references {
		if u, err := base.Parse(strings.TrimSpace(reference)); err == nil && u.Host != "" && len(all) < maxEmbeds {
			all = append(all, hashURL(u.Host, Target(cmp.Or(u.EscapedPath(), "/"), u.RawQuery), false))
		}
	}
	slices.Sort(all)
	c.embeds = slices.Clone(slices.Compact(all))
}

// embeddingRelation matches the kinds of <link> that a browser loads to show the page.
var embeddingRelation = regexp.MustCompile(`(?i)stylesheet|icon|preload`)

// listHTMLReferences returns the URLs of a page's styles, scripts and images, and their base.
func listHTMLReferences(base *url.URL, page []byte) (_ *url.URL, all []string) {
	tokens, inStyle := html.NewTokenizer(bytes.NewReader(page)), false
	for kind := tokens.Next(); kind != html.ErrorToken; kind = tokens.Next() {
		if inStyle && kind == html.TextToken {
			all = appendCSSReferences(all, tokens.Text())
		}
		inStyle = false
		if kind != html.StartTagToken && kind != html.SelfClosingTagToken {
			continue
		}
		tag := tokens.Token()
		inStyle = tag.Data == "style"
		embeds := func(a html.Attribute) bool { return a.Key == "rel" && embeddingRelation.MatchString(a.Val) }
		for _, a := range tag.Attr {
			switch key := strings.TrimPrefix(a.Key, "data-"); { // for images that a script loads lazily
			case key == "src" && tag.Data != "iframe", key == "poster":
				all = append(all, a.Val)
			case key == "href" && tag.Data == "link" && slices.ContainsFunc(tag.Attr, embeds):
				all = append(all, a.Val)
			case key == "href" && tag.Data == "base":
				if u, err := base.Parse(a.Val); err == nil {
					base = u
				}
			case key == "srcset":
				for _, m := range imageCandidate.FindAllStringSubmatch(a.Val, maxEmbeds) {
					all = append(all, m[1])
				}
			case key == "style":
				all = appendCSSReferences(all, []byte(a.Val))
			}
		}
	}
	return base, all
}

var (
	imageCandidate = regexp.MustCompile(`[\s,]*(\S*[^\s,])[^,]*`)
	cssReference   = regexp.MustCompile(`(?i)(?:url\(\s*["']?|@import\s*["'])([^"')]+)`)
)

func appendCSSReferences(all []string, css []byte) []string {
	for _, m := range cssReference.FindAllSubmatch(css, maxEmbeds) {
		all = append(all, string(m[1]))
	}
	return all
}
