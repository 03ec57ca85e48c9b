package setup

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"net/url"
	"strings"

	"backhand/gossip/sampler"
)

// Setup needs only a sample of a site's pages.
const maxSitemaps, maxSitemapBytes = 12, 1 << 20

var usualSitemaps = []string{"/sitemap.xml", "/wp-sitemap.xml", "/sitemap_index.xml"}

// readSitemaps returns the paths in each of the origin's sitemaps, and the path of the first
// file. Whichever host a sitemap names, only the origin is asked.
func readSitemaps(ctx context.Context, origin sampler.OriginConfig) (lists [][]string, path string) {
	var named []string
	readPage(ctx, origin, "/robots.txt", func(body io.Reader) { named = parseRobots(body) })
	isRead := map[string]bool{}
	for _, first := range append(named, usualSitemaps...) {
		for queue := []string{first}; len(queue) > 0 && len(isRead) < maxSitemaps; queue = queue[1:] {
			if isRead[queue[0]] {
				continue
			}
			isRead[queue[0]] = true
			readPage(ctx, origin, queue[0], func(body io.Reader) {
				pages, others := parseSitemap(body)
				queue = append(queue, others...)
				if len(pages) > 0 {
					lists = append(lists, pages)
				}
			})
		}
		if len(lists) > 0 {
			return lists, first
		}
	}
	return nil, ""
}

// findSitemap returns the path of the origin's sitemap on one of the hosts, or "".
func findSitemap(ctx context.Context, origin sampler.OriginConfig, hosts []string) string {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout)
	defer cancel()
	for _, origin.Host = range hosts {
		if _, path := readSitemaps(ctx, origin); path != "" {
			return path
		}
	}
	return ""
}

// readPage calls read with the start of the body, if the origin responds with 200.
func readPage(ctx context.Context, origin sampler.OriginConfig, target string, read func(io.Reader)) {
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return
	}
	res, err := fetchPage(ctx, origin, u)
	if err != nil {
		return
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		read(io.LimitReader(res.Body, maxSitemapBytes))
	}
}

// parseRobots returns the paths of the sitemaps that a robots.txt names.
func parseRobots(r io.Reader) (sitemaps []string) {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ":")
		if strings.EqualFold(strings.Trim(name, "\ufeff \t"), "sitemap") {
			sitemaps = appendTarget(sitemaps, value)
		}
	}
	return sitemaps
}

// parseSitemap returns the paths in a sitemap or an index (sitemaps.org), up to its first error.
func parseSitemap(r io.Reader) (pages, sitemaps []string) {
	buffered := bufio.NewReader(r)
	r = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" {
		plain, err := gzip.NewReader(buffered)
		if err != nil {
			return nil, nil
		}
		r = io.LimitReader(plain, maxSitemapBytes)
	}
	type entry struct {
		Location string `xml:"loc"`
	}
	var file struct {
		Pages    []entry `xml:"url"`
		Sitemaps []entry `xml:"sitemap"`
	}
	_ = xml.NewDecoder(r).Decode(&file) // a long one is cut off
	for _, e := range file.Pages {
		pages = appendTarget(pages, e.Location)
	}
	for _, e := range file.Sitemaps {
		sitemaps = appendTarget(sitemaps, e.Location)
	}
	return pages, sitemaps
}

// appendTarget appends the path and query of a URL, if the configuration can hold them as they are.
func appendTarget(all []string, location string) []string {
	u, err := url.Parse(strings.TrimSpace(location))
	if err != nil || !strings.HasPrefix(u.EscapedPath(), "/") {
		return all
	}
	isSpecial := func(c rune) bool { return c <= ' ' || c > '~' || c == '$' }
	if strings.ContainsFunc(u.RequestURI(), isSpecial) {
		return all
	}
	return append(all, u.RequestURI())
}
