package setup

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

const (
	maxAddedPages = 4
	maxPageTrials = 3 * maxAddedPages
)

// findCheckPages returns the home page and some working pages of different kinds from the origin's
// sitemap, or nil if it finds none.
func findCheckPages(ctx context.Context, origin sampler.OriginConfig) []string {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout)
	defer cancel()
	candidates, pages := pickKinds(sampleSitemaps(ctx, origin)), []string{"/"}
	for _, target := range candidates[:min(len(candidates), maxPageTrials)] {
		if len(pages) <= maxAddedPages && !slices.Contains(pages, target) && fetchStatus(ctx, origin, target) == http.StatusOK {
			pages = append(pages, target)
		}
	}
	if len(pages) == 1 {
		return nil
	}
	return pages
}

// fetchStatus returns the status of a page, or 0 without a response.
func fetchStatus(ctx context.Context, origin sampler.OriginConfig, target string) int {
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return 0
	}
	res, err := fetchHeaders(ctx, origin, u)
	if err != nil {
		return 0
	}
	return res.StatusCode
}

func describeCheckPages(pages []string) string {
	if len(pages) == 0 {
		return "List one page of each kind in check_pages in [[serve]]. No sitemap named any, so the agent\n" +
			"will try only / for each release and after an error."
	}
	return "For each release and after an error, it will try these pages (check_pages):\n  " +
		strings.Join(pages, "\n  ")
}

// pickKinds returns a page of each kind. It takes the sitemaps in turn, because applications write
// one for posts, one for products, and so on.
func pickKinds(sitemaps [][]string) []string {
	var turns [][]string
	for _, list := range sitemaps {
		isTaken := map[string]bool{}
		for _, target := range list {
			kind := kindOfPage(target)
			if kind == "" || isTaken[kind] {
				continue
			}
			turn := len(isTaken)
			if turn == len(turns) {
				turns = append(turns, nil)
			}
			turns[turn], isTaken[kind] = append(turns[turn], target), true
		}
	}
	return slices.Concat(turns...)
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
