package sitemap

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/gossip/node"
)

const (
	// maxFiles limits the requests of one walk, with redirects.
	maxFiles = 200
	// MaxHosts limits the host names on which it begins.
	MaxHosts = 8
)

// ErrIncomplete is the error of a body that has not arrived in full.
var ErrIncomplete = errors.New("the response was incomplete")

// Walk is one pass over the files of a sitemap, through its indexes and redirects. The caller
// requests each [Walk.File], passes its entries to [Walk.Add], and then calls [Walk.End].
type Walk struct {
	// IsIncomplete is set if a page that is missing may still be published.
	IsIncomplete bool

	hosts []string
	path  string
	files []*url.URL
	next  int // in files

	problem  string // the first
	whyEmpty string // a problem only if there are no pages
}

// NewWalk returns a walk that begins at the path on each host. It leaves these hosts only if there
// are none.
func NewWalk(hosts []string, path string) *Walk {
	w := &Walk{hosts: hosts, path: path}
	if len(hosts) == 0 {
		hosts = []string{"localhost"}
	}
	for _, host := range hosts[:min(len(hosts), MaxHosts)] {
		if u, err := url.Parse("//" + host + path); err == nil {
			w.addFile(u)
		}
	}
	return w
}

// File returns the file that is next, or nil at the end.
func (w *Walk) File() *url.URL {
	if w.next == len(w.files) {
		return nil
	}
	return w.files[w.next]
}

// Advance moves past the file that is next.
func (w *Walk) Advance() { w.next++ }

// Run requests all files with get, which must not follow redirects. It calls add with their
// entries, which must pass them to [Walk.Add].
func (w *Walk) Run(get func(*url.URL) (*http.Response, error), add func(Entry)) {
	for file := w.File(); file != nil; file = w.File() {
		if res, err := get(file); err != nil {
			w.End(file, 0, nil, err)
		} else {
			var location *url.URL
			if text := res.Header.Get("Location"); res.StatusCode/100 == 3 && text != "" {
				location, _ = file.Parse(text) // nil after an error
			} else if res.StatusCode == http.StatusOK {
				err = Read(file, res.Body, add)
			}
			res.Body.Close()
			w.End(file, res.StatusCode, location, err)
		}
		w.Advance()
	}
}

// Skip returns why the URL is no page of the site, or "". It is safe for concurrent use.
func (w *Walk) Skip(u *url.URL) string {
	switch kind := node.FileTypeOf(strings.TrimPrefix(path.Ext(u.Path), ".")); {
	case !w.hasHost(u):
		return "on " + u.Host + ", which is no name of the site"
	case kind == node.FileDownload, kind == node.FileMedia, kind == node.FileAsset: // an article may be called Node.js
		return "files, such as documents or images"
	}
	return ""
}

func (w *Walk) hasHost(u *url.URL) bool {
	return len(w.hosts) == 0 || slices.Contains(w.hosts, strings.ToLower(u.Hostname()))
}

// Add records an entry of the current file, and reports whether it is on the site and no sitemap.
func (w *Walk) Add(e Entry) bool {
	if e.IsSitemap || !w.hasHost(e.URL) {
		w.addFile(e.URL)
		return false
	}
	return true
}

func (w *Walk) addFile(u *url.URL) {
	isSame := func(o *url.URL) bool {
		return (o.Host == u.Host || len(w.hosts) == 0) && o.RequestURI() == u.RequestURI()
	}
	switch {
	case !w.hasHost(u):
		w.whyEmpty = cmp.Or(w.whyEmpty, "it leads to "+u.Host+", which is no host of its route")
	case len(w.files) == maxFiles:
		w.problem = cmp.Or(w.problem, fmt.Sprintf("it has more than %d files", maxFiles))
	case !slices.ContainsFunc(w.files, isSame):
		w.files = append(w.files, u)
	}
}

// End records the response for a file. status is 0 without one, location is the target of a
// redirect or nil, and err is the result of [Read].
func (w *Walk) End(file *url.URL, status int, location *url.URL, err error) {
	name := file.Host + file.RequestURI()
	if name == cmp.Or(w.hosts...)+w.path {
		name = "the URL"
	}
	isFirst := file.RequestURI() == w.path // not every name of a site must have it
	switch {
	case location != nil:
		w.addFile(location)
		w.whyEmpty = cmp.Or(w.whyEmpty, name+" redirects to "+location.String())
	case status == 0, errors.Is(err, ErrIncomplete):
		w.IsIncomplete, w.problem = true, cmp.Or(w.problem, name+" has not arrived in full")
	case status >= http.StatusInternalServerError, status == http.StatusTooManyRequests:
		w.IsIncomplete, w.problem = true, cmp.Or(w.problem, fmt.Sprint(name, " returns ", status))
	case status != http.StatusOK && isFirst:
		w.whyEmpty = cmp.Or(w.whyEmpty, fmt.Sprint(name, " returns ", status))
	case status != http.StatusOK:
		w.problem = cmp.Or(w.problem, fmt.Sprint(name, " returns ", status))
	case err != nil:
		w.problem = cmp.Or(w.problem, fmt.Sprint(name, " cannot be read: ", err))
	}
}

// Problem says why the files could not be used, or not all of them, or returns "". listed counts
// the pages that [Walk.Add] has accepted, and used those that the routes let have a copy.
func (w *Walk) Problem(listed, used int) string {
	switch {
	case used > 0:
		return w.problem
	case listed > 0:
		return cmp.Or(w.problem, "an anonymous request reaches none of its pages on a route with keep_copies")
	}
	return cmp.Or(w.problem, w.whyEmpty, "it lists no page")
}
