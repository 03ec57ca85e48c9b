package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/internal/copies/sitemap"
)

const maxSampledFiles, maxSampledBytes = 16, 1 << 20

// PageSample has the paths and queries that a site's sitemaps list, with a slice for each file.
type PageSample [][]string

// SamplePages reads the beginning of a site's sitemaps, from the first of the usual paths that has
// any. get requests a file without following redirects. It should ask the site's own server,
// whichever host the URL names.
func SamplePages(get func(*url.URL) (*http.Response, error)) (sample PageSample) {
	files := 0
	getSome := func(file *url.URL) (*http.Response, error) {
		files++
		if files > maxSampledFiles {
			return nil, errors.New("the sample is complete")
		}
		res, err := get(file)
		if err == nil {
			res.Body = struct {
				io.Reader
				io.Closer
			}{io.LimitReader(res.Body, maxSampledBytes), res.Body}
		}
		return res, err
	}
	for _, start := range UsualSitemaps() {
		var current *url.URL
		walk, isListed := sitemap.NewWalk(nil, start), map[string]bool{}
		walk.Run(getSome, func(e sitemap.Entry) {
			target := e.URL.RequestURI()
			if !walk.Add(e) || isListed[target] || !isPlainTarget(target) {
				return
			}
			if walk.File() != current {
				current, sample = walk.File(), append(sample, nil)
			}
			sample[len(sample)-1], isListed[target] = append(sample[len(sample)-1], target), true
		})
		if len(sample) > 0 {
			break
		}
	}
	return sample
}

// UsualSitemaps returns the paths at which applications publish their sitemaps. It begins with the
// file that names the others.
func UsualSitemaps() []string {
	return []string{"/robots.txt", "/sitemap.xml", "/wp-sitemap.xml", "/sitemap_index.xml", "/sitemap-index.xml"}
}

// isPlainTarget reports whether a configuration file can hold a path and query as they are.
func isPlainTarget(target string) bool {
	return strings.HasPrefix(target, "/") && !strings.ContainsFunc(target, func(c rune) bool { return c <= ' ' || c > '~' || c == '$' })
}

// Pick returns a page of each kind. It takes the files in turn, because applications write one for
// posts, one for products, and so on. To replace some pages of a list, pass the ones that are kept
// and the ones that are dead: it then skips the kinds of the former, and begins with those of the
// latter.
func (s PageSample) Pick(kept, dead []string) []string {
	var turns [][]string
	for _, list := range s {
		isTaken, turn := map[string]bool{"": true}, 0
		for _, target := range kept {
			if slices.Contains(list, target) {
				isTaken[kindOfPage(target)] = true
			}
		}
		for _, target := range list {
			if isTaken[kindOfPage(target)] || slices.Contains(dead, target) {
				continue
			}
			if turn == len(turns) {
				turns = append(turns, nil)
			}
			turns[turn], isTaken[kindOfPage(target)] = append(turns[turn], target), true
			turn++
		}
	}
	rank := func(target string) uint { // the index of a dead page of its kind, or else the highest
		return uint(slices.IndexFunc(dead, func(d string) bool { return kindOfPage(d) == kindOfPage(target) }))
	}
	picked := slices.Concat(turns...)
	slices.SortStableFunc(picked, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return picked
}

// kindOfPage is equal for pages that probably share a template. It is "" for / and for files.
func kindOfPage(target string) string {
	urlPath, query, _ := strings.Cut(target, "?")
	if target == "/" || node.FileTypeOf(strings.TrimPrefix(path.Ext(urlPath), ".")) != node.FileNone {
		return ""
	}
	segments := strings.Split(strings.Trim(urlPath, "/"), "/")
	if len(segments) == 1 || strings.ContainsAny(segments[0], "0123456789") { // a title or a year
		segments[0] = ""
	}
	parameter, _, _ := strings.Cut(query, "=")
	return fmt.Sprint(segments[0], " ", len(segments), " ", parameter)
}
