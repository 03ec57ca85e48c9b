package setup

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"backhand/agent"
	"backhand/agent/healthcheck"
	"backhand/proxy"
)

const (
	maxAddedPages = 4
	maxPageTrials = 3 * maxAddedPages
)

// findCheckPages returns the home page and some working pages of different kinds from the origin's
// sitemap, or nil if it finds none.
func findCheckPages(ctx context.Context, origin healthcheck.Config) []string {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout)
	defer cancel()
	pages := append([]string{"/"}, findPages(ctx, origin, maxAddedPages, nil, nil)...)
	if len(pages) == 1 {
		return nil
	}
	return pages
}

// findPages returns up to n working pages from the origin's sitemap; see [proxy.PageSample.Pick].
func findPages(ctx context.Context, origin healthcheck.Config, n int, kept, dead []string) []string {
	sample := proxy.SamplePages(func(file *url.URL) (*http.Response, error) { return fetchPage(ctx, origin, file) })
	candidates := sample.Pick(kept, dead)
	// The home page shows which candidates merely lead there.
	working, _ := agent.TryPages(ctx, origin, append([]string{"/"}, candidates[:min(len(candidates), maxPageTrials)]...))
	working = slices.DeleteFunc(working, func(target string) bool { return target == "/" })
	return working[:min(len(working), n)]
}

// replaceDeadPages replaces the check_pages of a farm that are gone or locked by others from
// its sitemap. A site that is locked or has lost its pages has none, and so keeps its list.
func (w *wizard) replaceDeadPages(farm string) error {
	serve, before := findServe(w.parsed, farm), w.parsed.CheckPages[farm]
	if serve == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(w.ctx, sitemapTimeout)
	defer cancel()
	origin := healthcheck.Config{URL: serve.Origin, Host: serve.CheckHost}
	for _, site := range w.parsed.Sites {
		if site.Farm == farm {
			origin.Host = cmp.Or(origin.Host, cmp.Or(site.ExactNames()...))
		}
	}
	_, dead := agent.TryPages(ctx, origin, before)
	kept := slices.DeleteFunc(slices.Clone(before), func(target string) bool { return slices.Contains(dead, target) })
	if len(dead) == 0 {
		return nil
	}
	added := findPages(ctx, origin, len(dead), kept, dead)
	note := fmt.Sprintf("note: edit check_pages of the farm %s by hand, because these entries are gone or locked: %s. "+
		"The sitemap has no other page of their kinds, or the list has variables.", farm, strings.Join(dead, ", "))
	w.editTables("serve", func(t *configText) {
		isSpelledOut := slices.Contains(t.listStrings("farm"), farm) && slices.Equal(t.listStrings("check_pages"), before)
		if isSpelledOut && len(added) > 0 {
			t.set("", "check_pages", tomlList(slices.Concat(kept, added)), "")
			note = fmt.Sprintf("check_pages now has %s in place of %s.", strings.Join(added, ", "), strings.Join(dead, ", "))
		}
	})
	fmt.Fprintln(w.out, note)
	return w.parseText()
}

func describeCheckPages(pages []string) string {
	if len(pages) == 0 {
		return "List one page of each kind in check_pages in [[serve]]. No sitemap named any, so the agent\n" +
			"will try only / for each release and after an error."
	}
	return "For each release and after an error, it will try these pages (check_pages):\n  " +
		strings.Join(pages, "\n  ")
}
