package setup

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy"
	"backhand/proxy/route"
)

const (
	sitemapTimeout = 20 * time.Second
	maxSkipReasons = 4
)

// newSitemapReader returns a handler that serves no clients, and has the memory of this host.
func newSitemapReader(site *proxy.Settings) *proxy.Proxy {
	empty := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	h := proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return empty }}, site)
	var host unix.Sysinfo_t
	if unix.Sysinfo(&host) == nil {
		h.SetRoom(proxy.Room{Memory: int64(host.Totalram) * int64(host.Unit)})
	}
	return h
}

// isPlainTarget reports whether the configuration can hold a path and query as they are.
func isPlainTarget(target string) bool {
	return strings.HasPrefix(target, "/") && !strings.ContainsFunc(target, func(c rune) bool { return c <= ' ' || c > '~' || c == '$' })
}

// sitemapReport says what the agent would make of a sitemap.
type sitemapReport struct {
	route.Sitemap
	pages   int // that get copies
	skipped []skippedURLs
	problem string
}

type skippedURLs struct {
	reason, example string
	count           int
}

func (r *sitemapReport) add(_, page *url.URL, skip string) {
	switch i := slices.IndexFunc(r.skipped, func(s skippedURLs) bool { return s.reason == skip }); {
	case skip == "":
		r.pages++
	case i >= 0:
		r.skipped[i].count++
	case len(r.skipped) < maxSkipReasons:
		r.skipped = append(r.skipped, skippedURLs{skip, strings.TrimPrefix(page.String(), "//"), 1})
	}
}

// findSitemap returns the path of a site's sitemap, or "". It prints which pages will get copies.
func (w *wizard) findSitemap(site config.Site) (path string) {
	hosts := slices.Sorted(slices.Values(site.ExactNames()))
	if len(hosts) == 0 {
		fmt.Fprintf(w.out, "A sitemap of the farm %s needs the site's name: give it with 'backhand setup --domain NAME'.\n", site.Farm)
		w.printUnlistedPages(site)
		return ""
	}
	origin, err := w.findOrigin(site.Farm, hosts[0])
	routes, routesErr := w.parsed.Site()
	if err := cmp.Or(err, routesErr); err != nil {
		fmt.Fprintf(w.out, "Cannot look for the sitemap of %s yet, because %v.\n"+
			"When the site works, run 'backhand setup --keep-copies'.\n", hosts[0], err)
		return ""
	}
	ctx, cancel := context.WithTimeout(w.ctx, sitemapTimeout)
	defer cancel()
	get := func(file *url.URL) (*http.Response, error) {
		origin.Host = file.Host
		return fetchPage(ctx, origin, file)
	}
	var best sitemapReport
	for _, path := range proxy.UsualSitemaps() {
		r := sitemapReport{Hosts: hosts, Path: path}
		r.problem = newSitemapReader(routes).ReadSitemap(r.Sitemap, len(w.parsed.Sitemaps), get, r.add)
		if r.pages > 0 {
			w.printSitemap(r)
			return path
		}
		if len(r.skipped) > len(best.skipped) || best.Path == "" {
			best = r
		}
	}
	w.printSitemap(best)
	w.printUnlistedPages(site)
	return ""
}

// printUnlistedPages says which pages of a site get copies without a sitemap.
func (w *wizard) printUnlistedPages(site config.Site) {
	pages := slices.Compact(slices.Sorted(slices.Values(append([]string{"/"}, w.parsed.CheckPages[site.Farm]...))))
	fmt.Fprintf(w.out, "Pages that get copies once they are visited: %d (%s). So does any that the application\n"+
		"marks as public in Cache-Control; see copies.md in the manual.\n", len(pages), strings.Join(pages, " "))
}

func (w *wizard) printSitemap(r sitemapReport) {
	switch name := r.Hosts[0] + r.Path; {
	case r.pages > 0:
		fmt.Fprintf(w.out, "Pages that get copies without a visitor, from the sitemaps at %s: %d\n"+
			"A page that the application marks no-store gets none.\n", name, r.pages)
	case len(r.skipped) > 0:
		fmt.Fprintf(w.out, "The agent could use no page of the sitemaps at %s.\n", name)
		r.problem = ""
	default:
		fmt.Fprintf(w.out, "Found no sitemap of %s.\n", r.Hosts[0])
		r.problem = r.Path + ": " + r.problem
	}
	for _, s := range r.skipped {
		fmt.Fprintln(w.out, " ", human.Printable(fmt.Sprintf("%d skipped, such as %.100s: they are %.100s", s.count, s.example, s.reason)))
	}
	if r.problem != "" {
		fmt.Fprintf(w.out, "  %.200s\n", human.Printable(r.problem))
	}
}
