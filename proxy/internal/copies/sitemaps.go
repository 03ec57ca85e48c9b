package copies

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/sitemap"
)

const (
	// A sitemap is read every readInterval, or after rereadInterval if the application has failed.
	readInterval, rereadInterval = time.Hour, 10 * time.Minute
	// maxFiles limits the requests of one reading, with redirects.
	maxFiles = 200
	// maxSitemapHosts limits the host names on which it begins.
	maxSitemapHosts = 8
)

// Sitemap is the setting of one route.
type Sitemap struct {
	Hosts []string // in lower case, without ports or wildcards
	Path  string
}

func (m Sitemap) equals(o Sitemap) bool { return m.Path == o.Path && slices.Equal(m.Hosts, o.Hosts) }

func (m Sitemap) name() string { return cmp.Or(m.Hosts...) + m.Path }

func (m Sitemap) hasHost(u *url.URL) bool {
	return slices.Contains(m.Hosts, strings.ToLower(u.Hostname()))
}

// source is the state of a Sitemap.
type source struct {
	Sitemap
	dueAt   time.Time
	reading *reading // nil between two
	listed  int      // entries
	problem Problem  // of the last reading; may be zero
}

// Problem says why a sitemap could not be used, or not all of it.
type Problem struct {
	Sitemap, Text string
	Since         time.Time
}

// reading is one pass over the files of a source.
type reading struct {
	began time.Time
	files []*url.URL
	next  int // in files
	pages int // on the source's hosts

	isIncomplete bool   // a page that is missing may still be published
	problem      string // the first
	whyEmpty     string // a problem only if there are no pages
}

// Renew sets the sitemaps, and starts the fetches that are due. Call it every second.
func (s *Store) Renew(sitemaps []Sitemap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.opt.Now()
	s.setSources(sitemaps)
	s.update(now)
	for _, src := range s.sources {
		if src.reading == nil && !now.Before(src.dueAt) {
			src.reading = &reading{began: now}
			for _, host := range src.Hosts[:min(len(src.Hosts), maxSitemapHosts)] {
				if u, err := url.Parse("//" + host + src.Path); err == nil {
					src.addFile(u)
				}
			}
		}
	}
	if now.Sub(s.plannedAt) >= sweepInterval {
		s.planListed(now)
	}
	s.fetchNext()
}

func (s *Store) setSources(sitemaps []Sitemap) {
	if slices.EqualFunc(s.sources, sitemaps, (*source).equals) {
		return
	}
	old := s.sources
	s.sources = nil
	for _, m := range sitemaps {
		src := &source{Sitemap: m}
		if i := slices.IndexFunc(old, func(o *source) bool { return o.equals(m) }); i >= 0 {
			src = old[i]
			old = slices.Delete(old, i, i+1)
		}
		s.sources = append(s.sources, src)
	}
	for _, src := range old {
		src.reading = nil
	}
	for _, e := range s.entries {
		if slices.Contains(old, e.source) {
			e.setSource(nil)
			s.abandon(e)
		}
	}
}

// Problems returns the problems of the sitemaps.
func (s *Store) Problems() (all []Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, src := range s.sources {
		if src.problem.Text != "" {
			all = append(all, src.problem)
		}
	}
	return all
}

// addFile adds a file to the current reading, once.
func (src *source) addFile(u *url.URL) {
	r := src.reading
	switch {
	case !src.hasHost(u):
		r.whyEmpty = cmp.Or(r.whyEmpty, "it leads to "+u.Host+", which is no host of its route")
	case len(r.files) == maxFiles:
		r.problem = cmp.Or(r.problem, fmt.Sprintf("it has more than %d files", maxFiles))
	case !slices.ContainsFunc(r.files, func(o *url.URL) bool { return o.Host == u.Host && o.RequestURI() == u.RequestURI() }):
		r.files = append(r.files, u)
	}
}

// nextSitemap returns the fetch of the next file, or nil. It ends the readings that have none.
func (s *Store) nextSitemap(now time.Time) *Fetch {
	for _, src := range s.sources {
		r := src.reading
		if r == nil {
			continue
		}
		if r.next == len(r.files) {
			s.endReading(src, now)
			continue
		}
		to := s.opt.Locate(r.files[r.next], false)
		farm := s.farmOf(to.Key)
		s.observe(to.Key.Farm, farm, s.opt.Farm(to.Key.Farm), now)
		if to.Key.Farm != "" && !farm.acceptsFetches(now) {
			continue
		}
		file := &sitemapFile{store: s, source: src, reading: r, url: r.files[r.next], began: now}
		r.next++
		return &Fetch{Key: to.Key, Client: AnonymousAddr, Local: to.Local, Head: RequestHead(to.Key), store: s, purpose: forSitemap, sitemap: file}
	}
	return nil
}

func (s *Store) endReading(src *source, now time.Time) {
	r := src.reading
	s.listHomePages(src, now)
	src.reading, src.dueAt = nil, now.Add(rereadInterval)
	if !r.isIncomplete {
		s.unlistMissing(src, r.began)
	}
	took := now.Sub(r.began)
	if r.pages > 0 { // a reading that takes long is followed by an equal pause
		src.dueAt = now.Add(max(readInterval-took, took))
	} else {
		r.problem = cmp.Or(r.problem, r.whyEmpty, "it lists no page")
	}
	if r.problem != src.problem.Text {
		src.problem = Problem{Sitemap: src.name(), Text: r.problem, Since: now}
	}
	s.planListed(now)
}

// sitemapFile receives the response for one file, and parses it as it arrives.
type sitemapFile struct {
	store   *Store
	source  *source
	reading *reading
	url     *url.URL
	began   time.Time

	location *url.URL       // of a redirect
	body     *io.PipeWriter // nil unless the status is 200
	parsed   chan error
}

var (
	errNoSitemap  = errors.New("the response has no sitemap")
	errIncomplete = errors.New("the response was incomplete")
)

func (f *sitemapFile) readHeader(res *h1.Response) error {
	if res.Status != http.StatusOK {
		f.location = findLocation(f.url, res)
		return errNoSitemap
	}
	r, w := io.Pipe()
	f.body, f.parsed = w, make(chan error, 1)
	go func() {
		err := sitemap.Read(r, f.add)
		if err == nil {
			_, _ = io.CopyN(io.Discard, r, MaxBody) // such as a final comment
		}
		r.CloseWithError(errNoSitemap)
		f.parsed <- err
	}()
	return nil
}

func (f *sitemapFile) write(p []byte) error {
	if f.body == nil {
		return errNoSitemap
	}
	_, err := f.body.Write(p)
	return err
}

func (f *sitemapFile) complete() error {
	if f.body == nil {
		return errNoSitemap
	}
	return f.body.Close()
}

// wait returns the result of parsing. It must not be called with the store's lock.
func (f *sitemapFile) wait() error {
	if f.body == nil {
		return errNoSitemap
	}
	f.body.CloseWithError(errIncomplete) // without effect after complete
	return <-f.parsed
}

func (f *sitemapFile) add(item sitemap.Entry) {
	s, src, r := f.store, f.source, f.reading
	var to Destination
	if !item.IsSitemap && src.hasHost(item.URL) && !namesFile(item.URL) {
		to = s.opt.Locate(item.URL, true)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if src.reading != r {
		return
	}
	switch {
	case item.IsSitemap, !src.hasHost(item.URL):
		src.addFile(item.URL)
	case to.Keep > 0:
		r.pages++
		s.listPage(src, to, item.Modified, f.began)
	default:
		r.whyEmpty = cmp.Or(r.whyEmpty, "an anonymous request reaches none of its pages on a route with keep_copies")
	}
}

// end records the results of the fetch and of wait.
func (f *sitemapFile) end(result Result, err error) {
	src, r := f.source, f.reading
	if src.reading != r {
		return
	}
	f.store.planListed(f.store.opt.Now())
	name := f.url.Host + f.url.RequestURI()
	if name == src.name() {
		name = "the URL"
	}
	isFirst := f.url.RequestURI() == src.Path // not every name of a site must have it
	switch status := result.Status; {
	case f.location != nil:
		src.addFile(f.location)
		r.whyEmpty = cmp.Or(r.whyEmpty, name+" redirects to "+f.location.String())
	case status == 0, errors.Is(err, errIncomplete):
		r.isIncomplete, r.problem = true, cmp.Or(r.problem, name+" has not arrived in full")
	case !result.isAnswer(), status == http.StatusTooManyRequests:
		r.isIncomplete, r.problem = true, cmp.Or(r.problem, fmt.Sprint(name, " returns ", status))
	case status != http.StatusOK && isFirst:
		r.whyEmpty = cmp.Or(r.whyEmpty, fmt.Sprint(name, " returns ", status))
	case status != http.StatusOK:
		r.problem = cmp.Or(r.problem, fmt.Sprint(name, " returns ", status))
	case err != nil:
		r.problem = cmp.Or(r.problem, fmt.Sprint(name, " cannot be read: ", err))
	}
}
