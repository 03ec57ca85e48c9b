package proxy

import (
	"net/http"
	"net/url"

	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/copies/sitemap"
	"backhand/proxy/route"
)

// ReadSitemap reads a sitemap at once, by the rules of [Proxy.RenewCopies], and fetches no page.
// It shares the memory with a number of others. If it has no hosts, those of all URLs count. get
// requests a file without following redirects.
//
// ReadSitemap calls visit for each URL that a file lists, with the reason why that would get no
// copy, or "". It returns why the sitemap could not be used, or not all of it, or else "".
func (h *Proxy) ReadSitemap(m route.Sitemap, others int, get func(*url.URL) (*http.Response, error), visit func(file, page *url.URL, skip string)) (problem string) {
	walk, isListed, urls, used := sitemap.NewWalk(m.Hosts, m.Path), map[string]bool{}, 0, 0
	add := func(e sitemap.Entry) {
		if walk.Add(e) {
			urls++
		}
		if e.IsSitemap || isListed[e.URL.Host+e.URL.RequestURI()] {
			return
		}
		isListed[e.URL.Host+e.URL.RequestURI()] = true
		skip := walk.Skip(e.URL)
		switch {
		case skip != "":
		case h.locateURL(e.URL, true).Keep <= 0:
			skip = "behind an access rule or a redirect, or on a route without keep_copies"
		case used >= copies.MaxListed(h.memory, 1+others):
			skip = "beyond the memory for copies"
		default:
			used++
		}
		visit(walk.File(), e.URL, skip)
	}
	walk.Run(get, add)
	return walk.Problem(urls, used)
}
