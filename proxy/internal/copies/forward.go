package copies

import (
	"html"
	"net/http"
	"net/url"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// forward is the redirect of a home page. In an outage, a page with the same effect replaces it,
// which keeps the error status. The copy itself would have the wrong URL for its relative links.
type forward struct {
	to   Key
	page *Copy
}

// findLocation returns the destination of a redirect, or nil.
func findLocation(base *url.URL, res *h1.Response) *url.URL {
	location, isRedirect := res.Lookup("Location")
	if !isRedirect || res.Status/100 != 3 || len(location) > maxTarget {
		return nil
	}
	u, _ := base.Parse(string(location)) // nil after an error
	return u
}

// readForward returns the forward for the agent's response, or nil.
func (f *Fetch) readForward(res *h1.Response) *forward {
	u := findLocation(&url.URL{Scheme: f.Key.Scheme, Host: f.Key.Host, Path: homeTarget}, res)
	if u == nil || !f.Key.isHome() {
		return nil
	}
	to := f.store.opt.Locate(u, true)
	if u.Host == f.Key.Host {
		to.Key.Listener, to.Key.Scheme = f.Key.Listener, f.Key.Scheme
	}
	if to.Keep <= 0 || to.Key == f.Key {
		return nil
	}
	location := to.Key.Scheme + "://" + to.Key.Host + to.Key.Target
	body := []byte(`<!DOCTYPE html><a href="` + html.EscapeString(location) + `">Continue</a>`)
	page := &h1.Response{Status: http.StatusOK}
	headers.Add(page, "Content-Type", "text/html; charset=utf-8")
	headers.Add(page, "Refresh", "0; url="+location)
	r := recorder{copy: Copy{at: f.began}}
	defer r.release()
	if r.readHeader(page) != nil || !r.keepBody(&f.store.opt.Memory.Encoders, int64(len(body))) || r.write(body) != nil {
		return nil
	}
	c, err := r.finish()
	if err != nil {
		return nil
	}
	return &forward{to.Key, c}
}

// findForward returns the page that leads from e to a copy, or nil. It follows one further redirect,
// as from a site's other name.
func (s *Store) findForward(e *entry, now time.Time) *Copy {
	const maxRedirects = 2
	to := e
	for range maxRedirects {
		if to == nil || to.forward == nil {
			return nil
		}
		to = s.entries[to.forward.to]
		if to.isUsable(now) {
			return e.forward.page
		}
	}
	return nil
}

// isUsable reports whether e, which may be nil, has a copy for an outage.
func (e *entry) isUsable(now time.Time) bool {
	return e.hasCopy() && !e.isWithheld && now.Sub(e.copy.at) <= e.keep
}
